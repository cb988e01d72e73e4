//! `redis-lock-top`: the live screen in a real terminal, and the output of `--once` and `--json`.

use std::process::Output;

use serde_json::Value;

use crate::support::{EVIL, EVIL_SHOWN, Terminal, has_line};
use testkit::cli::{command, url};
use testkit::{Raw, Reply, Server, on_every_server, on_servers, wait_until};
#[cfg(target_os = "linux")]
use testkit::{certify, free_port, path};

/// Runs `redis-lock-top` until it exits.
fn run(password: &str, arguments: &[&str]) -> Output {
    command("redis-lock-top")
        .args(arguments)
        .env("REDISCLI_AUTH", password)
        .output()
        .unwrap()
}

/// Runs `redis-lock-top`, asserts that it succeeds, and returns its output.
fn printed(server: &Server, arguments: &[&str]) -> String {
    let url = url(server);
    let output = run("", &[&[url.as_str()], arguments].concat());
    let problem = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{problem}");
    let text = String::from_utf8(output.stdout).unwrap();
    let is_quiet = |char: char| char == '\n' || !char.is_control();
    assert!(text.chars().all(is_quiet), "{text:?}");
    text
}

/// Runs `redis-lock-top --json`, and parses its output.
fn json(server: &Server, arguments: &[&str]) -> Value {
    let text = printed(server, &[&["--json"], arguments].concat());
    serde_json::from_str(&text).unwrap()
}

/// Finds the lock with this key in the JSON output.
fn lock<'j>(json: &'j Value, key: &str) -> Option<&'j Value> {
    let locks = json["locks"].as_array().unwrap();
    locks.iter().find(|lock| lock["key"] == key)
}

/// Creates re-entrant, watched and shared locks, a plain `SET` lock, a lock named [`EVIL`], a list, and two waiters for
/// `order:17`. Returns the connections, which must stay open.
fn fill(server: &Server) -> Vec<Raw> {
    let mut client = server.raw();
    let replies = client.pipeline([
        "LOCK.RACQUIRE order:17 alice 600000",
        "LOCK.RACQUIRE order:17 alice 600000",
        "LOCK.ACQUIRE cron:1 dave 600000 WATCHDOG",
        "LOCK.ACQUIRE report reader-1 600000 SHARED",
        "LOCK.ACQUIRE report reader-2 600000 LIMIT 5",
        "SET old a81f0c PX 600000",
        "RPUSH list a",
    ]);
    assert!(
        replies
            .iter()
            .all(|reply| matches!(reply, Reply::Int(_)) || *reply == "OK")
    );
    client.call(("LOCK.ACQUIRE", EVIL, b"\x1b]0;x\xff", 600_000));
    let mut clients = vec![client];
    for (number, owner) in (1..).zip(["bob", "carol"]) {
        let mut waiter = server.raw();
        waiter.send(("LOCK.ACQUIRE", "order:17", owner, 600_000, "BLOCK", 0));
        server.wait_for_blocked(number);
        clients.push(waiter);
    }
    clients
}

