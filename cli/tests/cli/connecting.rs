//! Tests how the subcommands connect: to a cluster, through Sentinel, with TLS, to another database, and to a quorum.
//! Most tests log in as the ACL users that docs/operate/operations.md recommends.

use crate::support::{
    Expect, Wrapper, add_documented_user, has_line, login, redis_lock, redis_lock_at, urls,
    wait_for_waiters,
};
use std::process::Command;
use testkit::access::documented_rules;
use testkit::{
    Cluster, MASTERS, Proxy, Quorum, Sentinels, Server, address, certify, cli, free_port,
    on_servers, path, wait_until,
};

fn add_users(server: &Server) {
    for user in ["job", "viewer", "operator", "maintainer"] {
        add_documented_user(server, user);
    }
}

/// Queues a job behind a stuck lock on `primary`, inspects the lock, and releases it.
fn use_every_subcommand(primary: &Server, connect: impl Fn(&str) -> Command) {
    let by = |user, arguments: &str| {
        let mut command = connect(arguments);
        command.envs(login(user));
        command
    };
    let token = primary.call("LOCK.ACQUIRE job:1 stuck 600000").as_int();
    let mut waiter = Wrapper::start(&mut by("job", "run --ttl 1h job:1 --"), "exit 3");
    wait_for_waiters(primary, "job:1", 1);
    for user in ["viewer", "operator"] {
        for arguments in ["list", "show job:1", "top --once"] {
            let text = by(user, arguments).succeeds();
            assert!(text.contains("stuck"), "{text}");
        }
    }
    // The doctor exits with 1, because these servers are not configured to keep locks safe in a crash.
    let report = by("operator", "doctor --json").json(1);
    assert!(
        report["nodes"]
            .as_array()
            .unwrap()
            .iter()
            .all(|node| node["error"].is_null()),
        "{report}"
    );
    by("operator", &format!("release job:1 --token {token}")).succeeds();
    assert_eq!(waiter.status(), Some(3));
    for denial in primary.call("ACL LOG").items() {
        // CLIENT SETINFO is the only command that the ACL may have denied. That denial is harmless: the cluster client
        // of redis-rs always sends the command, and ignores the reply.
        assert_eq!(*denial.field("object"), "client|setinfo");
    }
}

/// Runs `redis-lock failover` while a job holds a lock. Asserts that `new` becomes the primary and has the lock, and
/// that the lock is released when the job ends.
fn fail_over_under_a_job(new: &Server, connect: impl Fn(&str) -> Command) {
    let mut holder = Wrapper::holding(connect("run --ttl 10m job:1 --").envs(login("job")));
    connect("failover --timeout 30s")
        .envs(login("maintainer"))
        .succeeds();
    // Reconnect, because Sentinel closes client connections in a failover.
    let mut new = new.raw();
    assert_eq!(new.call("ROLE").items()[0], "master");
    assert_eq!(new.call("EXISTS job:1"), 1);
    assert_eq!(holder.finish(), Some(0));
    assert_eq!(new.call("EXISTS job:1"), 0);
}

