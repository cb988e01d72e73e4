//! The commands, options, settings and fields of the last release still exist.

use testkit::quorum_locking::{ask, wait_held};
use testkit::{Quorum, Reply, Server, module_path, on_every_server};

/// Looks up `name` in a reply that is a flat array of alternating names and values.
fn find<'r>(list: &'r Reply, name: &str) -> Option<&'r Reply> {
    let pair = list.items().chunks(2).find(|pair| pair[0] == name)?;
    Some(&pair[1])
}

/// Whether `docs`, the `COMMAND DOCS` entry of a command or argument, has the keyword `option` at any depth.
fn has_option(docs: &Reply, option: &str) -> bool {
    let arguments = find(docs, "arguments").map_or(&[][..], Reply::items);
    find(docs, "token").is_some_and(|token| token == option)
        || arguments
            .iter()
            .any(|argument| has_option(argument, option))
}

/// Translates the description in a `call` line of `surface.txt` into the command to send.
fn command_of(call: &str) -> String {
    let keys: Vec<String> = (0..1_000).map(|number| format!("{{k}}{number}")).collect();
    match call {
        "MACQUIRE of 1000 keys" => format!("LOCK.MACQUIRE 1000 {} o 60000", keys.join(" ")),
        "QUEUE" => "LOCK.ACQUIRE queued o 60000 QUEUE 1000 REQID r".to_owned(),
        "WATCHDOG with ttl 300" => "LOCK.ACQUIRE watched o 300 WATCHDOG".to_owned(),
        "owner *" => "LOCK.ACQUIRE anonymous * 60000".to_owned(),
        "release of no lock" => "LOCK.RELEASE free o".to_owned(),
        "ttl of a day" => "LOCK.ACQUIRE long o 86400000".to_owned(),
        _ => panic!("unknown call: {call}"),
    }
}

/// Whether the server still supports the command, option, setting, field or call on this `line` of `surface.txt`.
fn offers(server: &Server, line: &str) -> bool {
    let docs = |command| {
        server
            .call(("COMMAND", "DOCS", command))
            .items()
            .get(1)
            .cloned()
    };
    match line.split_once(' ').unwrap() {
        ("INFO", field) => server
            .info(field.split_once('_').unwrap().0)
            .contains_key(field),
        ("LOCK.INFO", field) => find(&server.call("LOCK.INFO free"), field).is_some(),
        ("setting", name) => find(&server.call(("CONFIG", "GET", name)), name)
            .is_some_and(|value| server.call(("CONFIG", "SET", name, value.as_text())) == "OK"),
        ("command", name) => docs(name).is_some(),
        ("option", rest) => {
            let (command, option) = rest.split_once(' ').unwrap();
            docs(command).is_some_and(|docs| has_option(&docs, option))
        }
        ("call", rest) => {
            let (call, kind) = rest.split_once(": ").unwrap();
            // Use a connection of its own, since the module closes one whose watched lock it renewed too late.
            matches!(
                (kind, server.raw().call(command_of(call))),
                ("int", Reply::Int(_)) | ("list", Reply::Array(_))
            )
        }
        _ => panic!("unknown line: {line}"),
    }
}

on_every_server! {
    fn commands_options_settings_and_info_fields_of_the_last_release_still_exist(flavour) {
        // Load the module without arguments, because the calls in `surface.txt` must work with the default settings.
        let module = format!("\"{}\"", module_path().display());
        let server = Server::build(flavour).coordinator_only().config("loadmodule", &module).start();
        // Under Valgrind, the first `WATCHDOG` takes longer than the shortest lease of `surface.txt`.
        server.raw().call("LOCK.ACQUIRE first o 60000 WATCHDOG");
        let lost: Vec<&str> = include_str!("surface.txt").lines().filter(|line| !offers(&server, line)).collect();
        assert!(lost.is_empty(), "{lost:#?}");
    }

    fn compatibility_check_detects_missing_command_option_setting_or_field(flavour) {
        let server = Server::start(flavour);
        for line in [
            "INFO lock_none",
            "LOCK.INFO none",
            "setting lock.none",
            "command LOCK.NONE",
            "option LOCK.RELEASE SHARED",
            "call owner *: int",
        ] {
            assert!(!offers(&server, line), "{line}");
        }
    }

    fn a_quorum_lock_is_the_same_from_every_database(flavour) needs(databases) {
        let quorum = Quorum::start(flavour, 1);
        let mut client = quorum[0].raw();
        assert_eq!(client.call("SELECT 3"), "OK");
        let grant = client.call("LOCK.QACQUIRE k a 600000");
        wait_held(&quorum, "a", grant.items()[0].as_int());
        assert!(ask(&quorum[0], "b").is_nil());
        assert_eq!(client.call("LOCK.QRELEASE k a"), 1);
    }
}
