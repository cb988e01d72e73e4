//! The events that make the module pause grants or renewals. The engine's own tests cover what each pause forbids, and
//! `tests/system/failover` has the real failures.

use testkit::waiters::LONG;
use testkit::{Flavour, Server, ServerBuilder, SetClock, on_every_server, wait_until};

/// A jump of the wall clock that the module takes for a stall.
const STALL_MS: i64 = 3_000;

fn build(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour)
        .without_follower()
        .config("lock.max-ttl", &LONG.to_string())
}

/// A primary that needs one replica, and keeps counting replicas that acknowledge nothing.
fn start_primary(flavour: Flavour, clock: &SetClock) -> Server {
    build(flavour)
        .clock(clock)
        .config("min-replicas-to-write", "1")
        .config("min-replicas-max-lag", "3600")
        .start()
}

fn end_quiet_with_replicas(primary: &Server, count: u64) {
    wait_until("the replicas to count", || {
        primary.info_number("replication", "min_slaves_good_slaves") == count
    });
    primary.call("LOCK.QUIET END");
}

fn quiet_ms(server: &Server) -> u64 {
    server.info_number("lock", "lock_quiet_ms")
}

#[track_caller]
fn assert_every_acquire_fails(server: &Server, code: &str) {
    for command in [
        "LOCK.ACQUIRE free o 1000",
        "LOCK.ACQUIRE free o 1000 SHARED",
        "LOCK.ACQUIRE free o 1000 LIMIT 3 PERMITS 2",
        "LOCK.RACQUIRE free o 1000",
        "LOCK.MACQUIRE 2 free other o 1000",
    ] {
        assert_eq!(server.call(command).error_code(), Some(code), "{command}");
    }
    assert_eq!(server.call("EXISTS free other"), 0);
}

on_every_server! {
    fn started_server_grants_nothing_until_its_quiet_time_ends(flavour) needs(own_config) {
        let server = build(flavour).start();
        assert_every_acquire_fails(&server, "QUIET");
        server.call("LOCK.QUIET END");
        assert!(server.call("LOCK.ACQUIRE free o 1000").as_int() > 0);
    }

    fn promoted_replica_grants_nothing_for_the_max_ttl_from_before_it_was_lowered(flavour) needs(replicaof, own_config) {
        let primary = build(flavour).start();
        let replica = build(flavour).replica_of(&primary).start();
        replica.call("LOCK.QUIET END");
        assert_eq!(replica.call("CONFIG SET lock.max-ttl 1000"), "OK");
        assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
        assert!(quiet_ms(&replica) > LONG.unsigned_abs() / 2);
        assert_every_acquire_fails(&replica, "QUIET");
    }

    /// With one replica the primary has no doubt, so only the pause after a stall refuses the request.
    fn primary_pauses_grants_after_a_stall(flavour) needs(replicaof, own_config) {
        let clock = SetClock::new();
        let primary = start_primary(flavour, &clock);
        let _replica = primary.replication_stream();
        end_quiet_with_replicas(&primary, 1);
        // The module looks for stalls only from its next cron tick on, so one jump may not be enough.
        let mut ahead_ms = 0;
        wait_until("a pause", || {
            ahead_ms += STALL_MS;
            clock.set_ahead(ahead_ms);
            primary.call("LOCK.ACQUIRE free o 1").error_code() == Some("QUIET")
        });
    }

    fn stalled_primary_renews_nothing_until_its_replicas_confirm_it(flavour) needs(replicaof, own_config) {
        let clock = SetClock::new();
        let primary = start_primary(flavour, &clock);
        let [mut replica, _other] = [(); 2].map(|()| primary.replication_stream());
        end_quiet_with_replicas(&primary, 2);
        let token = primary.call(("LOCK.RACQUIRE", "held", "o", LONG)).as_int();
        clock.set_ahead(STALL_MS);
        // Until the cron notices the stall, the whole pause of five seconds is left.
        wait_until("the cron to notice the stall", || (1..5_000).contains(&quiet_ms(&primary)));
        assert_eq!(primary.call("SET unrelated 1"), "OK");
        let renew = format!("LOCK.RENEW held o {LONG}");
        for command in [&renew, "LOCK.MRENEW 1 held o 1000", &format!("LOCK.RACQUIRE held o 1000 TOKEN {token}")] {
            assert_eq!(primary.call(command).error_code(), Some("NOREPLICAS"), "{command}");
        }
        wait_until("a renewal", || {
            replica.acknowledge(primary.info_number("replication", "master_repl_offset"));
            primary.call(renew.as_str()) == 1
        });
    }
}
