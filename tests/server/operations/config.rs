//! Loading, upgrading and removing the module. Also covers configurations that prevent a server from starting, and how
//! to repair them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use redis::{Cmd, FromRedisValue, cmd};

use testkit::sharing::{permits_of, take_permits};
use testkit::{
    Flavour, Server, Stopped, deadline, last_release, module_path, on_every_server, wait_at_most,
    wait_for, wait_until,
};

/// The `loadmodule` and `lock.*` lines of the configuration file in `dir`.
fn module_lines(dir: &Path) -> Vec<String> {
    let file = fs::read_to_string(dir.join("server.conf")).unwrap();
    file.lines()
        .filter(|line| line.starts_with("lock.") || line.starts_with("loadmodule "))
        .map(str::to_owned)
        .collect()
}

/// The `loadmodule` line that `CONFIG REWRITE` writes for a module loaded without arguments.
fn load_line() -> String {
    format!("loadmodule {}", module_path().display())
}

/// Removes the lines that begin with `start` from the configuration file.
fn remove_lines(stopped: &Stopped, start: &str) {
    let path = stopped.dir().join("server.conf");
    let file = fs::read_to_string(&path).unwrap();
    let (removed, kept): (Vec<&str>, Vec<&str>) =
        file.lines().partition(|line| line.starts_with(start));
    assert!(!removed.is_empty(), "{file}");
    fs::write(path, kept.join("\n") + "\n").unwrap();
}

/// Starts the server with its configuration file and `arguments`, asserts that it fails, and returns the last log line.
fn refusal(flavour: Flavour, stopped: &Stopped, arguments: &[&str]) -> String {
    let log = stopped.dir().join("refusal.log");
    let mut process = Command::new(flavour.binary())
        .arg("server.conf")
        .args(arguments)
        .current_dir(stopped.dir())
        .stdin(Stdio::null())
        .stdout(fs::File::create(&log).unwrap())
        .spawn()
        .unwrap();
    let status = wait_at_most(deadline(), || process.try_wait().unwrap());
    if status.is_none() {
        process.kill().unwrap();
        process.wait().unwrap();
    }
    let log = fs::read_to_string(log).unwrap();
    assert!(status.is_some_and(|status| !status.success()), "{log}");
    log.lines().last().unwrap().to_owned()
}

/// Reads a file under `packaging/`.
fn packaged(path: &str) -> String {
    let folder = testkit::root().join("packaging");
    fs::read_to_string(folder.join(path)).unwrap()
}

/// The module to upgrade from and roll back to: the last release's in `make test-upgrade`, and otherwise this build's.
fn version_before() -> PathBuf {
    let current = module_path();
    last_release().map_or(current.clone(), |folder| {
        folder.join(current.file_name().unwrap())
    })
}

/// Installs a module by renaming, as package managers do, so that a running server keeps its loaded file.
fn install(version: &Path, library: &Path) {
    let new = library.with_extension("new");
    fs::copy(version, &new).unwrap();
    fs::rename(new, library).unwrap();
}

/// Sends a command to whichever of two servers is the primary, and retries until it succeeds.
fn ask<T: FromRedisValue>(ports: [u16; 2], command: &Cmd) -> T {
    wait_for("an answer of the primary", || {
        ports.iter().find_map(|port| {
            let client = redis::Client::open(("127.0.0.1", *port)).unwrap();
            let mut connection = client.get_connection().ok()?;
            connection.set_read_timeout(Some(deadline())).ok()?;
            command.query(&mut connection).ok()
        })
    })
}

/// Repeatedly acquires, renews and releases the lock `hot` until `stop` is set. `last` stores the latest token, and its
/// mutex detects two concurrent holders.
fn keep_locking(ports: [u16; 2], owner: &str, last: &Mutex<i64>, stop: &AtomicBool) {
    for request in 0.. {
        let mut acquire = cmd("LOCK.ACQUIRE");
        acquire.arg(&["hot", owner, "60000", "BLOCK", "1000", "REQID"]);
        acquire.arg(request);
        let token = wait_for("the lock", || ask::<Option<i64>>(ports, &acquire));
        let mut last = last.try_lock().expect("one holder at a time");
        assert!(token > *last, "{token} after {last}");
        *last = token;
        let renew = cmd("LOCK.RENEW").arg(&["hot", owner, "60000"]).clone();
        assert_eq!(ask::<i64>(ports, &renew), 1, "the lock was lost");
        drop(last);
        // Ignore the result: a retry after a lost reply finds nothing to release.
        ask::<i64>(ports, cmd("LOCK.RELEASE").arg(&["hot", owner]));
        if stop.load(Ordering::Relaxed) {
            return;
        }
    }
}