on_servers! {
    [redis_8_8, valkey_9_1]

    fn subcommands_find_a_lock_on_another_cluster_node(flavour) needs(own_config) {
        let mut cluster = Cluster::start(flavour);
        for node in &cluster.nodes {
            add_users(node);
            node.call("CONFIG SET cluster-node-timeout 60000");
        }
        let (_, home) = cluster.slot_of("job:1");
        let elsewhere = (home + 1) % MASTERS;
        let url = cli::url(&cluster.nodes[elsewhere]);
        use_every_subcommand(&cluster.nodes[home], |arguments| redis_lock_at(&url, arguments));
        let (report, _) = redis_lock_at(&url, "doctor").exits(1);
        assert!(cluster.nodes.iter().all(|node| report.contains(&address(node))), "{report}");
        assert!(!report.contains("it is a replica"), "{report}");

        // These three keys hash to three different primaries.
        let homes = ["a", "b", "c"].map(|key| (key, &cluster.nodes[cluster.slot_of(key).1]));
        for (key, node) in homes {
            node.call(("LOCK.ACQUIRE", key, "alice", 600_000));
        }
        let text = redis_lock_at(&url, "top --once").succeeds();
        assert!(has_line(&text, &["nodes 3", "held 3 "]), "{text}");
        assert!(homes.iter().all(|(key, node)| has_line(&text, &[key, "alice", &address(node)])), "{text}");

        fail_over_under_a_job(&cluster.nodes[MASTERS + home], |arguments| redis_lock(&cluster.nodes[home], arguments));
        // `list` reports a shard as unreachable while the node that it asks still names the old primary.
        wait_until("the other primary has heard of the failover", || {
            let table = cluster.nodes[elsewhere].call("CLUSTER NODES");
            let has_role = |node: usize, role| has_line(table.as_text(), &[&format!("{}@", address(&cluster.nodes[node])), role]);
            has_role(MASTERS + home, "master") && has_role(home, "slave")
        });

        // Move a lock to another node, but leave the migration of its slot unfinished. `list` and `show` must still
        // find the lock, although its new node does not own the slot yet.
        let third = (home + 2) % MASTERS;
        let (key, _) = homes.into_iter().find(|(key, _)| cluster.slot_of(key).1 == third).unwrap();
        let (slot, _) = cluster.slot_of(key);
        let (source, target) = (&cluster.nodes[third], &cluster.nodes[elsewhere]);
        target.call(format!("CLUSTER SETSLOT {slot} IMPORTING {}", cluster.ids[third]));
        source.call(format!("CLUSTER SETSLOT {slot} MIGRATING {}", cluster.ids[elsewhere]));
        assert_eq!(source.call(format!("MIGRATE 127.0.0.1 {} {key} 0 20000", target.port())), "OK");
        let view = |arguments: &str| redis_lock_at(&url, arguments).args([key, "--json"]).envs(login("viewer")).json(0);
        assert_eq!(view("list --match")["locks"][0]["node"], address(target));
        assert_eq!(view("show")["holders"][0]["owner"], "alice");

        let gone = address(source);
        cluster.nodes.remove(third).kill();
        let (text, error) = redis_lock_at(&url, "list").exits(1);
        assert!(text.contains("alice") && error.contains(&gone), "{text}{error}");
    }

    fn subcommands_find_the_primary_through_sentinel(flavour) needs(own_config) {
        let old = Server::start(flavour);
        let new = Server::build(flavour).replica_of(&old).start();
        add_users(&old);
        add_users(&new);
        let sentinels = Sentinels::watch(flavour, old.port(), &[new.port()]);
        sentinels.set("failover-timeout", 60_000);
        let ports = sentinels.ports();
        let silent = Proxy::start();
        silent.lead_to(ports[0]);
        silent.cut_off_from_all_but(&[]);
        let list = urls([silent.port(), ports[1]]);
        let connect = |arguments: &str| redis_lock_at(&list, &format!("--sentinel locks {arguments}"));
        use_every_subcommand(&old, connect);
        redis_lock_at(&urls([ports[0]]), "list").fails(64, "--sentinel");
        redis_lock_at(&urls([ports[0]]), "list --sentinel other").fails(77, "no primary named other");

        let period = old.call("CONFIG GET repl-ping-replica-period");
        fail_over_under_a_job(&new, connect);
        let mut old = old.raw();
        assert_eq!(old.call("ROLE").items()[0], "slave");
        assert_eq!(old.call("CONFIG GET repl-ping-replica-period"), period);

        let mut sentinel = redis::Client::open(urls([ports[1]])).unwrap();
        let reader = format!("reader on >word {}", documented_rules("viewer", "Sentinel"));
        for rules in [reader.as_str(), "default off"] {
            let rules: Vec<&str> = rules.split(' ').collect();
            redis::cmd("ACL").arg("SETUSER").arg(rules).exec(&mut sentinel).unwrap();
        }
        connect("list --sentinel-user reader").env("REDIS_LOCK_SENTINEL_AUTH", "word").succeeds();
    }
}

