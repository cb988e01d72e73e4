//! Held locks on a server that is also a cache.

use testkit::waiters::LONG;
use testkit::{Flavour, Server, ServerBuilder, on_every_server, wait_until};

const KINDS: [(&str, &str); 4] = [
    ("exclusive", "LOCK.ACQUIRE exclusive OWNER TTL"),
    ("pool", "LOCK.ACQUIRE pool OWNER TTL LIMIT 2 PERMITS 2"),
    ("nested", "LOCK.RACQUIRE nested OWNER TTL"),
    ("to", "LOCK.MACQUIRE 2 from to OWNER TTL"),
];

fn request(line: &str, owner: &str) -> String {
    line.replace("OWNER", owner)
        .replace("TTL", &LONG.to_string())
}

fn cache(flavour: Flavour, policy: &str) -> ServerBuilder {
    let builder = Server::build(flavour).config("maxmemory", "1gb");
    builder.config("maxmemory-policy", policy)
}

/// Whether the policy would evict `cold`, which nobody has used since before the grant, long before `key`.
fn is_hot(server: &Server, policy: &str, key: &str) -> bool {
    if policy == "allkeys-lfu" {
        return server.call(("OBJECT", "FREQ", key)).as_int() > 250;
    }
    let idle_s = |key| server.call(("OBJECT", "IDLETIME", key)).as_int();
    idle_s("cold") >= idle_s(key) + 3
}

on_every_server! {
    fn held_locks_outlast_a_cache_that_turns_over(flavour) needs(own_config) {
        let builders = [Server::build(flavour), Server::build(flavour).trusted_aof()];
        let servers = builders.into_iter().zip(["allkeys-lfu", "allkeys-lru"]).map(|(builder, policy)| {
            let server = builder.config("maxmemory", "1gb").config("maxmemory-policy", policy).config("maxmemory-samples", "64").start();
            for (_, line) in KINDS {
                assert!(server.call(request(line, "alice")).as_int() > 0);
            }
            // Each value is newer than the locks, and used more often.
            let value = "v".repeat(10_000);
            server.raw().pipeline((0..400).flat_map(|number| [format!("SET cache:{number} {value}"), format!("STRLEN cache:{number}")]));
            server.call("SET cold 1");
            (server, policy)
        });
        for (server, policy) in servers.collect::<Vec<_>>() {
            wait_until("the locks to be hot", || KINDS.iter().all(|(key, _)| is_hot(&server, policy, key)));
            let limit = server.info_number("memory", "used_memory") - 2_000_000;
            assert_eq!(server.call(format!("CONFIG SET maxmemory {limit}")), "OK");
            wait_until("the evictions", || server.info_number("stats", "evicted_keys") > 100);
            assert_eq!(server.call("CONFIG SET maxmemory 1gb"), "OK");
            for (key, line) in KINDS {
                assert!(server.call(request(line, "rival")).is_nil(), "{policy} {key}");
            }
        }
    }

    fn lock_from_before_the_policy_is_kept_hot_but_data_in_its_key_is_not(flavour) needs(own_config) {
        let server = Server::start(flavour);
        for key in ["held", "cold"] {
            assert!(server.call(("LOCK.ACQUIRE", key, "alice", LONG)).as_int() > 0);
        }
        assert_eq!(server.call("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru"), "OK");
        assert_eq!(server.call(("LOCK.RENEW", "cold", "alice", LONG)), 1);
        assert_eq!(server.call("SET cold data"), "OK");
        wait_until("the lock to be hot", || is_hot(&server, "allkeys-lru", "held"));
    }

    /// The transaction keeps the sweep out.
    fn grant_renewal_and_restore_each_mark_a_key_at_once(flavour) needs(own_config) {
        let assert_marks = |server: &Server, command: &str, key: &str| {
            let commands = ["CONFIG SET min-replicas-to-write 0", "MULTI", &request(command, "alice"), &format!("OBJECT FREQ {key}"), "EXEC"];
            let replies = server.raw().pipeline(commands);
            assert!(replies[4].items()[1].as_int() > 250, "{command}: {replies:?}");
        };
        let build = || cache(flavour, "allkeys-lfu").without_follower();
        let server = build().start();
        for (key, line) in KINDS {
            assert_marks(&server, line, key);
        }
        // The restore waits for `min-replicas-to-write`, and so runs in the transaction.
        let port = server.port();
        let server = build().config("min-replicas-to-write", "1").dir_of(server.kill()).start_on([port]);
        assert_marks(&server, "LOCK.RELEASE other OWNER", "exclusive");
        // A copy is as unknown to the module as a lock that came with the data.
        assert_eq!(server.call("COPY exclusive copy"), 1);
        assert_marks(&server, "LOCK.RENEW copy OWNER TTL", "copy");
    }

    /// With `hz 1`, the cron alone would sweep once a second.
    fn names_of_deleted_locks_do_not_pile_up(flavour) needs(own_config) {
        let server = cache(flavour, "allkeys-lru").without_follower().config("lock.journal", "no").config("hz", "1").config("dynamic-hz", "no").start();
        let before = server.info_number("memory", "used_memory");
        // Each call leaves 3 MB of names.
        let script = "for n = 1, 300 do local key = ARGV[1] .. string.rep('k', 10000) .. n \
            redis.call('LOCK.ACQUIRE', key, 'alice', 60000) redis.call('DEL', key) end";
        for call in 0..10 {
            assert!(server.call(("EVAL", script, 0, call)).is_nil());
            let used = server.info_number("memory", "used_memory");
            assert!(used < before + 8_000_000, "{used} bytes, from {before}");
        }
    }

    fn warning_asks_for_noeviction_only_if_the_policy_ignores_use(flavour) needs(own_config) {
        for (policy, remedy) in [("allkeys-lru", "other keys go first"), ("allkeys-random", "set it to noeviction")] {
            let log = cache(flavour, policy).start().log();
            assert!(log.contains(&format!("can evict locks that are still held; {remedy}")), "{log}");
            assert_eq!(log.contains("set it to noeviction"), policy == "allkeys-random", "{log}");
        }
    }

    fn server_that_cannot_evict_marks_no_key(flavour) needs(own_config) {
        let server = Server::build(flavour).config("maxmemory-policy", "allkeys-lfu").start();
        assert!(server.call(("LOCK.ACQUIRE", "k", "alice", LONG)).as_int() > 0);
        assert!(!is_hot(&server, "allkeys-lfu", "k"));
    }
}
