//! Tests of locks in cluster mode, where a lock is served by the node that owns its key's slot.

mod guard;
mod migration;
mod probes;

use std::assert_matches;
use testkit::{Flavour, Reply, Server, on_every_server, wait_until};

/// A cluster node that does not require full slot coverage.
fn node(flavour: Flavour) -> Server {
    Server::build(flavour)
        .config("cluster-enabled", "yes")
        .config("cluster-require-full-coverage", "no")
        .start()
}

/// Starts a single-node cluster that serves all slots.
fn whole_cluster(flavour: Flavour) -> Server {
    let server = node(flavour);
    server.take_all_slots();
    server
}

/// Two servers of one cluster, of which the first serves all slots.
fn two_nodes(flavour: Flavour) -> (Server, Server) {
    let (first, second) = (node(flavour), node(flavour));
    assert_eq!(first.call("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
    let meet = format!("CLUSTER MEET 127.0.0.1 {}", second.port());
    assert_eq!(first.call(meet), "OK");
    for server in [&first, &second] {
        wait_until("both servers know the cluster", || {
            let info = server.call("CLUSTER INFO");
            let nodes = server.call("CLUSTER NODES");
            info.as_text().contains("cluster_state:ok")
                && info.as_text().contains("cluster_slots_assigned:16384")
                && info.as_text().contains("cluster_known_nodes:2")
                && !nodes.as_text().contains("handshake")
        });
    }
    (first, second)
}

on_every_server! {
    /// A migrated key disappears from the source while its lock is still held. The waiter must be redirected to the
    /// target instead of being granted the lock.
    fn waiter_gets_ask_redirect_when_its_lock_migrates(flavour) {
        let (source, target) = two_nodes(flavour);
        let (source_id, target_id) = (source.call("CLUSTER MYID"), target.call("CLUSTER MYID"));
        let slot = source.call("CLUSTER KEYSLOT job").as_int();

        let token = source.call("LOCK.ACQUIRE job holder 600000").as_int();
        let mut waiter = source.raw();
        waiter.send("LOCK.ACQUIRE job waiter 600000 BLOCK 0");
        source.wait_for_blocked(1);

        let importing = format!("CLUSTER SETSLOT {slot} IMPORTING {}", source_id.as_text());
        assert_eq!(target.call(importing), "OK");
        let migrating = format!("CLUSTER SETSLOT {slot} MIGRATING {}", target_id.as_text());
        assert_eq!(source.call(migrating), "OK");
        let migrate = format!("MIGRATE 127.0.0.1 {} job 0 5000", target.port());
        assert_eq!(source.call(migrate), "OK");

        // The reply must be a standard redirect, so that cluster clients follow it automatically.
        let told = waiter.read();
        assert_eq!(told, Reply::Error(format!("ASK {slot} 127.0.0.1:{}", target.port())));
        source.wait_for_blocked(0);
        assert_eq!(waiter.call("LOCK.ACQUIRE job waiter 600000 BLOCK 0"), told);

        for server in [&target, &source] {
            let node = format!("CLUSTER SETSLOT {slot} NODE {}", target_id.as_text());
            assert_eq!(server.call(node), "OK");
        }
        let again = waiter.call("LOCK.ACQUIRE job waiter 600000 BLOCK 0");
        assert_eq!(again.error_code(), Some("MOVED"));
        assert_eq!(target.call("LOCK.INFO job").field("token").as_int(), token);
        assert_eq!(target.call("LOCK.RELEASE job holder"), 1);
    }

    /// Deadlock detection finds a cycle of locks in different slots, even though newer servers do not let a command
    /// read keys outside its own slot.
    fn a_deadlock_over_several_slots_is_found(flavour) {
        let server = whole_cluster(flavour);
        for (lock, owner) in [("x", "a"), ("y", "b"), ("z", "c")] {
            assert!(server.call(("LOCK.ACQUIRE", lock, owner, 600_000)).as_int() > 0);
        }
        let _waiting = [("y", "a"), ("z", "b")].map(|(lock, owner)| {
            let mut client = server.raw();
            client.send(("LOCK.ACQUIRE", lock, owner, 600_000, "BLOCK", 0));
            client
        });
        server.wait_for_blocked(2);
        let refused = server.call("LOCK.ACQUIRE x c 600000 BLOCK 0");
        assert_eq!(refused.error_code(), Some("DEADLOCK"));
    }

    fn freed_lock_in_another_slot_causes_no_false_deadlock(flavour) {
        let server = whole_cluster(flavour);
        assert!(server.call("LOCK.ACQUIRE {t}y c 600000").as_int() > 0);
        assert!(server.call("LOCK.ACQUIRE z b 600000").as_int() > 0);
        for free in ["LOCK.RELEASE {t}x a", "DEL {t}x", "PEXPIREAT {t}x 1"] {
            assert!(server.call("LOCK.ACQUIRE {t}x a 600000").as_int() > 0);
            let mut waiter = server.raw();
            waiter.send("LOCK.MACQUIRE 2 {t}x {t}y b 600000 BLOCK 0");
            server.wait_for_blocked(1);
            let wait = "LOCK.ACQUIRE z a 600000 BLOCK 1";
            assert_eq!(server.call(wait).error_code(), Some("DEADLOCK"));
            // Owner `b` holds `z` and waits for `{t}x`, so `a` got `DEADLOCK` for `z` while it held `{t}x`. Freeing
            // `{t}x` breaks that cycle. Now `a` waits for `z` twice: before and after the module's timer has rechecked
            // `{t}x`. Both waits must time out rather than get `DEADLOCK`.
            let replies = server.raw().pipeline([free, wait, wait]);
            assert!(replies[1..].iter().all(Reply::is_nil), "{free}: {replies:?}");
            waiter.close();
            server.wait_for_blocked(0);
        }
    }

    /// Owner `a` releases the lock `x`, which is granted to the waiter `b`. The connection of `b` is killed before it
    /// gets the reply, so the module must undo the grant. This must work even if the next lock command is for another
    /// slot. On newer servers, the module cannot read `x` during such a command.
    fn undelivered_grant_is_undone_even_if_next_command_is_for_another_slot(flavour) {
        let server = whole_cluster(flavour);
        let mut other = server.raw();
        other.call("PING");
        for _ in 0..3 {
            assert!(server.call("LOCK.ACQUIRE x a 600000").as_int() > 0);
            let mut gone = server.raw();
            let id = gone.id();
            gone.send("LOCK.ACQUIRE x b 600000 BLOCK 0");
            server.wait_for_blocked(1);
            let kill = format!("CLIENT KILL ID {id}");
            let mut client = server.raw();
            client.send_all(["LOCK.RELEASE x a", &kill, "DEBUG SLEEP 0.1"]);
            gone.wait_until_closed();
            // The lock `x` was granted to `b`, whose connection is now closed. Send a command for another slot during
            // `DEBUG SLEEP`, so that it runs before the module's timer can undo that grant. `x` must still become free.
            assert_eq!(other.call("LOCK.RENEW y c 600000"), -1);
            wait_until("the lock to be free", || server.call("EXISTS x") == 0);
        }
    }

    /// Without a migration, deleting the key frees the lock as usual.
    fn a_waiter_is_granted_a_lock_whose_key_is_deleted_in_a_cluster(flavour) {
        let server = whole_cluster(flavour);
        let first = server.call("LOCK.ACQUIRE job holder 600000").as_int();
        let mut waiter = server.raw();
        waiter.send("LOCK.ACQUIRE job waiter 600000 BLOCK 0");
        server.wait_for_blocked(1);
        assert_eq!(server.call("DEL job"), 1);
        assert!(waiter.read().as_int() > first);
    }

    /// A node does not hand expired locks to their waiters while it sees the cluster as down. The rest of the cluster
    /// may have promoted this node's replica, which could grant the same locks.
    fn nothing_is_granted_while_the_cluster_is_down(flavour) {
        for settings in ["cluster-allow-reads-when-down no", "cluster-allow-reads-when-down yes"] {
            let server = node(flavour);
            assert_eq!(server.call("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
            let is = |state: &str| server.call("CLUSTER INFO").as_text().contains(state);
            wait_until("the cluster is up", || is("cluster_state:ok"));
            assert_eq!(server.call(format!("CONFIG SET {settings}")), "OK");

            assert!(server.call("LOCK.ACQUIRE job holder 100000").as_int() > 0);
            assert!(server.call("LOCK.ACQUIRE shared holder 100000 SHARED").as_int() > 0);
            assert!(server.call("LOCK.ACQUIRE other holder 100000").as_int() > 0);
            let waiters = ["job waiter 600000", "shared waiter 600000", "other alarm 600000"];
            let mut waiters = waiters.map(|wait| {
                let mut client = server.raw();
                let timeout = if wait.contains("alarm") { 500 } else { 0 };
                client.send(format!("LOCK.ACQUIRE {wait} BLOCK {timeout}"));
                client
            });
            server.wait_for_blocked(3);
            let unserved = server.call("CLUSTER KEYSLOT unserved").as_int();
            let down = [
                "PEXPIRE job 200",
                "PEXPIRE shared 200",
                "CONFIG SET cluster-require-full-coverage yes",
                &format!("CLUSTER DELSLOTS {unserved}"),
            ];
            server.raw().pipeline(down);
            wait_until("the cluster is down", || is("cluster_state:fail"));

            // Wait for the third waiter's 500 ms timeout. By then the two 200 ms leases have expired, and the module's
            // timer has had the chance to wrongly grant those locks. Some servers end the wait early with
            // `CLUSTERDOWN`.
            let reply = waiters[2].read();
            assert!(reply.is_nil() || reply.error_code() == Some("CLUSTERDOWN"), "{reply:?}");
            assert_eq!(server.info_number("lock", "lock_handovers"), 0, "{settings}");

            assert_eq!(server.call(format!("CLUSTER ADDSLOTS {unserved}")), "OK");
            for waiter in &mut waiters[..2] {
                let reply = waiter.read();
                let is_granted = matches!(reply, Reply::Int(token) if token > 0);
                assert!(is_granted || reply.error_code() == Some("CLUSTERDOWN"), "{reply:?}");
            }
        }
    }

    /// A blocked `LOCK.MACQUIRE` gets `TRYAGAIN` when one of its keys migrates. Waiters for the locks that have not
    /// moved are still served.
    fn blocked_macquire_gets_tryagain_when_one_of_its_keys_migrates(flavour) {
        let (source, target) = two_nodes(flavour);
        let (source_id, target_id) = (source.call("CLUSTER MYID"), target.call("CLUSTER MYID"));
        let slot = source.call("CLUSTER KEYSLOT {t}").as_int();
        let importing = format!("CLUSTER SETSLOT {slot} IMPORTING {}", source_id.as_text());
        assert_eq!(target.call(importing), "OK");
        let migrating = format!("CLUSTER SETSLOT {slot} MIGRATING {}", target_id.as_text());

        assert!(source.call("LOCK.MACQUIRE 3 {t}x {t}y {t}z holder 600000").as_int() > 0);
        let mut several = source.raw();
        several.send("LOCK.MACQUIRE 2 {t}x {t}y waiter 600000 BLOCK 0");
        source.wait_for_blocked(1);
        let mut single = source.raw();
        single.send("LOCK.ACQUIRE {t}y other 600000 BLOCK 0");
        source.wait_for_blocked(2);
        // Migrate `{t}x` and release `{t}y` in one pipeline, so that the module's timer cannot run in between. The
        // release itself must then notice that the first waiter also needs the migrated `{t}x`, and reject that waiter.
        let migrate = format!("MIGRATE 127.0.0.1 {} {{t}}x 0 5000", target.port());
        let release = "LOCK.RELEASE {t}y holder";
        let replies = source.raw().pipeline([&migrating, &migrate, release]);
        assert_eq!(replies[..2], ["OK", "OK"].map(|ok| Reply::Simple(ok.to_owned())));
        assert_eq!(replies[2], 1);
        assert_eq!(several.read().error_code(), Some("TRYAGAIN"));
        assert!(single.read().as_int() > 0);
        // The source must not serve a retry either, since `{t}x` has moved.
        let again = several.call("LOCK.MACQUIRE 2 {t}x {t}y waiter 600000 BLOCK 0");
        assert_matches!(again.error_code(), Some("ASK" | "TRYAGAIN"), "{again:?}");
        assert_eq!(source.call("LOCK.INFO {t}y").field("owners").items()[0], "other");

        for key in ["{t}y", "{t}z"] {
            let migrate = format!("MIGRATE 127.0.0.1 {} {key} 0 5000", target.port());
            assert_eq!(source.call(migrate), "OK");
        }
        for server in [&target, &source] {
            let node = format!("CLUSTER SETSLOT {slot} NODE {}", target_id.as_text());
            assert_eq!(server.call(node), "OK");
        }
        let again = several.call("LOCK.MACQUIRE 2 {t}x {t}y waiter 600000 BLOCK 0");
        assert_eq!(again.error_code(), Some("MOVED"));
        assert_eq!(source.info_number("lock", "lock_waiters"), 0);
        assert_eq!(target.call("LOCK.MRELEASE 2 {t}x {t}z holder").items(), [1, 1].map(Reply::Int));
    }
}

/// An atomic slot migration moves the locks and redirects their waiters.
fn a_waiter_is_redirected_when_its_slot_moves_at_once(flavour: Flavour) {
    let (source, target) = two_nodes(flavour);
    let slot = source.call("CLUSTER KEYSLOT job").as_int();
    let token = source.call("LOCK.ACQUIRE job holder 600000").as_int();
    let mut waiter = source.raw();
    waiter.send("LOCK.ACQUIRE job waiter 600000 BLOCK 0");
    source.wait_for_blocked(1);

    source.move_slot_at_once(slot, &target);
    let told = waiter.read();
    assert_eq!(
        told,
        Reply::Error(format!("MOVED {slot} 127.0.0.1:{}", target.port()))
    );
    source.wait_for_blocked(0);
    assert_eq!(waiter.call("LOCK.ACQUIRE job waiter 600000 BLOCK 0"), told);
    assert_eq!(target.call("LOCK.INFO job").field("token").as_int(), token);
    assert_eq!(target.call("LOCK.RELEASE job holder"), 1);
    assert!(target.call("LOCK.ACQUIRE job waiter 600000").as_int() > token);
}

testkit::on_servers! {
    [redis_8_8, redis_8_10, valkey_9_0, valkey_9_1]

    /// A waiter is redirected when its lock's slot moves by atomic slot migration. The servers differ here: Redis tells
    /// the module which slots it removes, while Valkey sends an event for each key. Valkey also refuses the migration
    /// unless the module declares support for it.
    fn waiter_is_redirected_after_atomic_slot_migration(flavour) needs(atomic_migration) {
        a_waiter_is_redirected_when_its_slot_moves_at_once(flavour);
    }
}
