//! A server does not trust an AOF whose writes its I/O threads may have acknowledged before the sync, and says so.

use testkit::waiters::LONG;
use testkit::{Flavour, Server, ServerBuilder, free_port, on_every_server};

use super::doctor::{HEALTHY, advice, append_to_file, lines, says};

const CAUSE: &str = "With io-threads above 1";
const REMEDY: &str = "Set io-threads 1 in the configuration file";

fn build(flavour: Flavour, threads: &str) -> ServerBuilder {
    let server = Server::build(flavour).without_follower().aof();
    server.config("io-threads", threads)
}

fn build_with_max_ttl(flavour: Flavour, threads: &str) -> ServerBuilder {
    build(flavour, threads).config("lock.max-ttl", &LONG.to_string())
}

/// Starts a server that grants at once, and writes a key, since no server trusts an empty AOF.
fn start_with_data(flavour: Flavour, threads: &str) -> Server {
    let server = build_with_max_ttl(flavour, threads).start().into_new_node();
    assert_eq!(server.call("SET cart books"), "OK");
    server
}

/// Asserts that granting and voting are both paused, or that neither is.
#[track_caller]
fn assert_paused(server: &Server, is_paused: bool, case: &str) {
    let grant = server.call("LOCK.ACQUIRE k b 1000");
    assert_eq!(grant.error_code(), is_paused.then_some("QUIET"), "{case}");
    let vote = server.call("LOCK.NODE VOTE v o 1000 5 7");
    assert_eq!(vote.error_code(), is_paused.then_some("NOVOTE"), "{case}");
}

fn warnings_in_log(server: &Server) -> usize {
    let log = server.log();
    let warnings = log.lines().filter(|line| line.contains(CAUSE));
    warnings.filter(|line| line.contains(REMEDY)).count()
}

