//! A primary and its replicas under three sentinels. All reach one another through proxies, and clients are
//! beside the server that they ask.

use std::array;
use std::thread;
use std::time::Duration;

use testkit::{Flavour, Proxy, Reply, Sentinels, Server, ToWords, wait_at_most, wait_for};

/// How long an election, a full resync or a lease may take, with the servers' own timing.
const PATIENCE: Duration = Duration::from_secs(60);

/// A server, and the network between it and the others.
pub(super) struct Member {
    pub(super) network: Proxy,
    pub(super) server: Server,
}

pub(super) struct Site<const REPLICAS: usize = 2> {
    pub(super) sentinels: Sentinels,
    pub(super) primary: Member,
    /// Sentinels promote the first.
    pub(super) replicas: [Member; REPLICAS],
}

impl<const REPLICAS: usize> Site<REPLICAS> {
    /// Starts all of them with these settings.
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
                    // Priority 0 rules the others out, also when the first is slow to reply.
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

    /// Where sentinels and replicas reach it.
    pub(super) fn port(&self) -> u16 {
        self.network.port()
    }
}

/// What a server answers to a request once it has a replica that it needs, over a connection of its own:
/// sentinels end those of all clients when they make a server something else.
pub(super) fn ask(server: &Server, request: &str) -> Reply {
    wait_for("an answer", || {
        let reply = server.raw().call(request);
        (reply.error_code() != Some("NOREPLICAS")).then_some(reply)
    })
}

/// A field of `INFO`, or nothing, over a connection of its own.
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

/// Waits for something slow, and so looks seldom.
pub(super) fn eventually(what: &str, mut done: impl FnMut() -> bool) {
    let look = || {
        let is_done = done();
        if !is_done {
            thread::park_timeout(Duration::from_millis(50));
        }
        is_done.then_some(())
    };
    wait_at_most(PATIENCE, look)
        .unwrap_or_else(|| panic!("waited {PATIENCE:?} in vain for {what}"));
}
