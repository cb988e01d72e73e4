//! Cases of a primary that does not know its own address, which the model's uniform addresses cannot show.

use super::{Address, Fence, Replica};
use crate::quiet::FenceCause;
use crate::time::MonotonicMillis;
use std::ops::Range;

fn replica(host: &str) -> Replica {
    Replica {
        address: Address {
            host: host.to_owned(),
            port: 6379,
        },
        offset: 1,
        lag_ms: 0,
    }
}

#[test]
fn only_an_ip_address_after_a_failover_can_be_a_resolved_successor() {
    for (host, epoch, expected) in [
        ("10.0.0.1", 1, Some(FenceCause::Successor)),
        ("10.0.0.1", 0, None),
        ("redis-0", 1, None),
    ] {
        let mut fence = Fence::default();
        fence.update(&[replica("redis-1")], || 1, MonotonicMillis(0));
        fence.update(&[], || 1, MonotonicMillis(100));
        let hello = format!("10.0.1.1,26379,sender,{epoch},main,{host},6379,{epoch}");
        fence.on_hello(hello.as_bytes(), true, MonotonicMillis(150));
        let cause = fence.update(&[], || 1, MonotonicMillis(200));
        assert_eq!(cause, expected, "{hello}");
    }
}

#[test]
fn learning_resumes_after_another_replica_has_interrupted_it() {
    let both = [replica("redis-1"), replica("10.0.0.2")];
    let mut fence = Fence::default();
    fence.update(&both, || 1, MonotonicMillis(0));
    fence.update(&both[..1], || 1, MonotonicMillis(100));
    fence.update(&both, || 1, MonotonicMillis(2_000));
    assert!(fence.wants_hellos());
}

/// After a `FAILOVER` by hand, the Sentinels go on naming the old primary until they miss it.
#[test]
fn primary_does_not_learn_a_replicas_address_as_its_own() {
    for (last_primary, expected) in [("redis-1", None), ("alias-0", Some(FenceCause::Successor))] {
        let mut fence = Fence::default();
        let mut run = |seconds: Range<u64>, online: &[Replica], host, epoch| {
            let hello = format!("10.0.1.1,26379,sender,{epoch},main,{host},6379,{epoch}");
            let turns = seconds.map(|second| {
                let now = MonotonicMillis(second * 1_000);
                if fence.wants_hellos() {
                    fence.on_hello(hello.as_bytes(), true, now);
                }
                fence.update(online, || 1, now)
            });
            (turns.fold(None, Option::or), fence.wants_hellos())
        };
        let online = [replica("redis-0")];
        run(0..60, &online, "redis-0", 0);
        assert_eq!(run(60..80, &online, "redis-1", 1), (None, false));
        let epoch = 1 + u64::from(expected.is_some());
        assert_eq!(run(80..120, &[], last_primary, epoch).0, expected);
    }
}
