//! Starts the deployments on which the cost of events, such as restarts, is measured. They use the lease limit and the
//! replication settings that `docs/operate/failures.md` recommends.

use std::mem;

use testkit::{Flavour, Proxy, Sentinels, Server, ServerBuilder};

use crate::failover::shards;
use crate::failover::site::{Site, eventually, field};

pub(super) const MAX_TTL: i64 = 60_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Layout {
    /// A primary with two replicas.
    Plain,
    /// Like `Plain`, but always with append-only files.
    AppendOnly,
    /// Like `Plain`, with `appendfsync always`.
    Durable,
    /// Like `Plain`, but never with append-only files.
    Snapshots,
    /// A primary with one replica.
    Pair,
    Sentinel,
    /// A cluster with one shard of three servers, and two more primaries that are needed for failover elections.
    Cluster,
    /// A cluster with a shard of three servers, a shard of two, and a third primary for failover elections.
    TwoShards,
}

/// The servers' persistence, unless the [`Layout`] overrides it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Persistence {
    /// An append-only file with the default `appendfsync everysec`, as `docs/operate/append-only.md` advises for replicas.
    EverySecond,
    Snapshots,
}

pub(super) struct Deployment {
    pub(super) sentinels: Option<Sentinels>,
    /// The primary, and then its replicas.
    pub(super) servers: Vec<Server>,
    /// The remaining servers, such as the nodes of other shards or a chained replica.
    pub(super) others: Vec<Server>,
    /// The proxies in front of the servers, if the layout has any.
    pub(super) networks: Vec<Proxy>,
    persistence: Persistence,
}

fn settings(persistence: Persistence) -> [(&'static str, String); 8] {
    let append_only = match persistence {
        Persistence::EverySecond => "yes",
        Persistence::Snapshots => "no",
    };
    [
        ("appendonly", append_only.to_owned()),
        ("appendfsync", "everysec".to_owned()),
        ("lock.max-ttl", MAX_TTL.to_string()),
        ("min-replicas-to-write", "1".to_owned()),
        ("min-replicas-max-lag", "2".to_owned()),
        // Restore the server's defaults for these three settings, which `testkit` overrides.
        ("repl-diskless-sync-delay", "5".to_owned()),
        ("save", "3600 1 300 100 60 10000".to_owned()),
        ("shutdown-timeout", "10".to_owned()),
    ]
}

fn build(flavour: Flavour, persistence: Persistence) -> ServerBuilder {
    let builder = Server::build(flavour)
        .without_follower()
        .without_coordinator();
    (settings(persistence).iter()).fold(builder, |builder, (name, value)| {
        builder.config(name, value)
    })
}

impl Deployment {
    pub(super) fn start(flavour: Flavour, layout: Layout, persistence: Persistence) -> Self {
        let persistence = match layout {
            Layout::AppendOnly | Layout::Durable => Persistence::EverySecond,
            Layout::Snapshots => Persistence::Snapshots,
            _ => persistence,
        };
        let build = || build(flavour, persistence);
        let deployment = match layout {
            Layout::Plain | Layout::AppendOnly | Layout::Snapshots => {
                Self::replicated(2, persistence, build)
            }
            Layout::Durable => {
                Self::replicated(2, persistence, || build().config("appendfsync", "always"))
            }
            Layout::Pair => Self::replicated(1, persistence, build),
            Layout::Sentinel => Self::monitored(flavour, persistence),
            Layout::Cluster => Self::sharded([3, 1, 1], persistence, build),
            Layout::TwoShards => Self::sharded([3, 2, 1], persistence, build),
        };
        deployment.wait_for_replicas();
        deployment
    }

    /// A builder for another server with this deployment's flavour and `Persistence`. It lacks the settings that a
    /// layout adds, such as cluster mode.
    pub(super) fn build(&self) -> ServerBuilder {
        build(self.primary().flavour(), self.persistence)
    }

    fn replicated(
        replicas: usize,
        persistence: Persistence,
        build: impl Fn() -> ServerBuilder + Sync,
    ) -> Self {
        let (network, primary) = (Proxy::start(), build().start().into_new_node());
        network.lead_to(primary.port());
        let address = format!("127.0.0.1 {}", network.port());
        let mut servers = vec![primary];
        servers.extend(side_by_side(0..replicas, |_| {
            build().config("replicaof", &address).start()
        }));
        Self {
            sentinels: None,
            servers,
            others: Vec::new(),
            networks: vec![network],
            persistence,
        }
    }

    fn monitored(flavour: Flavour, persistence: Persistence) -> Self {
        let site: Site = Site::start(flavour, &settings(persistence));
        site.sentinels.find_down_after(5_000);
        let members = [site.primary].into_iter().chain(site.replicas);
        let (servers, networks) = members.map(|it| (it.server, it.network)).unzip();
        Self {
            sentinels: Some(site.sentinels),
            servers,
            others: Vec::new(),
            networks,
            persistence,
        }
    }

    fn sharded(
        sizes: [usize; 3],
        persistence: Persistence,
        build: impl Fn() -> ServerBuilder,
    ) -> Self {
        let [servers, second, third] = shards::start(sizes, build);
        Self {
            sentinels: None,
            servers,
            others: second.into_iter().chain(third).collect(),
            networks: Vec::new(),
            persistence,
        }
    }

    pub(super) fn primary(&self) -> &Server {
        &self.servers[0]
    }

    pub(super) fn replicas(&self) -> &[Server] {
        &self.servers[1..]
    }

    /// The proxy through which the replicas reach the original primary.
    pub(super) fn network(&self) -> &Proxy {
        &self.networks[0]
    }

    /// The options by which `redis-lock` finds the primary.
    pub(super) fn address(&self) -> Vec<String> {
        let (ports, name) = match &self.sentinels {
            Some(sentinels) => (sentinels.ports(), Some("--sentinel=locks".to_owned())),
            None => (vec![self.primary().port()], None),
        };
        let urls: Vec<_> = (ports.iter().map(|port| format!("127.0.0.1:{port}"))).collect();
        let url = format!("--url={}", urls.join(","));
        [url].into_iter().chain(name).collect()
    }

    /// Waits until the primary reports all its replicas as good, and they have acknowledged all writes.
    pub(super) fn wait_for_replicas(&self) {
        let (primary, count) = (self.primary(), self.replicas().len());
        eventually("the replicas", || {
            field(primary, "min_slaves_good_slaves") == count.to_string()
        });
        let written: u64 = field(primary, "master_repl_offset").parse().unwrap();
        let has_all = |index| {
            let line = field(primary, &format!("slave{index}"));
            let offset = line.split(',').find_map(|it| it.strip_prefix("offset="));
            offset.is_some_and(|offset| offset.parse::<u64>().unwrap() >= written)
        };
        eventually("their acknowledgements", || (0..count).all(has_all));
    }

    /// Waits until exactly one server is a primary, and moves it to the front of `servers`.
    pub(super) fn wait_for_successor(&mut self) {
        let is_primary = |server: &Server| field(server, "role") == "master";
        eventually("a new primary", || {
            self.servers.iter().filter(|it| is_primary(it)).count() == 1
        });
        let (mut servers, replicas): (Vec<_>, Vec<_>) = mem::take(&mut self.servers)
            .into_iter()
            .partition(is_primary);
        servers.extend(replicas);
        self.servers = servers;
    }
}

pub(super) fn side_by_side<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    std::thread::scope(|scope| {
        let spawn = |item| scope.spawn(|| work(item));
        let threads: Vec<_> = items.into_iter().map(spawn).collect();
        threads.into_iter().map(|it| it.join().unwrap()).collect()
    })
}
