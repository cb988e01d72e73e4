//! Follows "Free a stuck lock" in `docs/operate/monitoring.md` on every kind of lock. The commands come from the page.

use testkit::waiting::waiter;
use testkit::{Quorum, Reply, Server, cli, on_every_server};

use crate::pages::Page;

/// The acquires by which `stuck` holds `k`, and the option with which other owners can share that lock.
const KINDS: [(&[&str], Option<&str>); 5] = [
    (&["LOCK.ACQUIRE k stuck 600000"], None),
    (&["LOCK.RACQUIRE k stuck 600000"; 3], None),
    (&["LOCK.ACQUIRE k stuck 600000 SHARED"], Some("SHARED")),
    (&["LOCK.ACQUIRE k stuck 600000 LIMIT 9"], Some("LIMIT 9")),
    (
        &["LOCK.ACQUIRE k stuck 600000 LIMIT 9 PERMITS 3"],
        Some("LIMIT 9"),
    ),
];

fn section() -> String {
    let page = Page::read("docs/operate/monitoring.md").text;
    let mut sections = page.split("\n## ");
    let section = sections.find(|section| section.starts_with("Free a stuck lock"));
    section.unwrap().to_owned()
}

/// The section's first inline code that begins with `start`. Each word that is in `values` is replaced.
fn command(start: &str, values: &[(&str, &str)]) -> String {
    let section = section();
    let code = section.split('`').find(|code| code.starts_with(start));
    let words = code.unwrap().split(' ').map(|word| {
        let value = values.iter().find(|(name, _)| *name == word);
        value.map_or(word, |(_, value)| value)
    });
    words.collect::<Vec<_>>().join(" ")
}

fn run_cli(server: &Server, line: &str) -> String {
    let output = cli::command("redis-lock")
        .args(line.split(' ').skip(1))
        .env("REDIS_LOCK_URL", cli::url(server))
        .output()
        .unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn free_with_the_cli(server: &Server) {
    let shown = run_cli(server, &command("redis-lock show", &[("KEY", "k")]));
    let row = shown.lines().find(|row| row.ends_with(" stuck")).unwrap();
    let token = row.split_whitespace().next().unwrap();
    let values = [("KEY", "k"), ("TOKEN", token)];
    run_cli(server, &command("redis-lock release", &values));
}

fn free_with_commands(server: &Server) {
    let info = server.call(command("LOCK.INFO", &[("key", "k")]));
    let mut grants = info.field("grants").items().iter();
    let grant = grants.find(|grant| *grant.field("owner") == "stuck");
    let token = grant.unwrap().field("token").as_int().to_string();
    let release = |attempt: u32| {
        let id = format!("{token}-{attempt}");
        let values = [
            ("key", "k"),
            ("owner", "stuck"),
            ("token", &token),
            ("id", &id),
        ];
        server.call(command("LOCK.RELEASE key", &values)).as_int()
    };
    assert!((0..10).map(release).any(|reply| reply <= 0));
}

/// Takes a lock of one of the [`KINDS`], and returns the token of `stuck`. If the lock can be shared, the latest token
/// belongs to a second holder, `healthy`.
fn hold(server: &Server, acquires: &[&str], sharing: Option<&str>) -> i64 {
    let tokens: Vec<_> = acquires
        .iter()
        .map(|it| server.call(*it).as_int())
        .collect();
    if let Some(option) = sharing {
        let reply = server.call(format!("LOCK.ACQUIRE k healthy 600000 {option}"));
        assert!(reply.as_int() > tokens[0]);
    }
    tokens[0]
}

on_every_server! {
    fn both_recipes_free_one_holder_of_each_kind_of_lock(flavour) needs(plaintext) {
        let server = Server::start(flavour);
        for free in [free_with_the_cli, free_with_commands] {
            for (acquires, sharing) in KINDS {
                let token = hold(&server, acquires, sharing);
                let mut next = waiter(&server, "LOCK.ACQUIRE k next 600000 BLOCK 0");

                free(&server);

                let own_release = server.call(("LOCK.RELEASE", "k", "stuck", "TOKEN", token));
                assert_eq!(own_release, 0, "{acquires:?}");
                if sharing.is_some() {
                    assert_eq!(server.call("LOCK.RELEASE k healthy"), 1, "{acquires:?}");
                }
                assert!(next.read().as_int() > token);
                assert_eq!(server.call("LOCK.RELEASE k next"), 1);
            }
        }
    }

    fn del_frees_each_kind_of_lock_from_all_holders(flavour) {
        let server = Server::start(flavour);
        for (acquires, sharing) in KINDS {
            let token = hold(&server, acquires, sharing);
            let mut next = waiter(&server, "LOCK.ACQUIRE k next 600000 BLOCK 0");
            assert_eq!(server.call(command("DEL", &[("key", "k")])), 1);
            assert!(next.read().as_int() > token);
            assert_eq!(server.call("LOCK.RELEASE k next"), 1);
        }
    }

    fn qrelease_for_each_owner_frees_a_lock_of_a_quorum(flavour) needs(own_config) {
        let quorum = Quorum::start(flavour, 3);
        for acquires in [&["stuck 60000"][..], &["stuck 60000 SHARED", "other 60000 SHARED"]] {
            for acquire in acquires {
                assert_eq!(quorum[0].call(format!("LOCK.QACQUIRE k {acquire}")).items().len(), 2);
            }
            let inspect = || quorum[0].call(command("LOCK.QINFO", &[("key", "k")]));
            for owner in inspect().field("owners").items().iter().map(Reply::as_text) {
                assert_eq!(quorum[0].call(command("LOCK.QRELEASE", &[("key", "k"), ("owner", owner)])), 1);
            }
            assert_eq!(*inspect().field("state"), "free");
        }
    }
}
