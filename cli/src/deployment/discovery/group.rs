//! A primary with its replicas, and how they are found through `INFO replication` and Sentinel.

use crate::connect::{Address, Node, Target, in_parallel};
use crate::deployment::sentinels::{self, Instance, View};
use crate::deployment::server::{Info, Server};
use crate::deployment::{hello, is_same};
use crate::failure::{Failure, Result, status};

/// A primary and its replicas. Includes the disconnected replicas that Sentinel or the cluster still lists.
#[derive(Default)]
pub(crate) struct Group {
    /// All servers of the group, with the primary first.
    pub(crate) servers: Vec<Known>,
    pub(crate) supervisor: Supervisor,
}

pub(crate) struct Known {
    pub(crate) node: Node,
    pub(crate) info: Result<Info>,
    pub(crate) link: Link,
    /// Whether discovery started at this server.
    pub(crate) is_entry: bool,
}

/// How a replica is connected, according to its upstream server's `INFO replication`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Link {
    /// Connected to the primary. Holds the replica's address, from the cluster's node list or from the primary's `INFO
    /// replication`.
    Direct(Address),
    /// Connected to another replica.
    Indirect,
    None,
}

/// The mechanism that replaces a crashed primary.
#[derive(Default)]
pub(crate) enum Supervisor {
    #[default]
    Nobody,
    /// Cluster failover. Holds an error if the cluster's node list is unavailable or unusable.
    Cluster(Result<Electorate>),
    Sentinels(Watch),
    /// Sentinels may be monitoring the primary, but finding or querying them failed.
    Unknown {
        failure: Failure,
        /// Whether Sentinels are known to exist: the user named one, or their hello channel has
        /// subscribers.
        is_watched: bool,
    },
}

/// Counts the nodes that have a vote in a shard's failover election: the slot-owning primaries of the other shards.
pub(crate) struct Electorate {
    pub(super) voters: usize,
    pub(super) online: usize,
    /// Whether this shard's primary owns slots, and therefore votes in the other shards' elections.
    pub(crate) has_vote: bool,
}

impl Electorate {
    /// Whether enough other primaries are online to elect a replica if this shard's primary crashes. That takes a
    /// majority of the primaries that own slots, counting the crashed one in the total.
    pub(crate) fn can_elect(&self) -> bool {
        self.online * 2 > self.voters + 1
    }
}

pub(crate) struct Watch {
    /// The name under which the Sentinels monitor the primary.
    pub(crate) service: String,
    /// Each Sentinel, with what it reports about the primary, the replicas and its peers. The first entry is the
    /// Sentinel that the user named, or that was discovered first.
    pub(crate) sentinels: Vec<(Node, Result<View>)>,
}

impl Known {
    pub(super) fn read(node: Node) -> Self {
        Self {
            info: Server::new(node.clone()).info(),
            node,
            link: Link::None,
            is_entry: false,
        }
    }

    /// Returns the error if the server is unreachable. An authentication or ACL error is not an
    /// outage.
    pub(crate) fn outage(&self) -> Option<&Failure> {
        let failure = self.info.as_ref().err();
        failure.filter(|failure| failure.status == status::UNREACHABLE)
    }

    pub(super) fn is_named(&self, node: &Node) -> bool {
        self.node.to_string() == node.to_string()
    }

    fn is_at(&self, node: &Node) -> bool {
        let [own, other] = [&self.node, node].map(Node::address);
        self.is_named(node)
            || own
                .zip(other)
                .is_some_and(|(own, other)| is_same(&own, &other))
    }

    /// Whether `self` and `other` are the same server. Compares `run_id` if possible, since a server can have several
    /// addresses.
    pub(super) fn is(&self, other: &Self) -> bool {
        match (&self.info, &other.info) {
            (Ok(own), Ok(info)) if !own.field("run_id").is_empty() => {
                own.field("run_id") == info.field("run_id")
            }
            _ => self.is_at(&other.node),
        }
    }
}

impl Group {
    /// Discovers a group from `INFO replication` alone: up to the primary, then down to all
    /// replicas.
    pub(super) fn around(node: Node) -> Self {
        let mut group = Self::above(node, |replica, address| replica.node.at(address));
        group.add_replicas();
        group
    }

    /// Follows the replication chain from `node` up to its primary. `locate` maps the upstream
    /// address that a replica reports to the node to connect to.
    pub(super) fn above(node: Node, locate: impl Fn(&Known, &Address) -> Node) -> Self {
        let mut entry = Known::read(node);
        entry.is_entry = true;
        let mut group = Self::default();
        group.servers.push(entry);
        while let Some(top) = group.servers.first()
            && let Some(address) = top.info.as_ref().ok().and_then(Info::primary)
        {
            let count = group.servers.len();
            group.add([locate(top, &address)]);
            // Stop at a server that is already known, since replicas can form a cycle.
            if group.servers.len() == count {
                break;
            }
            group.servers.rotate_right(1);
        }
        group
    }

    /// Returns the first error from querying the primary and its direct replicas.
    pub(super) fn first_failure(&self) -> Option<Failure> {
        let is_direct = |known: &&Known| matches!(known.link, Link::Direct(_));
        let replicas = self.servers.iter().filter(is_direct);
        let mut servers = self.servers.first().into_iter().chain(replicas);
        let failure = servers.find_map(|known| known.info.as_ref().err())?;
        Some(Failure::new(failure.status, failure))
    }