/// Upgrades the replica, fails over to it, and upgrades the old primary. Returns the new primary first.
fn upgrade(
    version: &Path,
    [primary, replica]: [Server; 2],
    libraries: &[PathBuf; 2],
) -> [Server; 2] {
    install(version, &libraries[1]);
    let replica = replica.restart();
    wait_until("the replica to follow", || replica.is_linked());
    wait_until("the hand-over to begin", || {
        primary.call("FAILOVER") == "OK"
    });
    wait_until("the hand-over", || primary.is_linked());
    for server in [&primary, &replica] {
        assert_eq!(server.call("CONFIG REWRITE"), "OK");
    }
    install(version, &libraries[0]);
    let primary = primary.restart();
    wait_until("the old primary to follow", || primary.is_linked());
    [replica, primary]
}

/// Checks a server that has just taken over the semaphore `k`, of which `a` holds 3 permits with `token` and `b` holds
/// one. It must count all four.
fn check_inherited_permits(server: &Server, token: i64) {
    let ask = |owner| server.call(("LOCK.ACQUIRE", "k", owner, 600_000, "LIMIT", 5));
    assert!(ask("c").as_int() > 0);
    assert_eq!(
        server.call(("LOCK.RENEW", "k", "a", 600_000, "TOKEN", token)),
        1
    );
    assert_eq!(server.call(("LOCK.GUARD", "k", token, "EXISTS", "k")), 1);
    assert_eq!(server.call("LOCK.RENEW k b 600000"), 1);
    assert!(ask("d").is_nil() && ask("a").is_nil());
    assert_eq!(server.call("LOCK.RELEASE k a"), 1);
    assert!(ask("d").as_int() > 0);
    assert_eq!(server.call("LOCK.RELEASE k d"), 1);
    assert_eq!(server.call("LOCK.RELEASE k c"), 1);
}

