//! A primary and its replicas under three sentinels. All reach one another through proxies, and clients are
//! beside the server that they ask.

use std::array;
use std::thread;

use testkit::{Flavour, Proxy, Reply, Sentinels, Server, wait_for};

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
