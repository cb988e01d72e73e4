//! Held locks on a server that is also a cache.

use testkit::waiters::LONG;
use testkit::{Server, on_every_server, wait_until};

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

    fn server_that_cannot_evict_marks_no_key(flavour) needs(own_config) {
        let server = Server::build(flavour).config("maxmemory-policy", "allkeys-lfu").start();
        assert!(server.call(("LOCK.ACQUIRE", "k", "alice", LONG)).as_int() > 0);
        assert!(!is_hot(&server, "allkeys-lfu", "k"));
    }
}
