//! Loading, unloading and upgrading the module while locks are held, its load arguments, and what
//! happens when it has a bug.

use std::fs;
use std::path::Path;

use testkit::waiters::unload;
use testkit::{Reply, Server, module_path, on_every_server, on_servers, wait_until};

/// Creates locks in the module's own format, and in the plain string and hash formats of other libraries.
fn fill(server: &Server) {
    let replies = server.raw().pipeline([
        "LOCK.ACQUIRE held o 1000000",
        "LOCK.RACQUIRE twice o 1000000 REQID r",
        "LOCK.RACQUIRE twice o 1000000",
        "SET plain o PX 1000000",
        "HSET hash o 2",
    ]);
    assert!(
        replies.iter().all(|reply| reply.error_code().is_none()),
        "{replies:?}"
    );
}

fn load(server: &Server, path: &Path) -> Reply {
    server.call(("MODULE", "LOAD", path.to_str().unwrap()))
}

/// The entry for the `lock` module in `MODULE LIST`.
fn listed(server: &Server) -> Reply {
    let modules = server.call("MODULE LIST");
    let mut modules = modules.items().iter();
    modules
        .find(|module| *module.field("name") == *"lock")
        .unwrap()
        .clone()
}

/// The sorted names of the commands in the ACL category `@lock`. Empty on Redis before 7.4, where modules cannot add
/// categories.
fn category(server: &Server) -> Vec<String> {
    let reply = server.call(server.flavour().list_lock_category());
    if server.flavour().has_lock_category() {
        let mut commands: Vec<String> = reply
            .items()
            .iter()
            .map(|name| name.as_text().to_lowercase())
            .collect();
        commands.sort();
        assert!(
            commands.contains(&"lock.acquire".to_owned()),
            "{commands:?}"
        );
        commands
    } else {
        assert_eq!(reply.error_code(), Some("ERR"), "{reply:?}");
        Vec::new()
    }
}

/// Exercises and releases the locks created by [`fill`]. `token` is the token of the key `held`.
fn use_up(server: &Server, token: i64) {
    assert_eq!(server.call("LOCK.INFO held").field("token"), token);
    for command in [
        "LOCK.ACQUIRE held x 1",
        "LOCK.RACQUIRE plain o 1",
        "LOCK.ACQUIRE hash o 1",
    ] {
        assert_eq!(server.call(command), Reply::NilBulk, "{command}");
    }
    assert_eq!(server.call("LOCK.RACQUIRE held o 100000"), token);
    assert_eq!(server.call("LOCK.RENEW twice o 100000"), 1);
    for (key, holds) in [("held", 2), ("twice", 2), ("plain", 1), ("hash", 2)] {
        for _ in 0..holds {
            assert_eq!(server.call(("LOCK.RELEASE", key, "o")), 1, "{key}");
        }
        assert_eq!(server.call(("LOCK.RELEASE", key, "o")), -1, "{key}");
    }
    assert!(server.call("LOCK.ACQUIRE held x 100000").as_int() > token);
    server.call("FLUSHALL");
}

/// The lines of the log that this module wrote, apart from the one that names the journal.
fn own_lines(log: &str) -> Vec<&str> {
    log.lines()
        .filter(|line| line.contains("redis-lock:") || line.contains("redis-lock "))
        .filter(|line| !line.contains("held locks go into the journal"))
        .collect()
}

