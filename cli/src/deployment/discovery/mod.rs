//! Discovers a deployment's servers from one address, through replication, Sentinel and cluster metadata.
//!
//! Servers that are listed but unreachable are included. Deciding what is a problem is left to the caller.

mod shard;

use super::is_same;
use super::sentinels::{self, Instance, View};
use super::server::{Info, Server};
use crate::connect::{Address, Connection, Mode, Node, Target, cluster, in_parallel};
use crate::failure::{Failure, Result, status};
use crate::reply::{items, text_field};
use redis::cmd;
use std::cmp::Reverse;

/// The starting point of discovery.
pub(crate) struct Entry {
    target: Target,
    /// The server at the user's address or, if that is a Sentinel, its primary.
    pub(crate) node: Node,
    /// The connection to `node`. `None` if the primary that Sentinel named was unreachable, or turned out to be a
    /// replica.
    connection: Option<Connection>,
}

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
    voters: usize,
    online: usize,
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

/// Returns the starting points for discovery. There is one, except that a Sentinel's address
/// without `--sentinel` gives one per monitored primary.
pub(crate) fn entries(target: &Target) -> Result<Vec<Entry>> {
    match Entry::open(target.clone()) {
        Ok(entry) => Ok(vec![entry]),
        Err(failure) if failure.status == status::UNREACHABLE || target.service.is_some() => {
            Err(failure)
        }
        Err(failure) => {
            let targets = monitored(target).ok_or(failure)?;
            targets.into_iter().map(Entry::open).collect()
        }
    }
}

fn monitored(target: &Target) -> Option<Vec<Target>> {
    let mut sentinel = target.connect_to_sentinel().ok()?;
    let primaries = sentinel.call(cmd("SENTINEL").arg("MASTERS")).ok()?;
    let named = |primary| {
        let mut target = target.clone();
        target.service = text_field(primary, "name");
        target
    };
    let targets: Vec<Target> = items(&primaries).iter().map(named).collect();
    (!targets.is_empty()).then_some(targets)
}

impl Entry {
    fn open(target: Target) -> Result<Self> {
        let (node, connection) = match target.connect() {
            Ok(server) => (server.node.clone(), Some(server)),
            Err(failure) if failure.status == status::UNREACHABLE => {
                (target.named_primary().ok_or(failure)?, None)
            }
            Err(failure) => return Err(failure),
        };
        Ok(Self {
            target,
            node,
            connection,
        })
    }

    pub(crate) fn is_cluster(&self) -> bool {
        matches!(&self.connection, Some(server) if server.mode == Mode::Cluster)
    }

    pub(crate) fn is_coordinator(&self) -> bool {
        matches!(&self.connection, Some(server) if server.is_coordinator)
    }

    fn cluster(&mut self) -> Option<Result<Vec<cluster::Member>>> {
        let server = self.connection.as_mut()?;
        (server.mode == Mode::Cluster).then(|| cluster::members(server))
    }

    /// Discovers the primary and the replicas of this server's group.
    pub(crate) fn group(mut self) -> Group {
        let Some(members) = self.cluster() else {
            let mut group = Group::around(self.node);
            group.add_sentinels(&self.target);
            return group;
        };
        let by_replication = |failure| Group {
            supervisor: Supervisor::Cluster(Err(failure)),
            ..Group::around(self.node.clone())
        };
        match members.and_then(|members| shard::around_entry(&self.node, &members)) {
            Err(failure) => by_replication(failure),
            // The addresses that the cluster announces to clients may be unreachable from this host. If the primary or
            // a direct replica cannot be queried, try the addresses in `INFO replication`.
            Ok(group) => {
                let inside = group.first_failure().map(by_replication);
                let inside = inside.filter(|inside| inside.first_failure().is_none());
                inside.unwrap_or(group)
            }
        }
    }

    /// Discovers every group (a primary with its replicas): one per shard in a cluster, and otherwise only the group of
    /// this server.
    pub(crate) fn all_groups(mut self) -> Result<Vec<Group>> {
        let Some(nodes) = self.cluster().transpose()? else {
            return Ok(vec![self.group()]);
        };
        let mut starts: Vec<_> = nodes.iter().collect();
        starts.sort_by_key(|member| (member.shard, !member.has_locks));
        starts.dedup_by_key(|member| member.shard);
        let groups = in_parallel(starts, |start| shard::around(start, &nodes));
        Ok(one_per_primary(groups))
    }
}

/// Keeps one group per primary, since a node that has missed a failover may list one shard as two. Prefers the group in
/// which the most servers answered, because the duplicate may list a replica under an address that is unreachable from
/// this host.
fn one_per_primary(mut groups: Vec<Group>) -> Vec<Group> {
    groups.sort_by_key(|group| {
        let name = group.servers.first().map(|first| first.node.to_string());
        let answered = group.servers.iter().filter(|known| known.info.is_ok());
        (name, Reverse(answered.count()))
    });
    groups.dedup_by(|one, other| {
        let primaries = one.servers.first().zip(other.servers.first());
        primaries.is_some_and(|(one, other)| one.is(other))
    });
    groups
}

impl Known {
    fn read(node: Node) -> Self {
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

    fn is_named(&self, node: &Node) -> bool {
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
    fn is(&self, other: &Self) -> bool {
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
    fn around(node: Node) -> Self {
        let mut group = Self::above(node, |replica, address| replica.node.at(address));
        group.add_replicas();
        group
    }

    /// Follows the replication chain from `node` up to its primary. `locate` maps the upstream
    /// address that a replica reports to the node to connect to.
    fn above(node: Node, locate: impl Fn(&Known, &Address) -> Node) -> Self {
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
    fn first_failure(&self) -> Option<Failure> {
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
    fn add(&mut self, nodes: impl IntoIterator<Item = Node>) -> Vec<usize> {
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
    fn add_sentinels(&mut self, target: &Target) {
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

    /// Returns a Sentinel and its name for the primary. If `target.service` is not set, both are taken from the next
    /// hello message on one of the servers.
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
            let (address, service) = sentinels::read_hello(node).map_err(unknown(true))?;
            target.seeds = vec![node.at(&address)];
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a group from addresses, of which only those on 127.0.0.1 have answered.
    fn group(addresses: [&str; 2]) -> Group {
        let known = |address: &str| Known {
            node: Node(format!("redis://{address}").parse().unwrap()),
            info: if address.starts_with("127.0.0.1:") {
                Ok(Info(redis::Value::Nil))
            } else {
                Err(Failure::new(status::UNREACHABLE, "Connection refused"))
            },
            link: Link::None,
            is_entry: false,
        };
        Group {
            servers: addresses.map(known).into(),
            ..Group::default()
        }
    }

    #[test]
    fn a_shard_that_is_listed_twice_keeps_its_reachable_addresses() {
        let reachable = ["127.0.0.1:1", "127.0.0.1:2"];
        let mapped = ["127.0.0.1:1", "127.0.0.9:2"];
        let other = ["127.0.0.1:3", "127.0.0.9:4"];
        for listed in [[reachable, other, mapped], [mapped, other, reachable]] {
            let groups = one_per_primary(listed.map(group).into());
            let servers = groups.iter().flat_map(|group| &group.servers);
            let names: Vec<_> = servers.map(|known| known.node.to_string()).collect();
            assert_eq!(names, [reachable, other].concat());
        }
    }
}
