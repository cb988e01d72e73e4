//! Tests that the CLI finds the Sentinels from their hello messages, and logs in nowhere because of a forged one.

use crate::support::{Expect, add_documented_user, has_line, login, redis_lock, redis_lock_at};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fs, thread};
use tempfile::TempDir;
use testkit::access::documented_rules;
use testkit::{
    Flavour, Proxy, Raw, Sentinels, Server, cli, free_port, on_servers, wait_for, wait_until,
};

const CHANNEL: &str = "__sentinel__:hello";
const UNSURE: &str = "is surely a Sentinel's. Let only the Sentinels' user publish there";
const FOUND: &str = "until Sentinel has promoted";
const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);

/// An application that announces a false Sentinel. The test's own mock listens at that address.
struct Forger {
    connection: Raw,
    mock: Proxy,
}

impl Forger {
    fn on(server: &Server) -> Self {
        let rules = "ACL SETUSER app on >secret &* +publish +client|setname";
        assert_eq!(server.call(rules), "OK");
        let mut connection = server.raw();
        assert_eq!(connection.call("AUTH app secret"), "OK");
        let mock = Proxy::start();
        Self { connection, mock }
    }

    fn publish(&mut self, id: &str) {
        let message = hello(self.mock.port(), id);
        self.connection.call(("PUBLISH", CHANNEL, message));
    }

