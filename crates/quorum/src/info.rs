//! Combines the nodes' views of a lock into the quorum's view, for `LOCK.QINFO`.

use super::round::Nodes;
use lock::token::Token;
use std::time::Duration;

/// One node's view of a lock, or the reason why it could not be read.
#[derive(Debug)]
pub struct NodeInfo {
    pub address: String,
    pub latency: Duration,
    /// The latency of the last slow vote, if the node still counts as slow.
    pub slow_vote: Option<Duration>,
    pub lock: Result<LockInfo, String>,
}

/// The holders, token and remaining lease of a lock, according to one node or to a majority.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockInfo {
    pub is_held: bool,
    pub is_shared: bool,
    pub owners: Vec<Vec<u8>>,
    pub token: Option<Token>,
    /// The milliseconds that are left, as `PTTL` counts them: -1 for a lock that never expires, -2 for one that nobody
    /// holds.
    pub ttl: i64,
}

/// The state of a lock according to the quorum as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// A majority of the nodes has the same exclusive hold, or each listed owner has a share on a majority. The `ttl`
    /// is the time until fewer than a majority have the lock.
    Held(LockInfo),
    /// No majority has the same hold or the same owner's share, whatever the nodes that did not reply may have stored.
    Free,
    /// The lock may be held or free, depending on the nodes that failed or did not reply.
    Unknown,
}

/// Computes the state of a lock from the nodes' views.
pub fn state<'n>(nodes: impl IntoIterator<Item = &'n NodeInfo>, quorum: Nodes) -> State {
    let majority = quorum.majority();
    let mut held: Vec<&LockInfo> = nodes
        .into_iter()
        .filter_map(|node| node.lock.as_ref().ok())
        .collect();
    let silent = quorum.count().saturating_sub(held.len());
    held.retain(|lock| lock.is_held);
    let alone = held
        .iter()
        .filter(|lock| !lock.is_shared)
        .map(|lock| alike(&held, lock))
        .max_by_key(Vec::len)
        .unwrap_or_default();
    let shared: Vec<&LockInfo> = held.into_iter().filter(|lock| lock.is_shared).collect();
    let owners = owners_by_nodes(&shared);
    let most = owners
        .iter()
        .map(|(_, count)| *count)
        .chain([alone.len()])
        .max()
        .unwrap_or(0);
    if most < majority {
        return if most + silent < majority {
            State::Free
        } else {
            State::Unknown
        };
    }
    State::Held(match alone.first() {
        Some(first) if alone.len() >= majority => LockInfo {
            ttl: ttl_of_majority(&alone, majority),
            ..(*first).clone()
        },
        _ => LockInfo {
            is_held: true,
            is_shared: true,
            owners: owners
                .into_iter()
                .filter(|(_, count)| *count >= majority)
                .map(|(owner, _)| owner)
                .collect(),
            token: shared.iter().filter_map(|lock| lock.token).max(),
            ttl: ttl_of_majority(&shared, majority),
        },
    })
}

/// The entries of `held` that are exclusive and have the same token and owner as `one`.
fn alike<'l>(held: &[&'l LockInfo], one: &LockInfo) -> Vec<&'l LockInfo> {
    held.iter()
        .copied()
        .filter(|lock| !lock.is_shared && lock.token == one.token && lock.owners == one.owners)
        .collect()
}

/// The sorted owners of shares, each with the number of nodes that have its share.
fn owners_by_nodes(shared: &[&LockInfo]) -> Vec<(Vec<u8>, usize)> {
    let mut owners: Vec<&Vec<u8>> = shared.iter().flat_map(|lock| &lock.owners).collect();
    owners.sort_unstable();
    owners
        .chunk_by(|a, b| a == b)
        .filter_map(|same| Some(((*same.first()?).clone(), same.len())))
        .collect()
}

