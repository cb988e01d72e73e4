//! The size of a quorum and of its majority, and a set type for node indexes.

/// The maximum number of nodes. A round sends its request to all nodes, so each further node makes it more expensive.
pub const MAX_NODES: usize = 15;

/// The number of configured nodes, from 1 to [`MAX_NODES`]. Nodes are identified by zero-based index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nodes(usize);

impl Nodes {
    /// Returns `None` if `count` is 0 or exceeds [`MAX_NODES`].
    pub fn new(count: usize) -> Option<Self> {
        (1..=MAX_NODES).contains(&count).then_some(Self(count))
    }

    pub fn count(self) -> usize {
        self.0
    }

    /// More than half of the nodes, so that any two majorities overlap.
    pub fn majority(self) -> usize {
        self.0 / 2 + 1
    }
}

/// A bit set of node indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeSet(u16);

impl NodeSet {
    pub fn insert(&mut self, node: usize) {
        self.0 |= bit(node);
    }

    pub fn remove(&mut self, node: usize) {
        self.0 &= !bit(node);
    }

    pub fn contains(self, node: usize) -> bool {
        self.0 & bit(node) != 0
    }

    pub fn count(self) -> usize {
        usize::try_from(self.0.count_ones()).unwrap_or(0)
    }

    /// Whether this is a subset of `others`.
    pub fn is_within(self, others: Self) -> bool {
        self.0 & !others.0 == 0
    }
}

impl FromIterator<usize> for NodeSet {
    fn from_iter<I: IntoIterator<Item = usize>>(nodes: I) -> Self {
        Self(nodes.into_iter().fold(0, |bits, node| bits | bit(node)))
    }
}

fn bit(node: usize) -> u16 {
    u32::try_from(node).map_or(0, |node| 1_u16.checked_shl(node).unwrap_or(0))
}