    /// Runs `doctor`, and keeps calling `meanwhile`. Returns the report, and fails if the mock was contacted.
    #[track_caller]
    fn watch_doctor(
        &mut self,
        mut doctor: Command,
        mut meanwhile: impl FnMut(&mut Self),
    ) -> String {
        let output = thread::scope(|scope| {
            let running = scope.spawn(|| doctor.output().unwrap());
            while !running.is_finished() {
                meanwhile(self);
                thread::sleep(PUBLISH_INTERVAL);
            }
            running.join().unwrap()
        });
        assert_eq!(self.mock.accepted(), 0, "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// A hello for another primary, which real Sentinels ignore.
fn hello(port: u16, id: &str) -> String {
    format!("127.0.0.1,{port},{id},0,other,127.0.0.1,{port},0")
}

fn doctor(server: &Server) -> Command {
    redis_lock(server, "doctor --best-effort")
}

/// Makes `server` look as if Sentinels monitored it.
fn subscriber(server: &Server) -> Raw {
    let mut connection = server.raw();
    connection.call(("SUBSCRIBE", CHANNEL));
    connection
}

/// Gives `connection` the name that the Sentinel with this id would give it.
fn name_as_sentinel(connection: &mut Raw, id: &str) {
    let name = format!("sentinel-{id}-cmd");
    assert_eq!(connection.call(("CLIENT", "SETNAME", name)), "OK");
}

fn shard(flavour: Flavour) -> (Server, Server, Sentinels) {
    let build = || Server::build(flavour).without_follower();
    let primary = build().start();
    let replica = build().replica_of(&primary).start();
    let sentinels = Sentinels::watch(flavour, primary.port(), &[replica.port()]);
    (primary, replica, sentinels)
}

/// A Sentinel with the default periods that knows its primary by a host name, and announces the port of a proxy.
struct SentinelBehindNat {
    process: Child,
    port: u16,
    _nat: Proxy,
    _dir: TempDir,
}

impl SentinelBehindNat {
    fn start(flavour: Flavour, primary: u16) -> Self {
        let (dir, port, nat) = (tempfile::tempdir().unwrap(), free_port(), Proxy::start());
        nat.lead_to(port);
        let lines = format!(
            "bind 127.0.0.1\nport {port}\nsentinel resolve-hostnames yes\nsentinel announce-hostnames yes\n\
             sentinel announce-ip localhost\nsentinel announce-port {}\nsentinel monitor locks localhost {primary} 1\n\
             sentinel auth-user locks Sentinel\nsentinel auth-pass locks secret\n",
            nat.port()
        );
        fs::write(dir.path().join("sentinel.conf"), lines).unwrap();
        let mut command = Command::new(flavour.binary());
        command.args(["sentinel.conf", "--sentinel"]);
        let process = command.current_dir(&dir).stdout(Stdio::null()).spawn();
        Self {
            process: process.unwrap(),
            port,
            _nat: nat,
            _dir: dir,
        }
    }
}

impl Drop for SentinelBehindNat {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

on_servers! {
    [redis_7_0, valkey_9_1]

    fn doctor_finds_the_real_sentinels_among_forged_hellos(flavour) needs(replicaof, own_config) {
        let (primary, replica, sentinels) = shard(flavour);
        let id_of = |port| Raw::connect(port).unwrap().call("SENTINEL MYID").as_text().to_owned();
        let ids: Vec<String> = sentinels.ports().into_iter().map(id_of).collect();
        let mut forger = Forger::on(&primary);
        // The Sentinels' user still counts as privileged, as it must where SLAVEOF is renamed.
        assert_eq!(primary.call("ACL SETUSER default -slaveof"), "OK");

        // This user cannot list the others, and so cannot know who may publish.
        for server in [&primary, &replica] {
            add_documented_user(server, "operator");
            assert_eq!(server.call("ACL SETUSER operator -acl|users"), "OK");
        }
        let mut as_operator = doctor(&primary);
        as_operator.envs(login("operator"));
        let text = forger.watch_doctor(as_operator, |forger| {
            for id in ["aaaaaaaa", &ids[0], &ids[1]] {
                forger.publish(id);
            }
        });
        assert!(text.contains(FOUND), "{text}");
        assert_eq!(primary.call("ACL LOG").items().len(), 0);

        let forge_all = |forger: &mut Forger| ids.iter().for_each(|id| forger.publish(id));
        let text = forger.watch_doctor(doctor(&primary), forge_all);
        assert!(text.contains(UNSURE), "{text}");
        assert_eq!(primary.call("ACL SETUSER app resetchannels"), "OK");
        let text = forger.watch_doctor(doctor(&primary), forge_all);
        assert!(text.contains(FOUND), "{text}");
    }

    fn sentinels_need_to_name_their_connections_only_if_an_application_may_publish(flavour) needs(replicaof, own_config) {
        let (primary, _replica, _sentinels) = shard(flavour);
        let reconnect_with = |rule: &str| {
            assert_eq!(primary.call(("ACL", "SETUSER", "default", rule)), "OK");
            primary.call("CLIENT KILL TYPE normal");
        };
        let report = || String::from_utf8(doctor(&primary).output().unwrap().stdout).unwrap();
        reconnect_with("-client|setname");
        let text = report();
        assert!(text.contains(FOUND), "{text}");

        assert_eq!(primary.call("ACL SETUSER app on >secret &* +publish"), "OK");
        let text = report();
        assert!(has_line(&text, &[UNSURE, "give it +client|setname"]), "{text}");
        reconnect_with("+client|setname");
        wait_until("the Sentinels to be found", || report().contains(FOUND));
    }
}

on_servers! {
    [redis_8_8]

    fn only_the_lasting_and_active_connection_of_a_privileged_user_vouches_for_a_hello(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        let _subscriber = subscriber(&server);
        let mut forger = Forger::on(&server);
        name_as_sentinel(&mut forger.connection, "aaaaaaaa");
        let (mut frozen, mut recent) = (server.raw(), server.raw());
        name_as_sentinel(&mut frozen, "bbbbbbbb");
        let id = frozen.id();
        wait_until("an idle connection", || !server.call(("CLIENT", "LIST", "ID", id)).as_text().contains(" idle=0 "));

        let text = forger.watch_doctor(doctor(&server), |forger| {
            recent = server.raw();
            name_as_sentinel(&mut recent, "cccccccc");
            for id in ["aaaaaaaa", "bbbbbbbb", "cccccccc"] {
                forger.publish(id);
            }
        });
        assert!(text.contains(UNSURE), "{text}");
    }

    fn a_stall_does_not_keep_a_sentinels_hello_from_contradicting_a_forged_one(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        let _subscriber = subscriber(&server);
        let mut forger = Forger::on(&server);
        let mut sentinel = server.raw();
        name_as_sentinel(&mut sentinel, "aaaaaaaa");
        let mut rounds = 0;
        let text = forger.watch_doctor(doctor(&server), |forger| {
            if server.call(("PUBSUB", "NUMSUB", CHANNEL)).items()[1].as_int() < 2 {
                return;
            }
            rounds += 1;
            forger.publish("aaaaaaaa");
            match rounds {
                1 => drop(sentinel.pipeline(["DEBUG SLEEP 3", "PING"])),
                2..5 => {}
                _ => drop(sentinel.call(("PUBLISH", CHANNEL, hello(server.port(), "aaaaaaaa")))),
            }
        });
        assert!(text.contains(UNSURE), "{text}");
    }

    fn a_hello_that_a_replica_passes_on_is_checked_whatever_its_own_users(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().start();
        let replica = Server::build(flavour).without_follower().replica_of(&primary).start();
        let _subscriber = subscriber(&replica);
        let text = Forger::on(&primary).watch_doctor(doctor(&primary), |forger| forger.publish("aaaaaaaa"));
        assert!(text.contains(UNSURE), "{text}");
    }

    fn a_user_that_cannot_check_a_hello_believes_it_only_if_nobody_can_forge_one(flavour) needs(replicaof, own_config) {
        let (primary, replica, _sentinels) = shard(flavour);
        let mut forger = Forger::on(&primary);
        let doctor_without = |rules: &str| {
            for server in [&primary, &replica] {
                add_documented_user(server, "operator");
                assert_eq!(server.call(format!("ACL SETUSER operator {rules}")), "OK");
            }
            let mut doctor = doctor(&primary);
            doctor.envs(login("operator"));
            doctor
        };
        for rules in ["-acl|dryrun", "-client|list", "-client|list -acl|dryrun"] {
            let text = forger.watch_doctor(doctor_without(rules), |forger| forger.publish("aaaaaaaa"));
            assert!(has_line(&text, &["from forged ones", "+client|list and +acl|dryrun"]), "{rules}: {text}");
        }

        assert_eq!(primary.call("ACL SETUSER app resetchannels"), "OK");
        let text = forger.watch_doctor(doctor_without("-client|list"), |forger| forger.publish("aaaaaaaa"));
        assert!(text.contains(FOUND), "{text}");
    }

    fn without_the_acl_command_only_the_own_users_hellos_are_believed(flavour) needs(replicaof, own_config) {
        let build = || Server::build(flavour).without_follower().config("rename-command ACL", "").config("user app", "on >secret ~* &* +@all -slaveof -replicaof -config|rewrite");
        let primary = build().start();
        let replica = build().replica_of(&primary).start();
        let _sentinels = Sentinels::watch(flavour, primary.port(), &[replica.port()]);
        let mut forger = Forger { connection: primary.raw(), mock: Proxy::start() };
        assert_eq!(forger.connection.call("AUTH app secret"), "OK");
        assert_eq!(forger.connection.call("CLIENT SETNAME sentinel-00000000-cmd"), "OK");
        let text = forger.watch_doctor(doctor(&primary), |forger| forger.publish("00000000"));
        assert!(text.contains(FOUND), "{text}");

        let mut narrow = doctor(&primary);
        narrow.envs(login("app"));
        let text = forger.watch_doctor(narrow, |forger| forger.publish("00000000"));
        assert!(text.contains("from forged ones"), "{text}");
    }

    fn the_stop_hook_hands_over_without_the_acl_command(flavour) needs(replicaof, own_config) {
        let build = || Server::build(flavour).without_follower().config("rename-command ACL", "");
        let old = build().start();
        let replica = build().replica_of(&old).start();
        let _sentinels = Sentinels::watch(flavour, old.port(), &[replica.port()]);
        let token = old.call("LOCK.ACQUIRE k alice 600000").as_int();

        redis_lock(&old, &format!("failover --before-stop --url {}", cli::url(&old))).succeeds();
        assert_eq!(replica.raw().call("ROLE").items()[0], "master");
        assert_eq!(replica.raw().call(("LOCK.RENEW", "k", "alice", 600_000, "TOKEN", token)), 1);
    }

    fn the_stop_hook_finds_a_sentinel_behind_nat_and_host_names(flavour) needs(replicaof, own_config) {
        let build = || {
            Server::build(flavour)
                .without_follower()
                .config("bind", "127.0.0.1 -::1")
                .config("replica-announce-ip", "localhost")
                .config("min-replicas-to-write", "1")
                .config("user app", "on >secret ~* &* +@all -@dangerous")
                .config("user Sentinel", &format!("on >secret {}", documented_rules("Sentinel", "server")))
                .config("user maintainer", &format!("on >secret {} -acl|users", documented_rules("maintainer", "server")))
        };
        let old = build().start();
        let replicas = [(); 2].map(|()| build().replica_of(&old).start());
        wait_until("good replicas", || old.info_number("replication", "min_slaves_good_slaves") == 2);
        let sentinel = SentinelBehindNat::start(flavour, old.port());
        let mut connection = wait_for("the Sentinel", || Raw::connect(sentinel.port).ok());
        wait_until("the Sentinel to know the replicas", || {
            let known = connection.call("SENTINEL REPLICAS locks");
            known.items().iter().filter(|replica| *replica.field("master-link-status") == "ok").count() == 2
        });

        let url = format!("{}?protocol=3", cli::url(&old));
        redis_lock_at(&url, &format!("failover --before-stop --url {url}")).envs(login("maintainer")).succeeds();
        assert!(replicas.iter().any(|replica| replica.raw().call("ROLE").items()[0] == "master"));
    }
}
