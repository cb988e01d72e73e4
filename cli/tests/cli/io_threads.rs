//! Tests `doctor` and `setup` on a server that syncs every write, and has I/O threads.

use crate::support::{Expect, redis_lock};
use std::fs;
use testkit::{Flavour, Server, ServerBuilder, module_path, on_servers};

const CAUSE: &str = "With io-threads above 1";

fn build(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour).without_follower().aof()
}

fn setup(server: &Server, options: &str, status: i32) -> String {
    let mut command = redis_lock(server, &format!("setup {options} --module"));
    command.args([module_path(), server.dir().join("server.conf")]);
    command.exits(status).0
}

#[track_caller]
fn assert_plans_max_ttl(server: &Server, expected: bool) {
    let plan = setup(server, "", 0);
    for words in ["max-ttl 60000", "no lock is granted for", CAUSE] {
        assert_eq!(plan.contains(words), expected, "{words}: {plan}");
    }
}

fn append_threads(server: &Server, count: u8) {
    let file = server.dir().join("server.conf");
    let before = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{before}io-threads {count}\n")).unwrap();
}

on_servers! {
    [redis_7_0, redis_8_8, valkey_9_1]

    fn doctor_fails_for_io_threads_without_max_ttl_and_forecasts_a_quiet_time_with_it(flavour) needs(own_config) {
        for threads in ["1", "2"] {
            let is_affected = threads == "2" && flavour.io_threads_reply_before_sync();
            let server = build(flavour).config("io-threads", threads).start();
            let report = redis_lock(&server, "doctor --json").json(is_affected.into());
            assert_eq!(report["crash"]["two_holders"], is_affected, "{report}");
            assert_eq!(report.to_string().contains(CAUSE), is_affected, "{report}");
            let text = redis_lock(&server, "doctor --best-effort").succeeds();
            assert!(!text.contains("io-threads"), "{text}");

            assert_eq!(server.call("CONFIG SET lock.max-ttl 60000"), "OK");
            let text = redis_lock(&server, "doctor").succeeds();
            for words in [CAUSE, "and then for a quiet time"] {
                assert_eq!(text.contains(words), is_affected, "{words}: {text}");
            }
        }
    }

    fn setup_plans_max_ttl_for_io_threads_until_its_advice_is_followed(flavour) needs(own_config) {
        let server = build(flavour).without_module().config("io-threads", "2").start();
        assert_eq!(server.call("SET cart books"), "OK");
        assert_plans_max_ttl(&server, flavour.io_threads_reply_before_sync());
        assert!(!setup(&server, "--best-effort", 0).contains("max-ttl"));

        append_threads(&server, 1);
        let server = server.restart();
        assert_plans_max_ttl(&server, false);
        assert_eq!(server.call("GET cart"), "books");
    }

    fn setup_plans_max_ttl_for_io_threads_that_the_process_title_hides(flavour) needs(own_config) {
        let server = build(flavour).command_line(&["server.conf", "--io-threads", "2"]).start();
        assert_plans_max_ttl(&server, flavour.io_threads_reply_before_sync());
    }

    fn setup_judges_io_threads_by_the_next_start_if_it_knows_the_command_line(flavour) needs(own_config) {
        let server = build(flavour).without_module().config("io-threads", "2").config("set-proc-title", "no").start();
        assert_plans_max_ttl(&server, flavour.io_threads_reply_before_sync());
        append_threads(&server, 1);
        assert_plans_max_ttl(&server, false);
    }

    fn setup_plans_max_ttl_for_io_threads_that_only_the_file_has_yet(flavour) needs(own_config) {
        let server = build(flavour).without_module().config("io-threads", "1").start();
        assert_plans_max_ttl(&server, false);
        append_threads(&server, 4);
        assert_plans_max_ttl(&server, flavour.io_threads_reply_before_sync());
    }

    fn setup_warns_a_quorum_node_of_io_threads_and_plans_no_max_ttl(flavour) needs(own_config) {
        let node = build(flavour).config("io-threads", "2").start();
        for vote_error in [Some("NOVOTE"), None] {
            assert_eq!(node.call("LOCK.NODE VOTE v o 1000 5 7").error_code(), vote_error);
            let plan = setup(&node, "", 0);
            assert_eq!(plan.contains(CAUSE), flavour.io_threads_reply_before_sync(), "{plan}");
            assert!(!plan.contains("max-ttl 60000"), "{plan}");
            assert_eq!(node.call("LOCK.QUIET END"), "OK");
        }
    }

    fn setup_names_io_threads_when_it_refuses_max_ttl_0(flavour) needs(own_config) {
        let is_affected = flavour.io_threads_reply_before_sync();
        let server = build(flavour).config("io-threads", "2").config("lock.max-ttl", "0").start();
        assert_eq!(setup(&server, "", is_affected.into()).contains(CAUSE), is_affected);
    }
}
