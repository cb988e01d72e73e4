//! A cluster node that lists two nodes as each other's replica, as after a failover (valkey#1015).
//! `CLUSTER SHARDS` then never returns on Redis 7.2 to 8.10. Since Redis 8.8, neither do `SCAN` and `DBSIZE`.

use crate::support::{
    Expect, Terminal, add_documented_user, login, redis_lock, redis_lock_at, urls,
};
use std::fs;
use testkit::{Flavour, Server, ServerBuilder, cli, free_port, on_every_server, wait_until};

fn node(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour)
        .without_follower()
        .config("cluster-enabled", "yes")
        .config("cluster-port", &free_port().to_string())
        .config("cluster-node-timeout", "600000")
        .config("cluster-announce-ip", "127.0.0.1")
}

fn id_of(node: &Server) -> String {
    node.call("CLUSTER MYID").as_text().to_owned()
}

/// A primary with all slots and a lock.
fn primary(flavour: Flavour) -> Server {
    let primary = node(flavour).start();
    primary.take_all_slots();
    assert!(primary.call("LOCK.ACQUIRE job:held alice 600000").as_int() > 0);
    primary
}

fn bus_port(node: &Server) -> String {
    let setting = node.call("CONFIG GET cluster-port");
    setting.items()[1].as_text().to_owned()
}

fn replica_of(primary: &Server) -> Server {
    let replica = node(primary.flavour()).start();
    let meet = format!(
        "CLUSTER MEET 127.0.0.1 {} {}",
        replica.port(),
        bus_port(&replica)
    );
    assert_eq!(primary.call(meet), "OK");
    let id = id_of(primary);
    wait_until("the handshake", || {
        replica.call(("CLUSTER", "REPLICATE", id.as_str())) == "OK"
    });
    wait_until("the primary lists its replica", || {
        !primary
            .call(("CLUSTER", "REPLICAS", id.as_str()))
            .items()
            .is_empty()
    });
    wait_until("the replica knows the slots", || {
        !replica.call("CLUSTER SLOTS").items().is_empty()
    });
    replica
}

/// Kills `replica`, and starts it with the table that a demoted primary has after a stale `PONG` from its successor.
/// In that table, `primary` has the bus port `bus`.
fn restart_with_cycle(replica: Server, primary: &Server, bus: &str) -> Server {
    let (id, port) = (id_of(&replica), replica.port());
    assert_eq!(replica.call("CLUSTER SAVECONFIG"), "OK");
    let stopped = replica.kill();
    let file = stopped.dir().join("nodes.conf");
    let table = fs::read_to_string(&file).unwrap();
    assert_eq!(table.matches(" master - ").count(), 1, "{table}");
    let table = table.replace(" master - ", &format!(" slave {id} "));
    let table = table.replace(&format!("@{}", bus_port(primary)), &format!("@{bus}"));
    fs::write(file, table).unwrap();
    node(primary.flavour()).dir_of(stopped).start_on([port])
}

/// Neither node knows the other's bus port, so no message corrects the replica's table.
fn replica_with_cycle(primary: &Server) -> Server {
    restart_with_cycle(replica_of(primary), primary, &free_port().to_string())
}

/// Restarts `primary` as the replica of its own `replica`. Neither node then knows the other's bus port, so `replica`
/// goes on naming it as the primary.
fn demote_unnoticed(primary: Server, replica: &Server) -> Server {
    let (flavour, port) = (primary.flavour(), primary.port());
    assert_eq!(primary.call("CLUSTER SAVECONFIG"), "OK");
    let stopped = primary.kill();
    let file = stopped.dir().join("nodes.conf");
    let table = fs::read_to_string(&file).unwrap();
    let table = table.replace(
        "myself,master -",
        &format!("myself,slave {}", id_of(replica)),
    );
    let table = table.replace(
        &format!("@{}", bus_port(replica)),
        &format!("@{}", free_port()),
    );
    fs::write(file, table).unwrap();
    node(flavour).dir_of(stopped).start_on([port])
}

fn times_asked_for_shards(server: &Server) -> Option<String> {
    let calls = server.info("commandstats");
    calls.get("cmdstat_cluster|shards").cloned()
}

