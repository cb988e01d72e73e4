//! A primary and its replicas, monitored by three Sentinels. Replicas and Sentinels connect through proxies. Test
//! clients connect directly, so partitions do not affect them.

use std::array;
use std::fs;
use std::thread;
use std::time::Duration;

use testkit::{Flavour, Proxy, Reply, Sentinels, Server, Stopped, ToWords, wait_at_most, wait_for};

/// The timeout of [`eventually`]. It allows for an election, a full resync or a lease expiry with default server
/// timing.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Kills a server and deletes its journal, as the loss of its disk would.
pub(super) fn kill_and_lose_journal(server: Server) -> Stopped {
    let name = format!("redis-lock-{}.journal", server.port());
    let stopped = server.kill();
    fs::remove_file(stopped.dir().join(name)).unwrap();
    stopped
}

/// A server and the proxy in front of it.
pub(super) struct Member {
    pub(super) network: Proxy,
    pub(super) server: Server,
}

pub(super) struct Site<const REPLICAS: usize = 2> {
    pub(super) sentinels: Sentinels,
    pub(super) primary: Member,
    /// The Sentinels always promote the first replica.
    pub(super) replicas: [Member; REPLICAS],
}

impl<const REPLICAS: usize> Site<REPLICAS> {
    /// Starts the servers with `settings`, and then the Sentinels.
    pub(super) fn start(flavour: Flavour, settings: &[(&str, String)]) -> Self {
        let primary = Member::start(flavour, settings, &[]);
        let primary = Member {
            server: primary.server.into_new_node(),
            ..primary
        };
        let address = format!("127.0.0.1 {}", primary.port());
        let replicas = thread::scope(|scope| {
            let address = &*address;
            let starting: [_; REPLICAS] = array::from_fn(|index| {
                scope.spawn(move || {
                    // Tests expect Sentinel to promote the first replica. Give the others priority 0, so that they are
                    // never chosen, even if the first is slow to reply.
                    let priority = u8::from(index == 0).to_string();
                    let own = [("replicaof", address), ("replica-priority", &priority)];
                    Member::start(flavour, settings, &own)
                })
            });
            starting.map(|replica| replica.join().expect("a replica"))
        });
        let ports = replicas.each_ref().map(Member::port);
        Self {
            sentinels: Sentinels::watch(flavour, primary.port(), &ports),
            primary,
            replicas,
        }
    }
}

impl Member {
    fn start(flavour: Flavour, settings: &[(&str, String)], own: &[(&str, &str)]) -> Self {
        let network = Proxy::start();
        let port = network.port().to_string();
        let mut server = Server::build(flavour)
            .without_follower()
            .config("replica-announce-port", &port);
        for (name, value) in settings {
            server = server.config(name, value);
        }
        for (name, value) in own {
            server = server.config(name, value);
        }
        let server = server.start();
        network.lead_to(server.port());
        Self { network, server }
    }

    /// The proxy port that Sentinels and replicas connect to.
    pub(super) fn port(&self) -> u16 {
        self.network.port()
    }
}

/// Sends a request, retrying on `NOREPLICAS`. Uses a new connection, since Sentinel disconnects all clients when it
/// changes a server's role.
pub(super) fn ask(server: &Server, request: &str) -> Reply {
    wait_for("an answer", || {
        let reply = server.raw().call(request);
        (reply.error_code() != Some("NOREPLICAS")).then_some(reply)
    })
}

/// Reads a field of `INFO replication persistence lock` on a new connection. Returns an empty string if the field is
/// missing.
pub(super) fn field(server: &Server, name: &str) -> String {
    let info = wait_for("an answer", || {
        let mut connection = server.raw();
        let request = "INFO replication persistence lock".to_words();
        connection.try_send(&request).ok()?;
        connection.try_read().ok()
    });
    let mut lines = info.as_text().lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().to_owned()
}

/// Waits for a slow condition, polling every 50 ms.
pub(super) fn eventually(what: &str, mut done: impl FnMut() -> bool) {
    let look = || {
        let is_done = done();
        if !is_done {
            thread::park_timeout(Duration::from_millis(50));
        }
        is_done.then_some(())
    };
    wait_at_most(TIMEOUT, look)
        .unwrap_or_else(|| panic!("timed out after {TIMEOUT:?} waiting for {what}"));
}
