//! Tests that `doctor` and `failover` discover the same servers from any starting address. Clusters are covered in
//! `tests/runbooks`.

use crate::support::{
    Expect, add_documented_user, has_line, login, redis_lock, redis_lock_at, urls,
};
use testkit::access::documented_rules;
use testkit::{Flavour, Raw, Sentinels, Server, ServerBuilder, address, on_servers, wait_until};

fn protected(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour)
        .without_follower()
        .config("lock.max-ttl", "60000")
        .config("min-replicas-to-write", "1")
        .config("min-replicas-max-lag", "60")
}

fn await_replicas(primary: &Server, count: u64) {
    wait_until("the replicas", || {
        primary.info_number("replication", "min_slaves_good_slaves") == count
    });
    assert_eq!(primary.call("LOCK.QUIET END"), "OK");
}

/// Runs `doctor` against each port, and asserts that all runs report the same servers and problem
/// count. Returns the first output.
#[track_caller]
fn verdict(ports: &[u16], status: i32) -> String {
    let texts: Vec<String> = std::thread::scope(|scope| {
        let ask =
            |port| scope.spawn(move || redis_lock_at(&urls([port]), "doctor").exits(status).0);
        let asking: Vec<_> = ports.iter().copied().map(ask).collect();
        asking.into_iter().map(|one| one.join().unwrap()).collect()
    });
    let outline = |text: &str| {
        let mut nodes: Vec<&str> = text
            .lines()
            .filter_map(|line| Some(line.split_once(": ")?.0))
            .collect();
        nodes.sort_unstable();
        nodes.dedup();
        format!("{nodes:?} {:?}", text.lines().last())
    };
    assert!(
        texts.iter().all(|text| outline(text) == outline(&texts[0])),
        "{texts:#?}"
    );
    texts[0].clone()
}

