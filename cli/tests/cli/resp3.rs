//! Tests URLs with `?protocol=3`. The CLI then logs in with `HELLO`, and gets Pub/Sub replies as pushes.

use crate::support::{Expect, Wrapper, has_line};
use std::io::{self, BufRead, BufReader};
use std::process::Command;
use testkit::{
    Flavour, Proxy, Quorum, Sentinels, Server, ServerBuilder, cli, on_servers, wait_until,
};

const PASSWORD: &str = "swordfish";

/// Builds a `redis-lock` command for these ports. It runs under `timeout`, so that a hang fails the test.
fn with_resp3(ports: &[u16], arguments: &str) -> Command {
    let url = |port| format!("redis://127.0.0.1:{port}?protocol=3");
    let urls: Vec<String> = ports.iter().map(url).collect();
    let mut command = cli::command("timeout");
    command
        .args(["90", "redis-lock"])
        .args(arguments.split_whitespace())
        .env("REDIS_URL", urls.join(","));
    command
}

fn without_hello(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour)
        .without_follower()
        .config("rename-command HELLO", "")
}

#[track_caller]
fn assert_names_hello_without_password(text: &str) {
    assert!(text.contains("unknown command 'HELLO'"), "{text}");
    assert!(!text.contains(PASSWORD), "{text}");
}

on_servers! {
    [redis_8_8, valkey_9_1]

    fn no_subcommand_repeats_the_password_if_a_server_lacks_hello(flavour) needs(own_config) {
        let server = without_hello(flavour).start();
        for arguments in [
            "run job -- true",
            "run --quorum job -- true",
            "list",
            "show job",
            "release job --token 1",
            "top --once",
            "doctor",
            "doctor --json",
            "ready",
            "failover",
        ] {
            let (output, error) = with_resp3(&[server.port()], arguments).env("REDIS_LOCK_AUTH", PASSWORD).exits(77);
            assert_names_hello_without_password(&(output + &error));
        }
    }

    fn run_does_not_repeat_the_password_if_one_coordinator_lacks_hello(flavour) needs(own_config) {
        let quorum = Quorum::start_all([without_hello(flavour), Server::build(flavour), Server::build(flavour)]);
        for node in quorum.iter() {
            assert_eq!(node.call(format!("ACL SETUSER jobs on >{PASSWORD} ~* &* +@all")), "OK");
        }
        let ports: Vec<u16> = quorum.iter().map(Server::port).collect();
        let mut job = with_resp3(&ports, "run --quorum -w 5 job -- true");
        job.envs([("REDIS_LOCK_USER", "jobs"), ("REDIS_LOCK_AUTH", PASSWORD)]);
        let output = job.output().unwrap();
        assert_names_hello_without_password(&String::from_utf8(output.stderr).unwrap());
    }

    fn a_release_does_not_repeat_the_password_if_the_server_returns_without_hello(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        let port = server.port();
        let (errors, stderr) = io::pipe().unwrap();
        let mut job = Wrapper::holding(with_resp3(&[port], "run --ttl 10m job --").env("REDIS_LOCK_AUTH", PASSWORD).stderr(stderr));
        server.kill();
        let _server = without_hello(flavour).start_on([port]);
        assert_eq!(job.finish(), Some(0));
        let error = io::read_to_string(errors).unwrap();
        assert!(has_line(&error, &["could not be released"]), "{error}");
        assert_names_hello_without_password(&error);
    }

    fn a_warning_does_not_repeat_the_password_if_a_subscriber_reaches_a_server_without_hello(flavour) needs(own_config) {
        let (server, other) = (Server::start(flavour), without_hello(flavour).start());
        server.call("LOCK.ACQUIRE job alice 600000");
        let proxy = Proxy::start();
        proxy.lead_to(server.port());
        let (errors, stderr) = io::pipe().unwrap();
        let mut job = Wrapper::start(with_resp3(&[proxy.port()], "run job --").env("REDIS_LOCK_AUTH", PASSWORD).stderr(stderr), "true");
        wait_until("the subscription", || !server.call("PUBSUB CHANNELS").items().is_empty());

        // Only new connections reach the other server.
        proxy.lead_to(other.port());
        server.call("CLIENT KILL TYPE pubsub");
        let warning = BufReader::new(errors).lines().next().unwrap().unwrap();
        server.call("LOCK.RELEASE job alice");
        assert_eq!(job.status(), Some(0));
        assert!(warning.contains("cannot subscribe"), "{warning}");
        assert_names_hello_without_password(&warning);
    }

    fn a_key_with_the_words_of_a_missing_hello_does_not_cut_its_messages(flavour) {
        let server = Server::build(flavour).without_follower().start();
        let key = "unknown command 'HELLO', with args beginning with: '3' 'AUTH' 'a' 'b'";
        let run = |options| {
            let mut command = with_resp3(&[server.port()], options);
            command.env("REDIS_LOCK_AUTH", PASSWORD).args([key, "--"]);
            command
        };
        let (errors, stderr) = io::pipe().unwrap();
        let mut job = Wrapper::holding(run("run --ttl 10m").stderr(stderr));
        run("run -n --verbose").arg("true").fails(75, &format!("{key}: the lock is busy"));

        server.call(("DEL", key));
        assert_eq!(job.finish(), Some(76));
        let error = io::read_to_string(errors).unwrap();
        assert!(error.contains(&format!("lock {key:?} was lost: ")), "{error}");
        assert!(error.contains(&format!("{key}: the lock was lost while the job ran")), "{error}");
    }

    fn doctor_and_failover_find_sentinel_from_the_primarys_url(flavour) needs(replicaof, own_config) {
        let old = Server::build(flavour).without_follower().start();
        let new = Server::build(flavour).without_follower().replica_of(&old).start();
        let sentinels = Sentinels::watch(flavour, old.port(), &[new.port()]);
        sentinels.set("failover-timeout", 60_000);
        let token = old.call("LOCK.ACQUIRE job alice 600000").as_int();

        // The doctor exits with 1, because these servers are not configured to keep locks safe in a crash.
        let (report, _) = with_resp3(&[old.port()], "doctor").exits(1);
        for port in sentinels.ports() {
            assert!(has_line(&report, &[&format!("127.0.0.1:{port}:"), "Nothing is wrong"]), "{report}");
        }

        with_resp3(&[old.port()], "failover --timeout 30s").succeeds();
        assert_eq!(sentinels.wait_for_successor(old.port()), new.port());
        // Reconnect, because Sentinel closes client connections in a failover.
        assert_eq!(new.raw().call("LOCK.INFO job").field("token").as_int(), token);
    }
}
