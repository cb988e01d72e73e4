//! Tests what `redis-lock remove` says about the journal. `tests/runbooks` follows the whole removal.

use crate::support::Expect;
use std::fs;
use std::path::Path;
use testkit::{Server, cli, on_servers};

fn remove(dir: &Path) -> String {
    let mut command = cli::command("redis-lock");
    command.args(["remove", "--yes", "server.conf"]);
    command.current_dir(dir).succeeds()
}

on_servers! {
    [redis_7_0]

    fn remove_names_only_its_own_servers_journal_and_leaves_it(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().config("lock.journal", "yes").start();
        server.call("LOCK.ACQUIRE k alice 600000");
        let name = format!("redis-lock-{}.journal", server.port());
        let journal = server.dir().join(&name);
        fs::write(server.dir().join("redis-lock-1.journal"), "").unwrap();
        let stopped = server.kill();

        let plan = remove(stopped.dir());
        assert!(plan.contains("The journal of held locks stays") && plan.contains(&name), "{plan}");
        assert!(!plan.contains("redis-lock-1.journal"), "{plan}");

        fs::remove_file(journal).unwrap();
        let plan = remove(stopped.dir());
        assert!(!plan.contains("The journal"), "{plan}");
    }
}

#[test]
fn remove_names_the_journal_of_a_server_with_only_a_socket() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("port 0\nunixsocket {0}/s\ndir {0}\n", dir.path().display());
    fs::write(dir.path().join("server.conf"), config).unwrap();
    fs::write(dir.path().join("redis-lock-socket-1a2b.journal"), "").unwrap();
    let plan = remove(dir.path());
    assert!(plan.contains("redis-lock-socket-1a2b.journal"), "{plan}");
}
