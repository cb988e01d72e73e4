//! Scripts that write and then lock, while new locks are paused.

use testkit::{Flavour, Server, ToWords, deadline, on_every_server, wait_at_most};

use super::{SHORT, build, crash};

const POP_AND_LOCK: &str = "local job = redis.call('LPOP', KEYS[1]) redis.call('LOCK.ACQUIRE', 'job:' .. job, 'w', 30000) return job";

/// A server in the pause after a crash, with ten jobs in the list `jobs`.
fn paused_server(flavour: Flavour) -> Server {
    let server = build(flavour).start();
    assert!(server.call(("LOCK.ACQUIRE", "k", "alice", SHORT)).as_int() > 0);
    let server = crash(server);
    assert_eq!(server.call("RPUSH jobs 0 1 2 3 4 5 6 7 8 9"), 10);
    server
}

on_every_server! {
    fn script_that_a_pause_aborted_after_a_write_is_refused_until_the_pause_ends(flavour) needs(own_config) {
        for command in ["EVAL", "EVALSHA", "FCALL"] {
            let server = paused_server(flavour);
            let library = format!("#!lua name=jobs\nredis.register_function('pop', function(KEYS) {POP_AND_LOCK} end)");
            assert_eq!(server.call(("FUNCTION", "LOAD", library.as_str())), "jobs");
            let sha = server.call(("SCRIPT", "LOAD", POP_AND_LOCK));
            let script = match command {
                "EVAL" => POP_AND_LOCK,
                "EVALSHA" => sha.as_text(),
                _ => "pop",
            };
            for _ in 0..5 {
                let reply = server.call((command, script, 1, "jobs"));
                assert_eq!(reply.error_code(), Some("QUIET"), "{command}: {reply:?}");
                assert_eq!(server.call("LLEN jobs"), 9, "{command}");
            }
            assert_eq!(server.call(("EVAL", "return redis.call('INCR', 'other')", 0)), 1);
            assert_eq!(server.call("LOCK.QUIET END"), "OK");
            assert_eq!(server.call((command, script, 1, "jobs")), "1");
        }
    }

    /// The pipeline keeps the cron out.
    fn script_is_refused_before_the_cron_notices_the_pause_and_only_for_its_own_wait(flavour) needs(own_config, replicaof) {
        let server = build(flavour).config("lock.failover-quiet", "1000").start();
        assert_eq!(server.call("RPUSH jobs 0 1 2 3 4 5 6 7 8 9"), 10);
        let promote = || ["REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE"].map(ToWords::to_words).to_vec();
        let script = ("EVAL", POP_AND_LOCK, 1, "jobs");
        let lengthen_pause = [vec!["CONFIG SET lock.failover-quiet 60000".to_words()], promote()].concat();
        server.raw().pipeline([promote(), vec![script.to_words(); 5], lengthen_pause].concat());
        let left = server.call("LLEN jobs").as_int();
        // The first call comes before the module tracks scripts.
        assert!(left >= 8, "{left}");
        let run_again = || {
            assert_eq!(server.call(script).error_code(), Some("QUIET"));
            (server.call("LLEN jobs").as_int() < left).then_some(())
        };
        wait_at_most(3 * deadline(), run_again).expect("the script to run again");
    }

    fn script_that_catches_the_error_or_had_not_written_still_runs_in_a_pause(flavour) needs(own_config) {
        let server = paused_server(flavour);
        let catches = "redis.call('INCR', 'calls') redis.pcall('LOCK.ACQUIRE', 'job', 'w', 30000) return redis.call('GET', 'calls')";
        let locks_first = "if ARGV[1] == 'lock' then redis.call('LOCK.ACQUIRE', 'job', 'w', 30000) end return 1";
        for calls in ["1", "2", "3"] {
            assert_eq!(server.call(("EVAL", catches, 0)), calls);
            assert_eq!(server.call(("EVAL", locks_first, 0, "lock")).error_code(), Some("QUIET"));
            assert_eq!(server.call(("EVAL", locks_first, 0, "look")), 1);
        }
    }
}