on_every_server! {
    fn the_screen_shows_holders_waiters_and_rates_as_they_change(flavour) {
        let server = Server::start(flavour);
        let clients = fill(&server);
        let terminal = Terminal::start(&["redis-lock-top", &url(&server), "--interval", "100"]);
        terminal.wait_for_line(&["KEY", "MODE", "HOLDERS", "WAITERS", "TTL", "HELD", "WATCHED"]);
        terminal.wait_for_line(&["order:17", "exclusive", "alice x2", "2: bob, carol"]);
        terminal.wait_for_line(&["cron:1", "exclusive", "dave", "yes"]);
        terminal.wait_for_line(&["report", "shared", "reader-1", "reader-2"]);
        terminal.wait_for_line(&[EVIL_SHOWN, "exclusive", "\\u{1b}]0;x\\xff"]);
        terminal.wait_for_line(&["held 4", "contended 1", "watched 1", "waiters 2"]);
        let screen = terminal.screen();
        assert!(!has_line(&screen, &["old"]) && !has_line(&screen, &["list"]), "{screen}");

        // The rates also count locks that are acquired and released between two refreshes.
        let mut worker = server.raw();
        terminal.wait_until("grants and releases each second", |screen| {
            worker.pipeline(["LOCK.ACQUIRE w w 60000", "LOCK.RELEASE w w"]);
            let rate = |name: &str| {
                let rest = screen.split_once(&format!("  {name} "))?.1;
                rest.split_whitespace().next()?.parse().ok()
            };
            rate("grants").is_some_and(|rate: f64| rate > 0.0)
                && rate("releases").is_some_and(|rate: f64| rate > 0.0)
        });

        terminal.press("c");
        terminal.wait_until("contended locks only", |screen| {
            has_line(screen, &["order:17"]) && !has_line(screen, &["cron:1"])
        });
        terminal.press("w");
        terminal.wait_until("watched locks only", |screen| {
            has_line(screen, &["cron:1"]) && !has_line(screen, &["order:17"])
        });
        terminal.press("a");
        terminal.wait_for_line(&["order:17"]);

        server.call("LOCK.RELEASE order:17 alice");
        server.call("LOCK.RELEASE order:17 alice");
        terminal.wait_for_line(&["order:17", "exclusive", "bob", "1: carol"]);
        server.call("DEL report");
        terminal.wait_until("one lock less", |screen| !has_line(screen, &["report"]));

        terminal.press("q");
        terminal.wait_for_line(&["ended with 0"]);
        assert!(!terminal.screen().contains("HOLDERS"), "the screen is as it was before");
        drop(clients);
    }

    /// `top` shows the connection error, and resumes when the server is back.
    fn live_top_reconnects_after_a_server_restart(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE order:17 alice 600000");
        let terminal = Terminal::start(&["redis-lock-top", &url(&server), "--interval", "100"]);
        terminal.wait_for_line(&["order:17", "alice"]);
        let stopped = server.shutdown();
        terminal.wait_for_line(&["Connection refused"]);
        let server = stopped.start();
        terminal.wait_for_line(&["q quit"]);
        server.call("LOCK.ACQUIRE order:18 bob 600000");
        terminal.wait_for_line(&["order:18", "bob"]);
        terminal.press("C-c");
        terminal.wait_for_line(&["ended with 0"]);
    }

    /// Each refresh scans about `--limit` more keys. Contended locks are shown even before the scan reaches them.
    fn top_with_limit_scans_a_large_database_over_several_refreshes(flavour) {
        let server = Server::start(flavour);
        let mut client = server.raw();
        client.pipeline((0..3_000).map(|number| format!("SET filler:{number} x")));
        client.pipeline((0..20).map(|number| format!("LOCK.ACQUIRE held:{number:02} o 600000")));
        client.call("LOCK.ACQUIRE busy o 600000");
        let mut waiter = server.raw();
        waiter.send("LOCK.ACQUIRE busy w 600000 BLOCK 0");
        server.wait_for_blocked(1);

        let part = json(&server, &["--limit", "50"]);
        assert_eq!(part["scan"]["is-complete"], false);
        assert_eq!(part["scan"]["keys"], 3_021);
        assert!(part["locks"].as_array().unwrap().len() < 20, "{part}");
        assert_eq!(part["locks"][0]["key"], "busy");
        let all = json(&server, &["--limit", "100000"]);
        assert_eq!(all["scan"]["is-complete"], true);
        assert_eq!(all["locks"].as_array().unwrap().len(), 21);
        let some = json(&server, &["--limit", "100000", "--match", "held:0?"]);
        assert_eq!(some["locks"].as_array().unwrap().len(), 11);

        let terminal = Terminal::start(&["redis-lock-top", &url(&server), "--interval", "100", "--limit", "500"]);
        terminal.wait_until("all locks after some refreshes", |screen| {
            (0..20).all(|number| has_line(screen, &[&format!("held:{number:02}")]))
        });
    }

    fn top_at_80_columns_marks_truncated_cells_with_an_ellipsis(flavour) {
        let server = Server::start(flavour);
        let owner = "worker-7f9c6d5b8-x2x4z:4711:0123456789abcdef";
        for key in ["billing:invoice:2026:17", &format!("start:{}:end", "x".repeat(80))] {
            server.call(("LOCK.ACQUIRE", key, owner, 600_000));
        }
        let terminal = Terminal::with_width(80, &["redis-lock", "top", &url(&server)]);
        terminal.wait_for_line(&["billing:invoice:2026:17", "exclusive", "worker", "…", "9m"]);
        for parts in [&["start:", "…", ":end"][..], &["keys 2"], &["lost"], &["WATCHED"], &["enter details"]] {
            terminal.wait_for_line(parts);
        }
    }

    fn top_once_prints_a_summary_and_a_table_of_locks(flavour) {
        let server = Server::start(flavour);
        let clients = fill(&server);
        let text = printed(&server, &["--once"]);
        let lines: Vec<&str> = text.lines().collect();
        let version = flavour.name().replace('-', " ");
        assert!(lines[0].starts_with(&version), "{text}");
        for part in ["held 4 ", "contended 1 ", "watched 1 ", "waiters 2 ", "keys 6"] {
            assert!(lines[0].contains(part), "{part}: {text}");
        }
        assert_eq!(
            lines[1].split_whitespace().collect::<Vec<_>>(),
            ["KEY", "MODE", "HOLDERS", "WAITERS", "TTL", "HELD", "WATCHED"]
        );
        // Rows are sorted by queue length and then by key, and cells are aligned with their
        // headings.
        let keys: Vec<&str> = lines[2..].iter().map(|line| line.split(' ').next().unwrap()).collect();
        assert_eq!(keys, ["order:17", "cron:1", EVIL_SHOWN, "report"], "{text}");
        let column = |line: &str, heading: &str| {
            let start = lines[1].find(heading).unwrap();
            line.get(start..).unwrap_or_default().to_owned()
        };
        for (line, heading, value) in [
            (2, "MODE", "exclusive"),
            (2, "HOLDERS", "alice x2"),
            (2, "WAITERS", "2: bob, carol"),
            (2, "TTL", "9m"),
            (3, "WATCHED", "yes"),
            (5, "MODE", "shared"),
            (5, "HOLDERS", "reader-"),
        ] {
            let found = column(lines[line], heading);
            assert!(found.starts_with(value), "{heading} of line {line}\n{text}");
        }
        drop(clients);
    }

    fn top_json_includes_holders_waiters_and_all_metrics(flavour) {
        let server = Server::start(flavour);
        let mut clients = fill(&server);
        let json = json(&server, &["--foreign"]);
        let order = lock(&json, "order:17").unwrap();
        let info = server.call("LOCK.INFO order:17");
        assert_eq!(order["mode"], "exclusive");
        assert_eq!(order["layout"], "module");
        assert_eq!(order["holders"][0]["owner"], "alice");
        assert_eq!(order["holders"][0]["holds"], 2);
        assert_eq!(order["holders"][0]["token"], info.field("token").as_int());
        let left = info.field("ttl").as_int()..=600_000;
        assert!(left.contains(&order["ttl"].as_i64().unwrap()), "{order}");
        assert!(left.contains(&order["holders"][0]["ttl"].as_i64().unwrap()), "{order}");
        let age = 0..=info.field("age").as_int();
        assert!(age.contains(&order["age"].as_i64().unwrap()), "{order}");
        assert_eq!(order["waiters"], 2);
        let queue = order["queue"].as_array().unwrap();
        let owners: Vec<&Value> = queue.iter().map(|waiter| &waiter["owner"]).collect();
        assert_eq!(owners, ["bob", "carol"]);
        // Blocked clients cannot run CLIENT ID, so take their ids from LOCK.QUEUE.
        let shown = server.call("LOCK.QUEUE order:17");
        for (waiter, shown) in queue.iter().zip(shown.items()) {
            assert_eq!(waiter["client-id"], shown.field("client-id").as_int());
            assert_eq!(waiter["mode"], "exclusive");
        }
        let cron = lock(&json, "cron:1").unwrap();
        assert_eq!(cron["watches"][0]["owner"], "dave");
        assert_eq!(cron["watches"][0]["client-id"], clients[0].call("CLIENT ID").as_int());
        assert_eq!(cron["watches"][0]["ttl"], 600_000);
        assert_eq!(lock(&json, "report").unwrap()["holders"].as_array().unwrap().len(), 2);
        assert_eq!(lock(&json, EVIL_SHOWN).unwrap()["holders"][0]["owner"], "\\u{1b}]0;x\\xff");
        assert_eq!(lock(&json, "old").unwrap()["layout"], "plain");
        assert!(lock(&json, "list").is_none());
        let figures = json["figures"].as_object().unwrap();
        let mut names: Vec<&String> = figures.keys().collect();
        names.sort();
        let mut info = server.info("lock");
        info.remove("lock_version");
        let mut expected: Vec<&str> = info.keys().map(|name| &name["lock_".len()..]).collect();
        expected.sort_unstable();
        assert_eq!(names, expected);
        assert_eq!(json["figures"]["waiters"], 2);
        assert_eq!(json["problems"], Value::Array(Vec::new()));
    }

    /// The summary line shows the remaining quiet time (the pause in grants after a start) before the lock counts, and
    /// omits it once it has ended.
    fn top_shows_the_remaining_quiet_time(flavour) {
        let server = Server::build(flavour).config("lock.max-ttl", "3600000").start();
        let text = printed(&server, &["--once"]);
        assert!(has_line(&text, &[" quiet 1h00m  held 0 "]), "{text}");
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        let text = printed(&server, &["--once"]);
        assert!(!text.contains("quiet"), "{text}");
    }

    fn top_shows_no_time_for_the_quiet_of_a_fenced_server(flavour) needs(replicaof, own_config) {
        let build = || Server::build(flavour).without_follower();
        let primary = build().start();
        let replica = build().replica_of(&primary).start();
        wait_until("the journal to note the replica", || primary.info_number("lock", "lock_journal_bytes") > 0);
        drop(replica);
        let text = printed(&primary.restart(), &["--once"]);
        assert!(has_line(&text, &["  quiet  held 0 "]) && text.contains("it has restarted"), "{text}");
    }

    /// A password on the command line is rejected, and commands that the ACL denies are reported.
    fn top_authenticates_and_reports_commands_denied_by_acls(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE order:17 alice 600000");
        server.call("ACL SETUSER default >secret");
        server.call(
            "ACL SETUSER viewer on >word %R~* +info +scan +dbsize +lock.info +lock.contended +lock.queue +client +select",
        );
        let port = server.port();
        let output = run("secret", &[&url(&server), "--once"]);
        assert!(has_line(&String::from_utf8_lossy(&output.stdout), &["order:17", "alice"]));

        let viewer = format!("redis://viewer@127.0.0.1:{port}");
        let output = run("word", &[&viewer, "--once"]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(has_line(&text, &["order:17", "alice"]), "{text}");
        // The letter case of this error differs between servers.
        assert!(has_line(&text.to_lowercase(), &["noperm", "lock.watched"]), "{text}");

        let gone = Server::start(flavour);
        let gone_url = url(&gone);
        let _stopped = gone.shutdown();
        for (password, arguments, problem) in [
            ("wrong", vec![url(&server)], "Password authentication failed"),
            ("", vec![format!("redis://:secret@127.0.0.1:{port}")], "REDIS_LOCK_AUTH"),
            ("", vec![gone_url], "refused"),
            ("secret", vec![url(&server), "--limit".to_owned(), "0".to_owned()], "--limit"),
        ] {
            let mut arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            arguments.push("--once");
            let output = run(password, &arguments);
            assert!(!output.status.success());
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(said.contains(problem), "{said}");
            assert!(!said.contains("secret"), "{said}");
        }
    }

    fn top_reports_unknown_commands_on_a_server_without_the_module(flavour) {
        let server = Server::build(flavour).without_module().start();
        let text = printed(&server, &["--once"]);
        assert!(has_line(&text, &["unknown command", "LOCK.CONTENDED"]), "{text}");
        assert!(text.contains("held ?"), "{text}");
    }
}

on_servers! {
    [redis_8_8]

    fn top_once_scans_all_keys_of_a_large_database(flavour) {
        let server = Server::start(flavour);
        let mut client = server.raw();
        client.call(("EVAL", "for i = 1, 50000 do redis.call('SET', 'cache:' .. i, 1) end", 0));
        client.pipeline((0..10).map(|number| format!("LOCK.ACQUIRE order:{number} alice 600000")));
        let text = printed(&server, &["--once", "--match", "order:*"]);
        assert_eq!(text.matches("alice").count(), 10, "{text}");
        assert!(has_line(&text, &["held 10 ", "keys 50010"]), "{text}");
    }

    fn the_screen_shows_long_names_in_full_and_the_slow_log(flavour) {
        let server = Server::build(flavour).config("lock.slowlog-hold-time", "0").start();
        let (key, owner) = ("key:".repeat(100), "owner:".repeat(80));
        server.call(("LOCK.ACQUIRE", key.as_str(), owner.as_str(), 600_000));
        server.call(("LOCK.ACQUIRE", EVIL, "earlier", 600_000));
        server.call(("LOCK.RELEASE", EVIL, "earlier"));
        let terminal = Terminal::start(&["redis-lock", "top", "--url", &url(&server)]);
        terminal.wait_for_line(&["key:key:", "exclusive"]);
        terminal.press("Enter");
        terminal.wait_until("the whole key and owner", |screen| {
            let unwrapped = screen.replace('\n', "");
            unwrapped.contains(&key) && unwrapped.contains(&owner)
        });
        terminal.press("s");
        let entry = ["hold", EVIL_SHOWN, "earlier"];
        terminal.wait_for_line(&entry);
        assert!(has_line(&printed(&server, &["--once", "--slowlog"]), &entry));
    }
}

#[cfg(target_os = "linux")]
on_every_server! {
    fn top_connects_over_tls_only_if_it_trusts_the_certificate(flavour) needs(tls) {
        let dir = tempfile::tempdir().unwrap();
        certify(dir.path(), "ours");
        certify(dir.path(), "theirs");
        let port = free_port();
        let server = Server::build(flavour)
            .config("tls-port", &port.to_string())
            .config("tls-ca-cert-file", &path(&dir, "ours-ca.crt"))
            .config("tls-cert-file", &path(&dir, "ours.crt"))
            .config("tls-key-file", &path(&dir, "ours.key"))
            .config("tls-auth-clients", "no")
            .start();
        server.call("LOCK.ACQUIRE order:17 alice 600000");
        let url = format!("rediss://127.0.0.1:{port}");
        for (authority, is_right) in [("ours-ca.crt", true), ("theirs-ca.crt", false)] {
            let authority = path(&dir, authority);
            let output = run("", &[&url, "--once", "--cacert", &authority]);
            assert_eq!(output.status.success(), is_right, "{output:?}");
            let text = String::from_utf8_lossy(&output.stdout);
            assert_eq!(has_line(&text, &["order:17", "alice"]), is_right, "{text}");
        }
    }
}