on_every_server! {
    fn module_list_info_and_log_show_the_crate_version(flavour) {
        let server = Server::start(flavour);
        let [major, minor, patch] = [
            env!("CARGO_PKG_VERSION_MAJOR"),
            env!("CARGO_PKG_VERSION_MINOR"),
            env!("CARGO_PKG_VERSION_PATCH"),
        ]
        .map(|number| number.parse::<i64>().unwrap());
        assert_eq!(listed(&server).field("ver"), major * 10_000 + minor * 100 + patch);
        for module in ["lock", "quorum"] {
            assert_eq!(server.info(module)[&format!("{module}_version")], env!("CARGO_PKG_VERSION"));
        }
        let log = server.log();
        let [line] = own_lines(&log)[..] else {
            panic!("not just one line about the module\n{log}");
        };
        let loaded = concat!("<lock> redis-lock ", env!("CARGO_PKG_VERSION"), " loaded: ");
        assert!(line.contains(loaded), "{line}");
    }

    fn locks_survive_module_unload_and_reload(flavour) {
        let server = Server::start(flavour);
        let categories = category(&server);
        // Reload several times. The server keeps some of a module's registrations after an unload, and they must not
        // break the next load.
        for round in 1..=3 {
            fill(&server);
            let token = server.call("LOCK.INFO held").field("token").as_int();
            let stored = server.snapshot();
            assert_eq!(server.call("MODULE UNLOAD lock"), "OK", "round {round}");
            assert_eq!(server.call("LOCK.INFO held").error_code(), Some("ERR"));
            assert_eq!(server.call("SET held x NX"), Reply::NilBulk);
            assert_eq!(server.snapshot(), stored);
            assert_eq!(load(&server, &module_path()), "OK", "round {round}");
            assert_eq!(server.snapshot(), stored);
            assert_eq!(category(&server), categories);
            use_up(&server, token);
        }
        assert_eq!(own_lines(&server.log()).len(), 4, "a line each time that it is loaded");
    }

    fn held_locks_stay_usable_after_loading_module_from_a_new_file(flavour) {
        let server = Server::start(flavour);
        fill(&server);
        let token = server.call("LOCK.INFO held").field("token").as_int();
        let stored = server.snapshot();
        // Use a new file name, because the server has the current file mapped.
        let new = server.dir().join("libredis_lock_new.so");
        fs::copy(module_path(), &new).unwrap();
        assert_eq!(server.call("MODULE UNLOAD lock"), "OK");
        assert_eq!(load(&server, &new), "OK");
        assert_eq!(*listed(&server).field("path"), *new.to_str().unwrap());
        assert_eq!(server.snapshot(), stored);
        use_up(&server, token);
    }

    /// A user keeps its permissions when the module is unloaded and loaded again, as in an upgrade.
    fn acl_permissions_survive_module_reload(flavour) {
        let server = Server::start(flavour);
        let allowed = if flavour.has_lock_category() {
            "+@lock"
        } else if flavour.at_least_7_2() {
            // Use a category here. From 7.2 on, Redis crashes when it unloads a module while an ACL rule names one of
            // that module's commands.
            "+@write"
        } else {
            "+lock.acquire"
        };
        server.call(format!("ACL SETUSER worker on nopass ~lock:* -@all {allowed}"));
        for round in 1..=2 {
            let mut worker = server.raw();
            assert_eq!(worker.call("AUTH worker any"), "OK");
            let granted = worker.call(("LOCK.ACQUIRE", format!("lock:{round}"), "o", 100_000));
            assert!(granted.as_int() > 0);
            assert_eq!(worker.call("LOCK.ACQUIRE other o 1").error_code(), Some("NOPERM"));
            assert_eq!(worker.call("GET lock:1").error_code(), Some("NOPERM"));
            assert_eq!(server.call("MODULE UNLOAD lock"), "OK");
            assert_eq!(load(&server, &module_path()), "OK");
        }
    }

    /// `MODULE UNLOAD` fails while a client waits or the watchdog renews a lock. The server itself refuses to unload a
    /// module that has blocked clients or timers.
    fn module_unload_is_refused_while_a_waiter_or_watchdog_exists(flavour) needs(databases) {
        let server = Server::start(flavour);
        let holder = "LOCK.ACQUIRE k o 1000000";
        server.call(holder);
        let mut waiter = server.raw();
        waiter.send("LOCK.ACQUIRE k x 1000000 BLOCK 0");
        server.wait_for_blocked(1);
        assert_eq!(server.call("MODULE UNLOAD lock").error_code(), Some("ERR"));
        assert_eq!(server.call("LOCK.RELEASE k o"), 1);
        let token = waiter.read().as_int();
        unload(&server);
        // Trigger keyspace and connection events. The server must not call the unloaded module for them.
        for command in ["SET a v PX 1", "DEL k", "EXPIRE a 0", "FLUSHALL", "SWAPDB 0 1"] {
            assert_eq!(server.call(command).error_code(), None, "{command}");
        }
        server.raw().close();
        assert_eq!(load(&server, &module_path()), "OK");

        assert!(server.call("LOCK.ACQUIRE k o 1000000 WATCHDOG").as_int() > token);
        assert_eq!(server.call("MODULE UNLOAD lock").error_code(), Some("ERR"));
        assert_eq!(server.call("LOCK.RELEASE k o"), 1);
        unload(&server);
        server.raw().close();
        assert_eq!(server.call("CONFIG SET maxmemory-policy allkeys-lru"), "OK");
        assert_eq!(server.call("PING"), "PONG");
    }

    fn loading_module_twice_is_refused_and_locks_stay_usable(flavour) {
        let server = Server::start(flavour);
        fill(&server);
        let token = server.call("LOCK.INFO held").field("token").as_int();
        let copy = server.dir().join("copy.so");
        fs::copy(module_path(), &copy).unwrap();
        for path in [module_path(), copy] {
            assert_eq!(load(&server, &path).error_code(), Some("ERR"));
        }
        assert_eq!(own_lines(&server.log()).len(), 1);
        use_up(&server, token);
    }

    fn load_arguments_set_settings_unless_config_file_overrides_them(flavour) {
        let waiters = |server: &Server| {
            let all = server.call("CONFIG GET lock.*");
            ["lock.max-waiters", "lock.max-waiters-per-key", "lock.watchdog-max-hold"]
                .map(|name| all.field(name).as_text().to_owned())
        };
        for (args, expected) in [
            (&[][..], ["100000", "10000", "86400000"]),
            (&["max-waiters", "0"], ["0", "10000", "86400000"]),
            (&["MAX-Waiters-Per-Key", "10000000"], ["100000", "10000000", "86400000"]),
            (
                &["watchdog-max-hold", "9007199254740991", "max-waiters", "7"],
                ["7", "10000", "9007199254740991"],
            ),
        ] {
            let server = Server::build(flavour).module_args(args).start();
            assert_eq!(waiters(&server), expected, "{args:?}");
            let [total, per_key, hold] = expected;
            for line in [
                format!(", max-keys 10000000, max-waiters {total}, max-waiters-per-key {per_key}, "),
                format!(", watchdog-max-hold {hold}, "),
            ] {
                assert!(server.log().contains(&line), "{line}");
            }
        }
        // A setting in the configuration file overrides the load argument.
        let server = Server::build(flavour)
            .module_args(&["max-waiters", "5", "max-waiters-per-key", "6"])
            .config("lock.max-waiters", "8")
            .start();
        assert_eq!(waiters(&server), ["8", "6", "86400000"]);
    }

    fn invalid_load_argument_fails_the_load_with_one_log_line(flavour) {
        let server = Server::build(flavour).without_module().start();
        let path = module_path();
        let path = path.to_str().unwrap().as_bytes();
        let waiters = "load argument max-waiters needs an integer from 0 to 10000000";
        let per_key = "load argument max-waiters-per-key needs an integer from 0 to 10000000";
        let hold = "load argument watchdog-max-hold needs an integer from 1 to 9007199254740991";
        let rows: [(&[&[u8]], &str); 19] = [
            (&[b"nope"], "unknown load argument 'nope'"),
            (&[b"nope", b"1"], "unknown load argument 'nope'"),
            (&[b"lock.max-waiters", b"1"], "unknown load argument 'lock.max-waiters'"),
            (&[b"%s%n", b"1"], "unknown load argument '%s%n'"),
            (&[b"\0\xff\n", b"1"], "unknown load argument '\\x00\\xff\\n'"),
            (&[b"", b"1"], "unknown load argument ''"),
            (&[b"max-waiters", b"5", b"nope"], "unknown load argument 'nope'"),
            (&[&[b'M'; 64]], "unknown load argument, too long for the name of a setting (not shown)"),
            (&[b"max-waiters"], waiters),
            (&[b"max-waiters", b""], waiters),
            (&[b"max-waiters", b"x"], waiters),
            (&[b"max-waiters", b"-1"], waiters),
            (&[b"max-waiters", b"1.5"], waiters),
            (&[b"max-waiters", b"10000001"], waiters),
            (&[b"max-waiters", b"18446744073709551616"], waiters),
            (&[b"max-waiters", b"%s\xff"], waiters),
            (&[b"max-waiters", b"5", b"max-waiters-per-key"], per_key),
            (&[b"watchdog-max-hold", b"0"], hold),
            (&[b"watchdog-max-hold", b"9007199254740992"], hold),
        ];
        for (args, line) in rows {
            let before = server.log().len();
            let command = [&[&b"MODULE"[..], b"LOAD", path], args].concat();
            assert_eq!(server.call(command).error_code(), Some("ERR"), "{line}");
            let log = server.log();
            let [own] = own_lines(&log[before..])[..] else {
                panic!("not just one line about {line}\n{}", &log[before..]);
            };
            assert!(own.ends_with(&format!("# <lock> redis-lock: {line}")), "{own}");
        }
        // The failed loads left no commands or settings behind.
        assert_eq!(server.call("LOCK.HELP").error_code(), Some("ERR"));
        assert!(server.call("CONFIG GET lock.*").items().is_empty());
        assert_eq!(load(&server, &module_path()), "OK");

        let refused = |args: &[&str], setting: &str, value: &str| {
            Server::build(flavour).module_args(args).config(setting, value).start_refused()
        };
        let log = refused(&["nope"], "save", "");
        let [own] = own_lines(&log)[..] else {
            panic!("not just one line\n{log}");
        };
        assert!(own.ends_with("redis-lock: unknown load argument 'nope'"), "{own}");
        for (setting, value, line) in [
            ("lock.max-waiters", "-1", "redis-lock: a setting in the configuration is wrong"),
            ("lock.nope", "1", "Module Configuration detected without"),
        ] {
            let log = refused(&[], setting, value);
            assert!(log.contains(line), "{setting} {value}\n{log}");
        }
    }

    fn only_a_debug_build_has_lock_debug(flavour) {
        let reply = Server::start(flavour).call("LOCK.DEBUG");
        assert_eq!(reply.as_text().starts_with("ERR unknown command"), !cfg!(debug_assertions), "{reply:?}");
    }

    /// A panic in a command becomes an error reply and a log line. The panic message must not be used as a format
    /// string, or its `%n` would crash the server.
    fn panic_is_logged_and_returned_as_an_error(flavour) needs(debug_build) {
        // The test counts log lines, and a replica would add some.
        let server = Server::build(flavour).without_follower().start();
        fill(&server);
        let token = server.call("LOCK.INFO held").field("token").as_int();
        let mut waiter = server.raw();
        waiter.send("LOCK.ACQUIRE held x 1000000 BLOCK 0");
        server.wait_for_blocked(1);
        let stored = server.snapshot();
        let error = Reply::Error("ERR internal error, see the log of the server".to_owned());
        let mut stream = server.replication_stream();
        wait_until("the last word on the copy for the stream", || {
            server.log().contains("Synchronization with replica")
        });
        let lines = server.log().lines().count();

        assert_eq!(server.call("LOCK.DEBUG PANIC"), error);
        assert_eq!(server.raw_resp3().call("lock.debug panic"), error);
        let mut transaction = server.raw();
        transaction.pipeline(["MULTI", "LOCK.RENEW plain o 1000000", "LOCK.DEBUG PANIC"]);
        assert_eq!(transaction.call("EXEC"), Reply::Array(vec![Reply::Int(1), error.clone()]));
        let script = "return redis.pcall('LOCK.DEBUG', 'PANIC')";
        assert_eq!(server.call(("EVAL", script, 0)), error);

        let log = server.log();
        // Redis 8.12 also logs that it had to wait for a processor.
        let new: Vec<&str> = log.lines().skip(lines).filter(|line| !line.contains(" off-CPU")).collect();
        assert_eq!(new.len(), 4, "{new:?}");
        for line in new {
            let (_, bug) = line.split_once("redis-lock: a bug, the command is given up: ").unwrap();
            let (place, message) = bug.split_once(": ").unwrap();
            assert!(place.starts_with("panicked at src/commands/debug.rs:"), "{line}");
            assert_eq!(message, "on purpose, with a %s and a %n", "{line}");
        }
        let deadline = server.deadline("plain");
        assert_eq!(stream.writes(&server), [format!("PEXPIREAT plain {deadline}").as_str()]);
        // The locks are unchanged, and `held` still has its waiter. `plain` is skipped because the test renewed it.
        for key in ["held", "twice", "hash"] {
            assert_eq!(server.snapshot().get(0, key), stored.get(0, key), "{key}");
        }
        assert_eq!(server.call("LOCK.INFO held").field("waiters"), 1);
        assert_eq!(server.call("LOCK.RELEASE held o"), 1);
        let next = waiter.read().as_int();
        assert!(next > token);
        assert_eq!(server.call("LOCK.RELEASE held x"), 1);
        assert!(server.call("LOCK.ACQUIRE held o 1000000").as_int() > next);
        // An unknown argument is an ordinary error.
        let other = Reply::Error("ERR unknown option 'NOPE'".to_owned());
        assert_eq!(server.call("LOCK.DEBUG NOPE"), other);
        // The panic hook is installed again after a reload.
        unload(&server);
        assert_eq!(load(&server, &module_path()), "OK");
        assert_eq!(server.call("LOCK.DEBUG PANIC"), error);
        assert_eq!(server.log().matches("a bug, the command is given up").count(), 5);
    }

    /// Client-supplied names in the log must not be interpreted as format strings.
    fn logged_keys_and_owners_are_not_interpreted_as_format_strings(flavour) {
        let server = Server::start(flavour);
        for (key, owner, line) in [
            (&b"%s%n"[..], &b"%d%n%n"[..], "the watched lock %s%n of %d%n%n is lost"),
            (b"\0\xff\n", b"a\r\nb", "the watched lock \\x00\\xff\\n of a\\r\\nb is lost"),
        ] {
            let acquire = ("LOCK.ACQUIRE", key, owner, testkit::scaled_ms(300), "WATCHDOG");
            let mut holder = server.raw();
            assert!(holder.call(acquire).as_int() > 0);
            server.call(("DEL", key));
            wait_until("the loss to be logged", || server.log().contains(line));
        }
        let mut other = server.raw();
        server.call(("LOCK.ACQUIRE", "%s%n", "%n%s", 1_000_000));
        server.call(("LOCK.ACQUIRE", "%n%s", "%s%n", 1_000_000));
        other.send(("LOCK.ACQUIRE", "%s%n", "%s%n", 1_000_000, "BLOCK", 0));
        server.wait_for_blocked(1);
        let refused = server.call(("LOCK.ACQUIRE", "%n%s", "%n%s", 1_000_000, "BLOCK", 0));
        let cycle = "DEADLOCK %n%s waits for %n%s held by %s%n, %s%n waits for %s%n held by %n%s";
        assert_eq!(refused, Reply::Error(cycle.to_owned()));
    }
}

on_servers! {
    [redis_6_2]

    fn load_on_unsupported_server_fails_and_logs_the_required_version(flavour) needs(unsupported_server) {
        let log = Server::build(flavour).start_refused();
        let [own] = own_lines(&log)[..] else {
            panic!("not just one line\n{log}");
        };
        let line = "# <lock> redis-lock: needs Redis 7.0.6 or Valkey 8.1 or newer, this server is";
        let line = &format!("{line} {}", flavour.name().trim_start_matches("redis-"));
        assert!(own.contains(line), "{own}");

        // `MODULE LOAD` also fails, and the server keeps running.
        let server = Server::build(flavour).without_module().start();
        assert_eq!(load(&server, &module_path()).error_code(), Some("ERR"));
        assert_eq!(own_lines(&server.log()).len(), 1);
        assert_eq!(server.call("SET k v"), "OK");
    }
}
