//! Finds a deployment from any one of its addresses: all that its primaries, Sentinels or cluster know.
//!
//! It judges nothing, and a server that does not reply is found like any other.

mod shard;

use super::is_same;
use super::sentinels::{self, Instance, View};
use super::server::{Info, Server};
use crate::connect::{Address, Connection, Mode, Node, Target, cluster, in_parallel};
use crate::failure::{Failure, Result, status};
use crate::reply::{items, text_field};
use redis::cmd;

/// Where the search begins.
pub(crate) struct Entry {
    target: Target,
    /// The server at the user's address, or the primary that a Sentinel there names.
    pub(crate) node: Node,
    /// `None` for a primary that is down.
    connection: Option<Connection>,
}

/// A primary, and all servers that copy it or are meant to.
#[derive(Default)]
pub(crate) struct Group {
    /// The primary comes first.
    pub(crate) servers: Vec<Known>,
    pub(crate) supervisor: Supervisor,
}

pub(crate) struct Known {
    pub(crate) node: Node,
    pub(crate) info: Result<Info>,
    pub(crate) link: Link,
    /// Whether the search began here.
    pub(crate) is_entry: bool,
}

/// Which server lists a replica as connected.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Link {
    /// The primary, which lists it at this address. In a cluster, this is the address that the replica announces.
    Direct(Address),
    /// Another replica.
    Indirect,
    None,
}

/// Who replaces a primary that has crashed.
#[derive(Default)]
pub(crate) enum Supervisor {
    #[default]
    Nobody,
    /// The error says why its list of nodes is unknown, or of no use.
    Cluster(Result<Electorate>),
    Sentinels(Watch),
    /// There may be Sentinels, which could not be asked.
    Unknown {
        failure: Failure,
        /// Whether somebody listens on their channel.
        is_watched: bool,
    },
}

/// The other primaries of a cluster that have slots, and so a vote.
pub(crate) struct Electorate {
    voters: usize,
    online: usize,
}

impl Electorate {
    /// A replica needs a majority of all primaries, the crashed one included.
    pub(crate) fn can_elect(&self) -> bool {
        self.online * 2 > self.voters + 1
    }
}

pub(crate) struct Watch {
    /// Their name for the primary.
    pub(crate) service: String,
    /// The one that the user named or a server heard comes first.
    pub(crate) sentinels: Vec<(Node, Result<View>)>,
}

/// One entry, or one for each primary if the address is that of a Sentinel and no name was given.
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

    /// The group of this server.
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
            // The user may work inside a network whose nodes announce addresses for the outside.
            Ok(group) => {
                let inside = group.first_failure().map(by_replication);
                let inside = inside.filter(|inside| inside.first_failure().is_none());
                inside.unwrap_or(group)
            }
        }
    }

    /// The group of this server, and in a cluster those of all other shards.
    pub(crate) fn all_groups(mut self) -> Result<Vec<Group>> {
        let Some(nodes) = self.cluster().transpose()? else {
            return Ok(vec![self.group()]);
        };
        let mut starts: Vec<_> = nodes.iter().collect();
        starts.sort_by_key(|member| (member.shard, !member.has_locks));
        starts.dedup_by_key(|member| member.shard);
        let mut groups = in_parallel(starts, |start| shard::around(start, &nodes));
        // A node that has missed a failover may list one shard as two.
        let name = |group: &Group| group.servers.first().map(|first| first.node.to_string());
        groups.sort_by_key(name);
        groups.dedup_by(|one, other| {
            let primaries = one.servers.first().zip(other.servers.first());
            primaries.is_some_and(|(one, other)| one.is(other))
        });
        Ok(groups)
    }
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

    /// The failure, if the server does not reply. One that refuses the user is up.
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

    /// A server can have several addresses.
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
    /// What replication alone shows: the servers above this one, and all below those.
    fn around(node: Node) -> Self {
        let mut group = Self::above(node, |replica, address| replica.node.at(address));
        group.add_replicas();
        group
    }

    /// This server and those above it. `locate` says where to reach the server that a replica follows at an address.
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
            // Replicas can form a ring.
            if group.servers.len() == count {
                break;
            }
            group.servers.rotate_right(1);
        }
        group
    }

    /// Why the primary, or a replica that is connected to it, could not be asked.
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

    /// Asks the servers that are new, and returns the position of each.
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

    /// Follows each server's list of connected replicas.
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

    /// Adds the Sentinels, and the servers that any of them knows. The primary is the one that the first names.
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

    /// A server on which Sentinels listen. The primary alone would not do: a failover closes their connections there.
    fn watched_server(&self) -> Result<Option<&Node>> {
        let reachable = self.servers.iter().filter(|known| known.outage().is_none());
        let mut answers = in_parallel(reachable, |known| {
            let is_watched = sentinels::are_watching(&mut Server::new(known.node.clone()))?;
            Ok(is_watched.then_some(&known.node))
        });
        // Without a yes, the primary's answer counts.
        answers.sort_by_key(|answer| !matches!(answer, Ok(Some(_))));
        answers.into_iter().next().unwrap_or(Ok(None))
    }

    /// The Sentinel that the user named, or any that a server hears, and its name for the primary.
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
            let (address, service) = sentinels::overhear(node).map_err(unknown(true))?;
            target.seeds = vec![node.at(&address)];
            service
        };
        let sentinel = target.connect_to_sentinel().map_err(unknown(true))?;
        Ok((sentinel.node, service))
    }
}

impl Watch {
    /// Asks one Sentinel, and each that it knows. They all hear each other on the primary.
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