on_every_server! {
    fn list_and_top_report_a_demoted_primary_instead_of_scanning_it(flavour) needs(own_config, endless_shards, saved_cycle) {
        let primary = primary(flavour);
        let entry = replica_of(&primary);
        let demoted = demote_unnoticed(primary, &entry);
        add_documented_user(&entry, "viewer");
        add_documented_user(&demoted, "viewer");
        assert_eq!(demoted.call("ACL SETUSER viewer -cluster|nodes"), "OK");
        let problem = format!("{} is a replica now", demoted.port());

        redis_lock(&entry, "list").envs(login("viewer")).fails(1, &problem);
        let text = redis_lock(&entry, "top --once").envs(login("viewer")).succeeds();
        assert!(text.contains("held ?") && text.contains(&problem), "{text}");
        let calls = demoted.info("commandstats");
        assert!(!calls.contains_key("cmdstat_scan") && !calls.contains_key("cmdstat_dbsize"), "{calls:?}");
        assert!(demoted.call("ACL LOG").items().is_empty());
    }

    fn list_fails_only_if_slots_are_unserved_and_a_shard_has_only_replicas(flavour) needs(own_config, endless_shards) {
        let entry = node(flavour).start();
        assert_eq!(entry.call("CLUSTER ADDSLOTSRANGE 1 16383"), "OK");
        redis_lock(&entry, "list").succeeds();

        assert_eq!(entry.call("CLUSTER SAVECONFIG"), "OK");
        let stopped = entry.kill();
        let file = stopped.dir().join("nodes.conf");
        let address = format!("127.0.0.1:{}", free_port());
        let replica = format!("{0} {address}@{1},,shard-id={0} slave - 0 0 0 connected\n", "a".repeat(40), free_port());
        fs::write(&file, replica + &fs::read_to_string(&file).unwrap()).unwrap();
        let entry = stopped.start();
        redis_lock(&entry, "list").fails(1, &format!("the shard of {address} has no known primary"));

        assert_eq!(entry.call("CLUSTER ADDSLOTS 0"), "OK");
        redis_lock(&entry, "list").succeeds();
    }

    /// Without the permission for `CLUSTER SHARDS`, `top` stays on its connection to the old primary.
    fn live_top_stops_scanning_a_node_that_is_demoted_while_connected(flavour) needs(own_config) {
        let old = primary(flavour);
        // With equal epochs at the start, the takeover could pick an epoch that the old primary already has.
        assert_eq!(old.call("CLUSTER BUMPEPOCH"), "BUMPED 1");
        let new = replica_of(&old);
        add_documented_user(&old, "viewer");
        assert_eq!(old.call("ACL SETUSER viewer -cluster|shards"), "OK");
        let [user, password] = login("viewer").map(|(name, value)| format!("{name}={value}"));
        let terminal = Terminal::start(&["env", &user, &password, "redis-lock", "top", "--interval", "100", &cli::url(&old)]);
        terminal.wait_for_line(&["alice"]);
        assert_eq!(new.call("CLUSTER FAILOVER TAKEOVER"), "OK");
        terminal.wait_for_line(&["is a replica now"]);
        assert_eq!(old.call("CONFIG RESETSTAT"), "OK");
        wait_until("two more refreshes", || {
            old.info("errorstats").get("errorstat_NOPERM").is_some_and(|count| count != "count=1")
        });
        let calls = old.info("commandstats");
        assert!(!calls.contains_key("cmdstat_scan") && !calls.contains_key("cmdstat_dbsize"), "{calls:?}");
    }

    fn cluster_shards_is_sent_to_a_peer_if_the_given_node_sees_a_replication_cycle(flavour) needs(own_config, endless_shards, saved_cycle) {
        let primary = primary(flavour);
        let replica = replica_with_cycle(&primary);
        for role in ["viewer", "operator", "maintainer"] {
            add_documented_user(&primary, role);
            add_documented_user(&replica, role);
        }
        for arguments in ["list", "top --once"] {
            let text = redis_lock(&replica, arguments).envs(login("viewer")).succeeds();
            assert!(text.contains("alice"), "{arguments}: {text}");
        }
        for role in ["operator", "maintainer"] {
            let report = redis_lock(&replica, "doctor --json").envs(login(role)).json(1);
            let nodes = report["nodes"].to_string();
            assert!(nodes.contains(&format!("127.0.0.1:{}", primary.port())), "{report}");
        }
        assert_eq!(times_asked_for_shards(&replica), None);
    }

    fn show_skips_the_url_of_a_node_that_sees_a_replication_cycle(flavour) needs(own_config, endless_shards, saved_cycle) {
        let primary = primary(flavour);
        let replica = replica_with_cycle(&primary);
        // Pause the primary, so that the replica replies first.
        primary.call("CLIENT PAUSE 300");
        let text = redis_lock_at(&urls([replica.port(), primary.port()]), "show job:held").succeeds();
        assert!(text.contains("alice"), "{text}");
        assert_eq!(times_asked_for_shards(&replica), None);
    }

    fn list_sends_cluster_nodes_only_to_redis_7_2_and_later(flavour) needs(own_config) {
        let primary = primary(flavour);
        let info = primary.info("server");
        let can_freeze = !info.contains_key("valkey_version") && !info["redis_version"].starts_with("7.0.");
        assert_eq!(primary.call("CONFIG RESETSTAT"), "OK");
        redis_lock(&primary, "list").succeeds();
        assert_eq!(primary.info("commandstats").contains_key("cmdstat_cluster|nodes"), can_freeze);
    }

    fn list_and_doctor_exit_69_on_a_node_with_a_cycle_and_no_reachable_peer(flavour) needs(own_config, endless_shards, saved_cycle) {
        let primary = primary(flavour);
        let replica = replica_with_cycle(&primary);
        let fails = || {
            for arguments in ["list", "doctor"] {
                redis_lock(&replica, arguments).fails(69, "as a replica of its own replica");
            }
        };
        let port = primary.port();
        drop(primary);
        fails();
        let stranger = node(flavour).start_on([port]);
        fails();
        assert_eq!([&replica, &stranger].map(times_asked_for_shards), [None, None]);
    }

    fn cluster_shards_is_not_sent_to_a_peer_that_also_has_a_cycle(flavour) needs(own_config, endless_shards, saved_cycle) {
        let primary = primary(flavour);
        let replica = replica_with_cycle(&primary);
        assert_eq!(primary.call("CLUSTER SAVECONFIG"), "OK");
        let stopped = primary.kill();
        let file = stopped.dir().join("nodes.conf");
        let table = fs::read_to_string(&file).unwrap();
        fs::write(file, table.replace("myself,master -", &format!("myself,slave {}", id_of(&replica)))).unwrap();
        let peer = stopped.start();
        redis_lock(&replica, "list").fails(69, "as a replica of its own replica");
        assert!(peer.info("commandstats").contains_key("cmdstat_cluster|nodes"));
        assert_eq!([&replica, &peer].map(times_asked_for_shards), [None, None]);
    }

    fn top_does_not_repeat_cluster_nodes_after_noperm(flavour) needs(own_config, endless_shards) {
        let primary = primary(flavour);
        add_documented_user(&primary, "viewer");
        assert_eq!(primary.call("ACL SETUSER viewer -cluster|nodes"), "OK");
        let [user, password] = login("viewer").map(|(name, value)| format!("{name}={value}"));
        let url = cli::url(&primary);
        let terminal = Terminal::start(&["env", &user, &password, "redis-lock", "top", "--interval", "100", &url]);
        terminal.wait_for_line(&["alice"]);
        primary.call("LOCK.ACQUIRE job:later bob 600000");
        terminal.wait_for_line(&["bob"]);
        let denials = primary.call("ACL LOG");
        assert_eq!(denials.items().len(), 1);
        assert_eq!(denials.items()[0].field("count").as_int(), 1);
    }

    /// Follows "Just after a failover" in docs/operate/cluster.md.
    fn node_that_sees_a_replication_cycle_recovers_after_a_kill_and_restart(flavour) needs(own_config, endless_shards, saved_cycle) {
        let primary = primary(flavour);
        let replica = restart_with_cycle(replica_of(&primary), &primary, &bus_port(&primary));
        wait_until("the table is right", || replica.call("CLUSTER NODES").as_text().contains(" master "));
        wait_until("the link", || replica.is_linked());
        assert_eq!(replica.call("CLUSTER SHARDS").items().len(), 1);
        assert_eq!(replica.call("DBSIZE"), 1);
    }
}
