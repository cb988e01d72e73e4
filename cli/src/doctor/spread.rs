//! Warns if one host runs so many of a cluster's primaries that, if it failed, the remaining primaries would lack the
//! majority to elect a replica.

use super::member::Member;
use super::report::Report;
use crate::connect::Node;
use crate::deployment::discovery::Link;
use std::collections::{BTreeSet, VecDeque};
use std::net::ToSocketAddrs;

/// The servers of a shard that owns slots: first the primary, then the replicas that could be promoted now.
pub(super) struct Shard(Vec<Node>);

impl Shard {
    pub(super) fn of(members: &[Member]) -> Self {
        let can_take_over = |replica: &&Member| {
            matches!(replica.link, Link::Direct(_))
                && replica.is_in_sync()
                && !replica.is_barred
                && replica.field("slave_priority") != "0"
        };
        let replicas = members.iter().skip(1).filter(can_take_over);
        let servers = members.first().into_iter().chain(replicas);
        Self(servers.map(|member| member.server.node.clone()).collect())
    }
}

/// Warns of a crowded host, one that runs at least half of the primaries, in the report of one of those primaries. Does
/// not warn if failovers could not spread the primaries more evenly.
pub(super) fn judge(shards: &[Shard], reports: &mut [Report]) {
    let hosts: Vec<Vec<String>> = shards
        .iter()
        .map(|Shard(nodes)| nodes.iter().map(host_of).collect())
        .collect();
    let present: Vec<&String> = hosts.iter().filter_map(|shard| shard.first()).collect();
    let (Some((host, count)), Some(better)) = (busiest(&present), better_spread(&hosts)) else {
        return;
    };
    let moves = shards.iter().zip(better).filter(|(_, index)| *index > 0);
    let commands: Vec<String> = moves
        .filter_map(|(Shard(nodes), index)| nodes.get(index))
        .filter_map(|node| {
            Some(format!(
                "redis-lock failover --url {} --to {node}",
                node.url()?
            ))
        })
        .collect();
    let mut primaries = shards.iter().zip(&present);
    let primary = primaries.find_map(|(Shard(nodes), own)| nodes.first().filter(|_| *own == host));
    let name = primary.map(Node::to_string).unwrap_or_default();
    if let Some(report) = reports.iter_mut().find(|report| report.node == name) {
        report.warnings.push(format!(
            "The host {host} has {count} of the {} primaries. If it fails, the others can promote no replica, and the \
             whole cluster stops. Run {}.",
            shards.len(),
            commands.join(", and then ")
        ));
    }
}

/// Identifies a node's host by its lowest IP address. Host names are resolved, since nodes on the same host may
/// announce different names.
pub(super) fn host_of(node: &Node) -> String {
    let Some(address) = node.address() else {
        return node.to_string();
    };
    let resolved = (address.host.as_str(), 0).to_socket_addrs();
    let lowest = resolved.into_iter().flatten().map(|found| found.ip()).min();
    lowest.map_or(address.host, |ip| ip.to_string())
}

fn load<H: Ord>(primaries: &[&H], host: &H) -> usize {
    primaries.iter().filter(|other| **other == host).count()
}

/// Returns the host that runs the most primaries, and how many it runs.
fn busiest<'h, H: Ord>(primaries: &[&'h H]) -> Option<(&'h H, usize)> {
    let loads = primaries.iter().map(|host| (*host, load(primaries, host)));
    loads.max_by_key(|(_, count)| *count)
}

/// Plans a more even spread of the primaries over the hosts. Each entry of `shards` lists the hosts of one shard's
/// servers, starting with the primary's host.
///
/// Returns, for each shard, the index of the server that should be its primary. Returns `None` if the cluster would
/// survive the loss of any one host, or if failovers cannot lower the highest number of primaries on a host.
fn better_spread<H: Ord>(shards: &[Vec<H>]) -> Option<Vec<usize>> {
    let mut chosen = vec![0; shards.len()];
    let mut best = None;
    loop {
        let pairs = shards.iter().zip(&chosen);
        let primaries: Vec<&H> = pairs
            .filter_map(|(hosts, index)| hosts.get(*index))
            .collect();
        let (host, count) = busiest(&primaries)?;
        if best.as_ref().is_none_or(|(lowest, _)| count < *lowest) {
            best = Some((count, chosen.clone()));
        }
        // An election needs the votes of more than half of the primaries, so no host may run half of them or more.
        let is_crowded = count * 2 >= shards.len();
        let Some(moves) = is_crowded
            .then(|| relieve(shards, &primaries, host))
            .flatten()
        else {
            let better = best.map(|(_, chosen)| chosen);
            return better.filter(|chosen| chosen.iter().any(|index| *index > 0));
        };
        for (shard, index) in moves {
            *chosen.get_mut(shard)? = index;
        }
    }
}

/// Finds the shortest chain of failovers that moves one primary from the host `crowded` to a host with at least two
/// fewer primaries. Each intermediate host gains one primary and loses another. Returns the failovers as pairs of a
/// shard's index and the index of its new primary.
fn relieve<H: Ord>(
    shards: &[Vec<H>],
    primaries: &[&H],
    crowded: &H,
) -> Option<Vec<(usize, usize)>> {
    let mut seen = BTreeSet::from([crowded]);
    let mut chains = VecDeque::from([(crowded, Vec::new())]);
    while let Some((from, moves)) = chains.pop_front() {
        if load(primaries, from) + 2 <= load(primaries, crowded) {
            return Some(moves);
        }
        let numbered = shards.iter().zip(primaries).enumerate();
        for (shard, (hosts, _)) in numbered.filter(|(_, (_, host))| **host == from) {
            for (index, to) in hosts.iter().enumerate().filter(|(_, to)| seen.insert(to)) {
                chains.push_back((to, [moves.as_slice(), &[(shard, index)]].concat()));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn better_spread_moves_primaries_only_if_that_relieves_a_crowded_host() {
        // Each word of `layout` is a shard, and each letter is the host of one server, starting with the primary.
        for (layout, expected) in [
            ("abc bca cab", None),
            ("aaa aaa aaa", None),
            ("ab ab ba", None),
            ("a a bc", None),
            ("ab ba", None),
            ("ab ac bc ca", None),
            ("ab ab bc cd de", None),
            ("ab ab ba ba", None),
            ("bac bca cab", Some("abc")),
            ("ab ac ba", Some("acb")),
            ("abc abc abc", Some("bca")),
            ("ab ab ab", Some("baa")),
            ("ab ab bc", Some("bac")),
            ("ad ab bc ca", Some("dabc")),
            ("ac ac bd bd", Some("cadb")),
            ("a a bc b", None),
        ] {
            let shards: Vec<Vec<char>> = layout
                .split(' ')
                .map(|hosts| hosts.chars().collect())
                .collect();
            let primaries = better_spread(&shards).map(|chosen| {
                let pairs = shards.iter().zip(chosen);
                pairs.map(|(hosts, index)| hosts[index]).collect::<String>()
            });
            assert_eq!(primaries.as_deref(), expected, "{layout}");
        }
    }
}