on_servers! {
    [redis_7_0]

    fn subcommands_connect_with_a_tls_client_certificate(flavour) needs(tls, own_config) {
        let dir = tempfile::tempdir().unwrap();
        certify(dir.path(), "ours");
        let [ca, cert, key] = ["ours-ca.crt", "ours.crt", "ours.key"].map(|name| path(&dir, name));
        for is_cluster in ["no", "yes"] {
            let port = free_port();
            let server = Server::build(flavour)
                .config("tls-port", &port.to_string())
                .config("tls-ca-cert-file", &ca)
                .config("tls-cert-file", &cert)
                .config("tls-key-file", &key)
                .config("tls-cluster", is_cluster)
                .config("cluster-enabled", is_cluster)
                .config("cluster-port", &free_port().to_string())
                .start();
            if is_cluster == "yes" {
                server.take_all_slots();
            }
            add_users(&server);
            let url = format!("rediss://127.0.0.1:{port}");
            redis_lock_at(&url, "list --cacert").arg(&ca).exits(69);
            use_every_subcommand(&server, |arguments| {
                let mut command = redis_lock_at(&url, "");
                command.env("REDIS_LOCK_CACERT", &ca).args(["--cert", &cert, "--key", &key]);
                command.args(arguments.split(' '));
                command
            });
        }
    }

    fn run_and_list_use_the_database_in_the_url(flavour) needs(databases) {
        let server = Server::start(flavour);
        add_users(&server);
        let url = |user| format!("redis://{user}:secret@{}/3", address(&server));
        let _holder = Wrapper::holding(&mut redis_lock_at(&url("job"), "run job:1 --"));
        assert!(redis_lock_at(&url("viewer"), "list").succeeds().contains("job:1"));
        assert_eq!(server.dbsize(), 0);
    }

    fn missing_or_misplaced_quorum_flag_fails_with_advice(flavour) needs(own_config) {
        let quorum = Quorum::start(flavour, 1);
        let node = &quorum[0];
        let token = node.call("LOCK.QACQUIRE a alice 600000").items()[0].as_int();
        redis_lock(node, &format!("release a --token {token}")).fails(64, "--quorum");
        assert_eq!(node.call("EXISTS a"), 1);
        let token = node.call("LOCK.ACQUIRE b alice 600000").as_int();
        redis_lock(node, &format!("release b --local --token {token}")).succeeds();
        redis_lock(node, "run --quorum --ttl 1h c -- true").fails(77, "lock.quorum-max-ttl");

        node.call("CONFIG SET lock.quorum-max-ttl 10000");
        redis_lock(node, "run --quorum c -- true").succeeds();

        let plain = Server::build(flavour).without_coordinator().start();
        for arguments in ["run --quorum a -- true", "show --quorum a", "release --quorum a --token 1"] {
            redis_lock(&plain, arguments).fails(77, "libredis_quorum.so");
        }
        let both = urls([node.port(), plain.port()]);
        redis_lock_at(&both, "doctor").fails(64, "one at a time");
        redis_lock_at(&both, "run c true").fails(64, "add --quorum");
    }

    fn url_with_a_user_but_no_password_authenticates_as_that_user(flavour) {
        let server = Server::start(flavour);
        let url = format!("redis://nobody@{}", address(&server));
        redis_lock_at(&url, "run job -- true").fails(77, "authentication");
        server.call("ACL SETUSER nobody on nopass ~* +@all");
        redis_lock_at(&url, "run job -- true").succeeds();
    }

    fn run_show_and_release_work_while_a_quorum_has_its_majority(flavour) needs(own_config) {
        let mut quorum = Quorum::start_all((0..3).map(|_| Server::build(flavour)));
        quorum.iter().for_each(add_users);
        let list = urls(quorum.iter().rev().map(Server::port));
        let connect = |arguments: &str| {
            let mut command = redis_lock_at(&list, arguments);
            let role = match arguments.split(' ').next() {
                Some("run") => "job",
                Some("show") => "viewer",
                _ => "operator",
            };
            command.envs(login(role));
            command
        };
        quorum.kill_last();
        let mut holder = Wrapper::holding(&mut connect("run --quorum --ttl 10m job:1 --"));
        connect("run --quorum -w 1 job:1 -- true").exits(75);
        let token = &connect("show --quorum job:1 --json").json(0)["majority"]["token"];
        connect("release --quorum job:1 --token 1").exits(1);
        connect(&format!("release --quorum job:1 --token {token}")).succeeds();
        connect("run --quorum --at-least 10m job:1 -- true").succeeds();
        assert_eq!(holder.finish(), Some(76));
        assert!(has_line(&connect("show --quorum job:1").succeeds(), &["state", "held"]));
        quorum.kill_last();
        connect("run --quorum -n job:2 -- true").exits(69);
    }
}