/// The milliseconds until fewer than `majority` of these locks are still held. As with `PTTL`, -1 means never, and -2
/// means that there are already too few.
fn ttl_of_majority(locks: &[&LockInfo], majority: usize) -> i64 {
    let mut ttls: Vec<i64> = locks
        .iter()
        .map(|lock| if lock.ttl < 0 { i64::MAX } else { lock.ttl })
        .collect();
    ttls.sort_unstable_by(|a, b| b.cmp(a));
    match ttls.get(majority.saturating_sub(1)) {
        Some(&i64::MAX) => -1,
        Some(&ttl) => ttl,
        None => -2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(lock: Result<LockInfo, String>) -> NodeInfo {
        NodeInfo {
            address: String::new(),
            latency: Duration::ZERO,
            slow_vote: None,
            lock,
        }
    }

    fn free() -> NodeInfo {
        node(Ok(LockInfo {
            ttl: -2,
            ..LockInfo::default()
        }))
    }

    fn silent() -> NodeInfo {
        node(Err("timed out".to_owned()))
    }

    fn lock(is_shared: bool, owners: &[&str], token: u64, ttl: i64) -> LockInfo {
        LockInfo {
            is_held: true,
            is_shared,
            owners: owners
                .iter()
                .map(|owner| owner.as_bytes().to_vec())
                .collect(),
            token: Token::new(token),
            ttl,
        }
    }

    fn alone(owner: &str, token: u64, ttl: i64) -> NodeInfo {
        node(Ok(lock(false, &[owner], token, ttl)))
    }

    fn shared(owners: &[&str], token: u64, ttl: i64) -> NodeInfo {
        node(Ok(lock(true, owners, token, ttl)))
    }

    fn state_of(nodes: &[NodeInfo]) -> State {
        state(nodes, Nodes::new(nodes.len()).expect("a number of nodes"))
    }

    #[test]
    fn state_is_held_with_the_ttl_that_a_majority_of_nodes_still_has() {
        let nodes = [
            alone("a", 5, 10),
            alone("a", 5, 30),
            alone("a", 5, 20),
            alone("a", 5, 40),
            free(),
        ];
        assert_eq!(state_of(&nodes), State::Held(lock(false, &["a"], 5, 20)));
        // A ttl of -1 (no expiry) counts as the longest.
        let nodes = [alone("a", 5, -1), alone("a", 5, 7), alone("a", 5, -1)];
        assert_eq!(state_of(&nodes), State::Held(lock(false, &["a"], 5, -1)));
    }

    #[test]
    fn state_is_free_when_no_majority_agrees_on_owner_token_and_mode() {
        for nodes in [
            [alone("a", 5, 9), alone("a", 6, 9), free()],
            [alone("a", 5, 9), alone("b", 5, 9), free()],
            [alone("a", 5, 9), shared(&["a"], 5, 9), free()],
            [shared(&["a"], 5, 9), shared(&["b"], 6, 9), free()],
            [free(), free(), free()],
        ] {
            assert_eq!(state_of(&nodes), State::Free, "{nodes:?}");
        }
    }

    #[test]
    fn shared_state_lists_only_owners_present_on_a_majority() {
        let nodes = [
            shared(&["a", "b"], 6, 9),
            shared(&["b", "a"], 7, 8),
            shared(&["b"], 5, 7),
            shared(&["a", "c"], 5, 6),
            silent(),
        ];
        assert_eq!(state_of(&nodes), State::Held(lock(true, &["a", "b"], 7, 7)));
    }

    #[test]
    fn state_is_unknown_when_silent_nodes_could_complete_a_majority() {
        for (nodes, expected) in [
            (vec![alone("a", 5, 9), silent(), free()], State::Unknown),
            (vec![shared(&["a"], 5, 9), silent(), free()], State::Unknown),
            (vec![silent(), silent(), free()], State::Unknown),
            (vec![silent(), free(), free()], State::Free),
            (vec![silent(), silent(), free(), free()], State::Free),
            (
                vec![alone("a", 5, 9), silent(), silent(), free()],
                State::Unknown,
            ),
        ] {
            assert_eq!(state_of(&nodes), expected, "{nodes:?}");
        }
    }
}