    fn position(&self, node: &Node) -> Option<usize> {
        self.servers.iter().position(|known| known.is_at(node))
    }

    /// Queries and adds the nodes that are not yet known. Returns each node's index in `servers`.
    pub(super) fn add(&mut self, nodes: impl IntoIterator<Item = Node>) -> Vec<usize> {
        let outcomes = in_parallel(nodes, |node| {
            self.position(&node)
                .ok_or_else(|| Box::new(Known::read(node)))
        });
        let mut positions = Vec::new();
        for outcome in outcomes {
            positions.push(outcome.unwrap_or_else(|new| {
                let twin = self.servers.iter().position(|known| known.is(&new));
                twin.unwrap_or_else(|| {
                    self.servers.push(*new);
                    self.servers.len() - 1
                })
            }));
        }
        positions
    }

    /// Recursively adds the replicas in each server's `INFO replication`, and records in `link` how each replica is
    /// connected.
    fn add_replicas(&mut self) {
        for known in &mut self.servers {
            known.link = Link::None;
        }
        let mut next = 0;
        while let Some(known) = self.servers.get(next) {
            let addresses: Vec<Address> = known.info.iter().flat_map(Info::replicas).collect();
            let nodes: Vec<Node> = addresses.iter().map(|one| known.node.at(one)).collect();
            for (position, address) in self.add(nodes).into_iter().zip(addresses) {
                match self.servers.get_mut(position) {
                    Some(replica) if next == 0 => replica.link = Link::Direct(address),
                    Some(replica) if replica.link == Link::None => replica.link = Link::Indirect,
                    _ => {}
                }
            }
            next += 1;
        }
    }

    /// Looks for Sentinels, and adds them and the servers that they report to the group. The primary named in the first
    /// of their reports is moved to the front of `servers`.
    pub(super) fn add_sentinels(&mut self, target: &Target) {
        self.supervisor = match self.find_sentinel(target) {
            Ok((first, service)) => Supervisor::Sentinels(Watch::read(first, service)),
            Err(supervisor) => supervisor,
        };
        let (Supervisor::Sentinels(watch), Some(any)) = (&self.supervisor, self.servers.first())
        else {
            return;
        };
        let instances = watch
            .views()
            .flat_map(|view| [&view.primary].into_iter().chain(&view.replicas));
        let mut addresses: Vec<Address> = Vec::new();
        for address in instances.map(Instance::address) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        let nodes: Vec<Node> = addresses.iter().map(|one| any.node.at(one)).collect();
        if let Some(primary) = self.add(nodes).first() {
            self.servers.swap(0, *primary);
        }
        self.add_replicas();
    }

    /// Finds a server whose Sentinel hello channel has subscribers. Checks the replicas too,
    /// because a failover closes the Sentinels' connections to the primary.
    fn watched_server(&self) -> Result<Option<&Node>> {
        let reachable = self.servers.iter().filter(|known| known.outage().is_none());
        let mut answers = in_parallel(reachable, |known| {
            let is_watched = sentinels::are_watching(&mut Server::new(known.node.clone()))?;
            Ok(is_watched.then_some(&known.node))
        });
        // Prefer a server with subscribers. Otherwise use the first result, normally the primary's.
        answers.sort_by_key(|answer| !matches!(answer, Ok(Some(_))));
        answers.into_iter().next().unwrap_or(Ok(None))
    }

    /// Returns a Sentinel and its name for the primary. If `target.service` is not set, both are taken from the
    /// hello messages on one of the servers.
    fn find_sentinel(&self, target: &Target) -> std::result::Result<(Node, String), Supervisor> {
        let unknown = |is_watched| {
            move |failure| Supervisor::Unknown {
                failure,
                is_watched,
            }
        };
        let mut target = target.clone();
        let service = if let Some(service) = target.service.clone() {
            service
        } else {
            let node = self.watched_server().map_err(unknown(false))?;
            let node = node.ok_or(Supervisor::Nobody)?;
            let (addresses, service) = hello::find_sentinels(node).map_err(unknown(true))?;
            target.seeds = addresses.iter().map(|address| node.at(address)).collect();
            service
        };
        let sentinel = target.connect_to_sentinel().map_err(unknown(true))?;
        Ok((sentinel.node, service))
    }
}

impl Watch {
    /// Queries the Sentinel `first`, and the other Sentinels that it lists. Its list is enough, since Sentinels learn
    /// of each other from their hello messages on the primary.
    fn read(first: Node, service: String) -> Self {
        let ask = |node: Node| {
            let view = View::read(&mut Server::new(node.clone()), &service);
            (node, view)
        };
        let (first, view) = ask(first);
        let peers = view.iter().flat_map(|view| &view.peers);
        let mut sentinels = in_parallel(peers.map(|peer| first.at(&peer.address())), ask);
        sentinels.insert(0, (first, view));
        Self { service, sentinels }
    }

    pub(crate) fn views(&self) -> impl Iterator<Item = &View> {
        self.sentinels.iter().flat_map(|(_, view)| view)
    }
}