on_servers! {
    [redis_7_0, valkey_9_1]

    fn doctor_and_failover_discover_a_chained_replica(flavour) needs(replicaof, own_config) {
        let primary = protected(flavour).start();
        let replica = protected(flavour).replica_of(&primary).start();
        let last = protected(flavour).replica_of(&replica).start();
        await_replicas(&primary, 1);
        let text = verdict(&[primary.port(), replica.port(), last.port()], 0);
        assert!(has_line(&text, &[&address(&last), "Nothing is wrong"]), "{text}");
        assert!(text.contains("\nEvery server would start again after CONFIG REWRITE.\n"), "{text}");
        let remedy = format!("REPLICAOF 127.0.0.1 {}", primary.port());
        assert!(has_line(&text, &[&address(&last), "WARNING", &address(&replica), &remedy]), "{text}");
        assert!(text.contains("ruled out, since a replica follows") && !text.contains("keeps one holder"), "{text}");
        assert!(redis_lock(&primary, "doctor --json").json(0)["crash"]["two_holders"].is_null());
        assert_eq!(last.call(remedy), "OK");
        await_replicas(&primary, 2);
        wait_until("the promise", || {
            let output = redis_lock(&primary, "doctor").output().unwrap();
            String::from_utf8_lossy(&output.stdout).contains("keeps one holder. That relies on timing")
        });
        last.call(format!("REPLICAOF 127.0.0.1 {}", replica.port()));
        await_replicas(&primary, 1);
        wait_until("the chain", || replica.info_number("replication", "min_slaves_good_slaves") == 1);
        for server in [&primary, &replica, &last] {
            let (text, warnings) = redis_lock(server, "failover --dry-run").exits(0);
            assert!(text.starts_with(&format!("{} can take over", address(&replica))), "{text}");
            assert!(warnings.contains(&format!("{} follows another replica", address(&last))), "{warnings}");
        }
        redis_lock(&last, "failover").fails(1, "its primary is");
        redis_lock(&last, "failover --to").arg(address(&replica)).succeeds();
        redis_lock(&last, "failover --to").arg(address(&replica)).fails(1, "is not a replica");
    }

    fn failover_needs_a_sentinels_address_if_its_user_may_not_subscribe(flavour) needs(replicaof, own_config) {
        let primary = protected(flavour).start();
        let replicas = [(); 2].map(|()| protected(flavour).replica_of(&primary).start());
        await_replicas(&primary, 2);
        let sentinels = Sentinels::watch(flavour, primary.port(), &replicas.each_ref().map(Server::port));
        for server in replicas.iter().chain([&primary]) {
            add_documented_user(server, "maintainer");
            assert_eq!(server.call("ACL SETUSER maintainer -subscribe"), "OK");
        }
        redis_lock(&primary, "failover --dry-run").envs(login("maintainer")).fails(64, "use --sentinel");
        let sentinel = urls([sentinels.ports()[0]]);
        redis_lock_at(&sentinel, "failover --dry-run --sentinel locks").envs(login("maintainer")).succeeds();
    }

    fn doctor_and_failover_report_a_dead_replica_that_only_sentinel_lists(flavour) needs(replicaof, own_config) {
        let old = protected(flavour).start();
        let [new, dead] = [(); 2].map(|()| protected(flavour).replica_of(&old).start());
        await_replicas(&old, 2);
        let sentinels = Sentinels::watch(flavour, old.port(), &[new.port(), dead.port()]);
        sentinels.set("failover-timeout", 60_000);
        let (sentinel, lost) = (sentinels.ports()[0], address(&dead));
        dead.kill();
        await_replicas(&old, 1);
        let text = verdict(&[sentinel, old.port(), new.port()], 1);
        assert!(has_line(&text, &[&lost, "cannot be reached"]), "{text}");
        assert!(text.contains("lacks the replicas to write"), "{text}");
        let warning = format!("WARNING: the replica {lost} cannot be reached");
        for port in [sentinel, new.port()] {
            redis_lock_at(&urls([port]), "failover --dry-run --timeout 1s").fails(0, &warning);
        }

        let name = address(&new);
        new.kill();
        await_replicas(&old, 0);
        let text = verdict(&[sentinel, old.port()], 1);
        assert!(has_line(&text, &[&name, "cannot be reached"]) && !text.contains("has promoted"), "{text}");
    }

    fn doctor_reports_replica_acls_that_would_block_promotion_by_sentinel(flavour) needs(replicaof, own_config) {
        let primary = protected(flavour).start();
        let replicas = [(); 2].map(|()| protected(flavour).replica_of(&primary).start());
        await_replicas(&primary, 2);
        let sentinels = Sentinels::watch(flavour, primary.port(), &replicas.each_ref().map(Server::port));
        let mut sentinel = Raw::connect(sentinels.ports()[0]).unwrap();
        for role in ["application", "job", "viewer", "operator", "maintainer"] {
            assert_eq!(sentinel.call(format!("ACL SETUSER {role} on >secret {}", documented_rules(role, "Sentinel"))), "OK");
        }
        for server in replicas.iter().chain([&primary]) {
            add_documented_user(server, "operator");
        }
        let doctor = || {
            let mut command = redis_lock_at(&urls([sentinels.ports()[0]]), "doctor --sentinel-user operator");
            command.envs(login("operator")).env("REDIS_LOCK_SENTINEL_AUTH", "secret");
            String::from_utf8(command.output().unwrap().stdout).unwrap()
        };
        let text = doctor();
        assert!(text.contains("until Sentinel has promoted"), "{text}");
        assert_eq!(replicas[0].call("ACL LOG").items().len(), 0);

        replicas[0].call("ACL SETUSER default -slaveof");
        let text = doctor();
        assert!(has_line(&text, &[&address(&replicas[0]), "cannot promote", "ACL SETUSER default +slaveof"]), "{text}");
        assert!(text.contains("can promote no replica now"), "{text}");
        replicas[0].call("ACL SETUSER default +slaveof");

        let closed = ["CONFIG", "EXEC"].map(|name| {
            let server = protected(flavour).config(&format!("rename-command {name}"), "").replica_of(&primary).start();
            add_documented_user(&server, "operator");
            (name, server)
        });
        let text = doctor();
        for (name, server) in &closed {
            let warning = format!("{name} is disabled or renamed, so Sentinel cannot promote this replica, unless");
            assert!(has_line(&text, &[&address(server), &warning]), "{text}");
        }
        assert!(!text.contains("has promoted"), "{text}");

        // Keep the Sentinels from naming their connections. The doctor cannot tell whether the names are missing
        // because of the ACL or because the server has just started, so it must mention both causes.
        replicas[0].call("ACL SETUSER default -client|setname");
        replicas[0].call("CLIENT KILL TYPE normal");
        let text = doctor();
        assert!(has_line(&text, &[&address(&replicas[0]), "has just started", "lacks +client|setname"]), "{text}");
    }
}