on_every_server! {
    fn restart_pauses_if_either_run_has_io_threads_that_reply_before_sync(flavour) needs(own_config) {
        for (before, after) in [("1", "1"), ("2", "2"), ("2", "1"), ("1", "2")] {
            let stopped = start_with_data(flavour, before).kill();
            let server = build_with_max_ttl(flavour, after).dir_of(stopped).start();
            let is_paused = flavour.io_threads_reply_before_sync() && (before, after) != ("1", "1");
            assert_paused(&server, is_paused, &format!("io-threads {before}, then {after}"));
        }
    }

    fn restart_pauses_if_io_threads_were_enabled_at_runtime(flavour) needs(own_config, runtime_io_threads) {
        let server = start_with_data(flavour, "1");
        assert_eq!(server.call("CONFIG SET io-threads 2"), "OK");
        assert_paused(&server.kill().start(), flavour.io_threads_reply_before_sync(), "CONFIG SET");
    }

    fn tokens_of_a_node_with_io_threads_keep_rising_after_a_restart(flavour) needs(own_config) {
        let node = build(flavour, "2").start().into_new_node();
        let an_hour_ahead = node.call("LOCK.ACQUIRE clock o 1").as_int() + 3_600_000_000;
        assert_eq!(node.call(("LOCK.NODE", "VOTE", "job", "a", 60_000, an_hour_ahead, 7)), an_hour_ahead);
        node.call("LOCK.NODE END job a");
        let node = node.restart().into_new_node();
        assert!(node.call("LOCK.NODE VOTE job b 60000 5 8").as_int() > an_hour_ahead);
    }

    fn io_threads_are_logged_once_and_are_a_problem_only_without_max_ttl(flavour) needs(own_config) {
        let is_affected = flavour.io_threads_reply_before_sync();
        let server = build(flavour, "2").start();
        let problems = advice(&server);
        if is_affected {
            assert_eq!(problems.len(), 1, "{problems:?}");
            for words in [CAUSE, REMEDY, "Or set lock.max-ttl"] {
                assert!(problems[0].contains(words), "{words}: {problems:?}");
            }
        } else {
            assert_eq!(problems, [HEALTHY]);
        }
        assert!(!says(&server, "quiet time") && !says(&server, "CONFIG SET"), "{:?}", lines(&server));

        assert_eq!(server.call("CONFIG SET lock.max-ttl 60000"), "OK");
        assert_eq!(advice(&server), [HEALTHY]);
        assert_eq!(says(&server, "Note: Each start begins with a quiet time"), is_affected);
        assert_eq!(says(&server, "io-threads"), is_affected);
        assert_eq!(warnings_in_log(&server), usize::from(is_affected));
    }

    fn doctor_advises_appendfsync_always_together_with_one_io_thread(flavour) needs(own_config) {
        let server = build(flavour, "2").config("appendfsync", "everysec").start();
        assert!(says(&server, "Send CONFIG SET appendfsync always."));
        assert_eq!(says(&server, REMEDY), flavour.io_threads_reply_before_sync());
    }

    fn doctor_does_not_advise_max_ttl_to_a_node_with_io_threads(flavour) needs(own_config) {
        let node = build(flavour, "2").start().into_new_node();
        assert!(node.call("LOCK.NODE VOTE v o 1000 5 7").as_int() > 0);
        for words in ["this node pauses its voting", REMEDY] {
            assert_eq!(says(&node, words), flavour.io_threads_reply_before_sync(), "{words}");
        }
        assert!(!says(&node, "lock.max-ttl"), "{:?}", lines(&node));
    }

    fn io_threads_are_not_reported_if_they_do_not_decide_whether_the_aof_is_trusted(flavour) needs(own_config) {
        let primary = build_with_max_ttl(flavour, "2").config("min-replicas-to-write", "1").start();
        let replica = build_with_max_ttl(flavour, "2").replica_of(&primary).start();
        let everysec = build_with_max_ttl(flavour, "2").config("appendfsync", "everysec").start();
        let one_thread = build_with_max_ttl(flavour, "1").start();
        for server in [&primary, &replica, &everysec, &one_thread] {
            assert!(!says(server, "io-threads"), "{:?}", lines(server));
            assert_eq!(warnings_in_log(server), 0);
        }
    }

    /// In a cluster, a restarted primary trusts its AOF even if it needs replicas.
    fn doctor_notes_io_threads_on_a_cluster_primary_that_needs_replicas(flavour) needs(own_config) {
        let node = build_with_max_ttl(flavour, "2")
            .config("min-replicas-to-write", "1")
            .config("cluster-enabled", "yes")
            .config("cluster-port", &free_port().to_string())
            .start();
        assert_eq!(says(&node, CAUSE), flavour.io_threads_reply_before_sync());
    }

    fn doctor_warns_if_a_restart_would_enable_io_threads(flavour) needs(own_config) {
        let server = build(flavour, "1").start();
        assert!(!says(&server, "would undo"));
        append_to_file(&server, "io-threads 2\n");
        let warns = || says(&server, "A restart would undo these settings: io-threads 1.");
        assert_eq!(warns(), flavour.io_threads_reply_before_sync());
        assert_eq!(server.call("CONFIG SET appendfsync everysec"), "OK");
        assert!(!says(&server, "io-threads"), "{:?}", lines(&server));
    }

    fn aof_is_trusted_again_after_following_the_advice_on_io_threads(flavour) needs(own_config) {
        let server = start_with_data(flavour, "2");
        let token = server.call(("LOCK.ACQUIRE", "held", "a", LONG)).as_int();
        append_to_file(&server, "io-threads 1\n");
        assert!(!says(&server, "would undo"), "{:?}", lines(&server));
        assert_eq!(says(&server, "one last time"), flavour.io_threads_reply_before_sync());

        let server = server.restart();
        assert_eq!(server.info_number("lock", "lock_quiet_ms") > 0, flavour.io_threads_reply_before_sync());
        let server = server.into_new_node();
        assert_eq!(advice(&server), [HEALTHY]);
        assert!(!says(&server, "io-threads"), "{:?}", lines(&server));
        let server = server.kill().start();
        assert_paused(&server, false, "with one thread");
        assert_eq!(*server.call("LOCK.INFO held").field("token"), token);
        assert_eq!(server.call("GET cart"), "books");
    }
}