on_every_server! {
    /// After `CONFIG REWRITE`, the file has exactly one `loadmodule` line and the server restarts with its settings.
    /// This matters even if the operator never runs that command, because Sentinel sends it during a failover.
    fn a_rewritten_configuration_loads_the_module_once(flavour) needs(own_config) {
        let mut server = Server::build(flavour)
            .without_coordinator()
            .module_args(&["max-waiters", "7"])
            .start();
        for _ in 0..2 {
            server.call("CONFIG REWRITE");
            // The rewrite must keep the load arguments on the `loadmodule` line, and add no `lock.*` lines. An operator
            // can then remove the module by deleting that one line.
            let lines = module_lines(server.dir());
            assert!(lines.len() == 1 && lines[0].contains("max-waiters 7"), "{lines:?}");
            server = server.restart();
        }
        server.call("CONFIG SET lock.max-waiters 8");
        server.call("CONFIG REWRITE");
        assert_eq!(module_lines(server.dir())[1..], ["lock.max-waiters 8"]);
        let server = server.restart();
        assert_eq!(*server.call("CONFIG GET lock.max-waiters").field("lock.max-waiters"), "8");
    }

    fn max_request_memory_accepts_the_same_units_as_maxmemory(flavour) needs(own_config) {
        const NAME: &str = "lock.max-request-memory";
        let size = |server: &Server, name| server.call(("CONFIG", "GET", name)).field(name).as_text().to_string();
        let server = Server::build(flavour).without_coordinator().module_args(&["max-request-memory", "2MB"]).start();
        assert_eq!(size(&server, NAME), "2097152");
        for text in ["1gb", "1g", "900000k", "900000Kb", "500000000b", "700m", "512mb"] {
            assert_eq!(server.call(("CONFIG", "SET", NAME, text, "maxmemory", text)), "OK");
            assert_eq!(size(&server, NAME), size(&server, "maxmemory"), "{text}");
        }
        for text in ["", "mb", "0mb", "-1", "2gb", "1.5mb", "1tb", "9999999999999gb"] {
            assert_eq!(server.call(("CONFIG", "SET", NAME, text)).error_code(), Some("ERR"), "{text}");
        }
        assert_eq!(server.call("CONFIG SET lock.max-keep 1k").error_code(), Some("ERR"));
        server.call("CONFIG REWRITE");
        assert_eq!(module_lines(server.dir())[1..], [format!("{NAME} 512mb")]);
        assert_eq!(size(&server.restart(), NAME), "536870912");
        assert_eq!(size(&Server::build(flavour).config(NAME, "3mb").start(), NAME), "3145728");
    }

    fn leftover_lock_settings_without_loadmodule_prevent_start_until_removed(flavour) needs(own_config) {
        let server = Server::build(flavour).without_coordinator().start();
        server.call("CONFIG SET lock.max-waiters 8");
        server.call("CONFIG REWRITE");
        let stopped = server.shutdown();
        remove_lines(&stopped, "loadmodule ");
        let reason = refusal(flavour, &stopped, &[]);
        assert!(reason.contains("Module Configuration detected without loadmodule"), "{reason}");

        // The documented fix removes all lines of the module.
        let output = testkit::cli::command("redis-lock")
            .args(["remove", "--yes", "server.conf"])
            .current_dir(stopped.dir())
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(module_lines(stopped.dir()), [""; 0]);
        let server = stopped.start();
        assert_eq!(server.call("LOCK.INFO k").error_code(), Some("ERR"));
    }

    /// After `MODULE UNLOAD`, `CONFIG REWRITE` removes the module's lines.
    fn config_rewrite_after_unload_removes_the_modules_lines(flavour) needs(own_config) {
        let server = Server::build(flavour).without_coordinator().start();
        server.call("CONFIG SET lock.max-waiters 8");
        server.call("CONFIG REWRITE");
        assert_eq!(module_lines(server.dir()).len(), 2);
        assert_eq!(server.call("MODULE UNLOAD lock"), "OK");
        server.call("CONFIG REWRITE");
        assert_eq!(module_lines(server.dir()), [""; 0]);
        server.restart();
    }

    fn start_with_loadmodule_argument_fails_after_config_rewrite(flavour) needs(own_config) {
        let server = Server::build(flavour).without_module().start();
        let path = module_path();
        let path = path.to_str().unwrap();
        assert_eq!(server.call(("MODULE", "LOAD", path)), "OK");
        server.call("CONFIG REWRITE");
        let stopped = server.shutdown();
        let reason = refusal(flavour, &stopped, &["--loadmodule", path]);
        assert!(reason.contains("Can't load module"), "{reason}");

        // The fix is to start the server without `--loadmodule`.
        assert_eq!(module_lines(stopped.dir()), [load_line()]);
        let server = stopped.start();
        assert!(server.call("LOCK.ACQUIRE k o 60000").as_int() > 0);
    }

    /// If `loadmodule` is in an included file, the server fails to start after `CONFIG REWRITE`. The rewrite adds the
    /// line to the main file too, so the module is loaded twice.
    fn start_with_loadmodule_in_included_file_fails_after_config_rewrite(flavour) needs(own_config) {
        let included = tempfile::NamedTempFile::new().unwrap();
        fs::write(&included, load_line()).unwrap();
        let server = Server::build(flavour)
            .without_module()
            .config("include", included.path().to_str().unwrap())
            .start();
        assert_eq!(server.call("LOCK.RELEASE k o"), -1);
        server.call("CONFIG REWRITE");
        let stopped = server.shutdown();
        let reason = refusal(flavour, &stopped, &[]);
        assert!(reason.contains("Can't load module"), "{reason}");

        // The fix is to keep `loadmodule` only in the main file.
        fs::write(&included, "").unwrap();
        let server = stopped.start();
        assert!(server.call("LOCK.ACQUIRE k o 60000").as_int() > 0);
    }

    /// No lock is lost when a primary and its replica are upgraded and then rolled back. Clients keep acquiring and
    /// releasing a lock throughout.
    fn upgrades_and_roll_backs_lose_no_lock(flavour) needs(own_config) {
        let dir = tempfile::tempdir().unwrap();
        let libraries = ["primary", "replica"].map(|name| dir.path().join(name));
        for library in &libraries {
            install(&version_before(), library);
        }
        let build = |library: &Path| {
            Server::build(flavour)
                .without_module()
                .without_follower()
                .config("loadmodule", library.to_str().unwrap())
        };
        let primary = build(&libraries[0]).start();
        let replica = build(&libraries[1]).replica_of(&primary).start();
        let ports = [primary.port(), replica.port()];
        let held: Vec<(String, i64)> = (0..100)
            .map(|number| format!("held:{number}"))
            .map(|key| (key.clone(), primary.call(("LOCK.ACQUIRE", key, "o", 600_000)).as_int()))
            .collect();

        let (last, stop) = (Mutex::new(0), AtomicBool::new(false));
        // Return the servers from the scope, so that they keep running until the client threads have finished their
        // last requests.
        let _servers = thread::scope(|scope| {
            for owner in ["a", "b", "c"] {
                scope.spawn(|| keep_locking(ports, owner, &last, &stop));
            }
            let [primary, replica] = upgrade(&module_path(), [primary, replica], &libraries);
            let [library, other] = libraries;
            let [primary, replica] = upgrade(&version_before(), [primary, replica], &[other, library]);
            stop.store(true, Ordering::Relaxed);
            for (key, token) in held {
                assert_eq!(primary.call(("LOCK.RELEASE", &key, "o", "TOKEN", token)), 1, "{key}");
            }
            [primary, replica]
        });
    }

    /// The last release takes over while several permits are held: once as a promoted replica, and once by a restart
    /// of the primary.
    fn upgrades_and_roll_backs_keep_permits_within_the_semaphore_limit(flavour) needs(own_config) {
        let dir = tempfile::tempdir().unwrap();
        let libraries = ["primary", "replica"].map(|name| dir.path().join(name));
        install(&module_path(), &libraries[0]);
        install(&version_before(), &libraries[1]);
        let build = |library: &Path| {
            Server::build(flavour)
                .without_module()
                .without_follower()
                .config("loadmodule", library.to_str().unwrap())
        };
        let primary = build(&libraries[0]).aof().start();
        let replica = build(&libraries[1]).replica_of(&primary).start();
        let token = primary.call("LOCK.ACQUIRE k a 600000 LIMIT 5 PERMITS 3 REQID r").as_int();
        take_permits(&primary, "b", 5, 1);
        assert_eq!(permits_of(&primary.call("LOCK.INFO k")), 4);
        for request in ["b 600000 LIMIT 50", "a 1500 LIMIT 50 PERMITS 49"] {
            assert!(primary.call(format!("LOCK.ACQUIRE brief {request}")).as_int() > 0);
        }
        replica.wait_in_sync_with(&primary);
        assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
        assert_eq!(replica.call("LOCK.QUIET END"), "OK");
        install(&version_before(), &libraries[0]);
        let primary = primary.restart();
        assert_eq!(primary.call("LOCK.QUIET END"), "OK");
        for server in [&replica, &primary] {
            check_inherited_permits(server, token);
            // The permits are free again when their lease ends.
            let mut waiter = server.raw();
            assert!(waiter.call("LOCK.ACQUIRE brief c 600000 LIMIT 2 BLOCK 0").as_int() > 0);
            for owner in ["b", "c"] {
                assert_eq!(server.call(("LOCK.RELEASE", "brief", owner)), 1);
            }
            assert_eq!(server.call("EXISTS brief"), 0);
        }
    }

    /// A server starts with the settings of the Docker images. Only the address, directory and module path are replaced
    /// for the test.
    fn server_starts_with_the_docker_image_config(flavour) needs(own_config) {
        let file = packaged("docker/lock.conf");
        let settings: Vec<(&str, &str)> = file
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.split_once(' '))
            .map(|(name, value)| (name, value.trim_matches('"')))
            .filter(|(name, _)| !["loadmodule", "bind", "dir"].contains(name))
            .collect();
        assert!(settings.contains(&("maxmemory-policy", "noeviction")));
        let server = settings
            .iter()
            .fold(Server::build(flavour), |server, (name, value)| server.config(name, value))
            .start();
        for (name, value) in settings {
            assert_eq!(*server.call(("CONFIG", "GET", name)).field(name), *value, "{name}");
        }
    }

    fn prometheus_alerts_use_only_existing_info_fields(flavour) needs(own_config) {
        let server = Server::start(flavour);
        let mut figures = server.info("lock");
        figures.extend(server.info("quorum"));
        let alerts = packaged("prometheus/alerts.yaml");
        let named: Vec<&str> = alerts
            .split("key=")
            .skip(1)
            .flat_map(|rest| rest.split('"').nth(1).unwrap().split('|'))
            .collect();
        assert!(named.len() > 10);
        for name in named {
            assert!(figures.contains_key(name), "{name}");
        }
    }
}
