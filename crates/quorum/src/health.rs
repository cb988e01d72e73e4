//! Which nodes vote, as far as a coordinator knows, and how many more may fail.

use crate::clock::Reading;
use crate::reasons::printable_reason;
use crate::round::{NodeSet, Nodes};

/// What a node says when it is asked whether it votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// It votes. No other server has this id.
    Votes { id: Vec<u8>, clock: Reading },
    /// It answers, but is of a release that cannot say more. It counts as one that votes.
    Answers,
    /// Why it does not vote.
    Fails(String),
}

/// What came of a message to a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Contact {
    #[default]
    Answered,
    /// An error, of the node or of the connection.
    Failed,
    /// No answer in time.
    Late,
}

/// Why each node does not vote; `None` if it does. A server that is in the list twice counts once.
pub fn faults<'s>(
    statuses: impl IntoIterator<Item = (&'s str, &'s Status)>,
) -> Vec<Option<String>> {
    let mut seen: Vec<(&[u8], &str)> = Vec::new();
    let fault = |(address, status): (&'s str, &'s Status)| match status {
        Status::Fails(reason) => Some(reason.clone()),
        Status::Answers => None,
        Status::Votes { id, .. } => {
            let first = seen.iter().find(|(other, _)| other == id);
            let fault = first.map(|(_, first)| format!("is the same server as {first}"));
            seen.push((id, address));
            fault
        }
    };
    statuses.into_iter().map(fault).collect()
}

/// How many more nodes may fail when so many vote.
pub fn spare(voting: usize, nodes: Nodes) -> usize {
    voting.saturating_sub(nodes.majority())
}

/// What is known of one node.
#[derive(Clone, Debug, Default)]
struct Known {
    address: String,
    status: Option<Status>,
    contact: Contact,
    /// Whether it was last reported as one that does not vote.
    is_faulty: bool,
}

/// A node has stopped voting, or votes again.
#[derive(Debug, PartialEq, Eq)]
pub struct Change {
    pub is_fault: bool,
    /// A line for the log.
    pub text: String,
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Health {
    nodes: Nodes,
    known: Vec<Known>,
}

impl Health {
    /// Nodes that are also in the `former` list keep what is known of them. `None` when there are no nodes, or too many.
    pub fn new(addresses: Vec<String>, former: Option<&Self>) -> Option<Self> {
        let before = former.map_or(&[][..], |former| &former.known);
        let known = |address: String| {
            let same = before.iter().find(|known| known.address == address);
            same.cloned().unwrap_or(Known {
                address,
                ..Known::default()
            })
        };
        Some(Self {
            nodes: Nodes::new(addresses.len())?,
            known: addresses.into_iter().map(known).collect(),
        })
    }

    pub fn nodes(&self) -> Nodes {
        self.nodes
    }

    /// How many nodes vote. One that has not been heard yet does not.
    pub fn voting(&self) -> usize {
        let votes = |known: &&Known| known.status.is_some() && !known.is_faulty;
        self.known.iter().filter(votes).count()
    }

    /// Whether every node has answered or failed at least once.
    pub fn knows_all(&self) -> bool {
        self.known.iter().all(|known| known.status.is_some())
    }

    /// The clocks of the nodes that vote.
    pub fn clocks(&self) -> Vec<Reading> {
        let clock = |known: &Known| match known.status {
            Some(Status::Votes { clock, .. }) if !known.is_faulty => Some(clock),
            _ => None,
        };
        self.known.iter().filter_map(clock).collect()
    }

    /// The nodes from which no vote is to be expected.
    pub fn down(&self) -> NodeSet {
        let is_down = |known: &Known| match known.contact {
            Contact::Answered => false,
            Contact::Failed => known.is_faulty,
            Contact::Late => true,
        };
        let nodes = self.known.iter().enumerate();
        nodes
            .filter_map(|(node, known)| is_down(known).then_some(node))
            .collect()
    }

    /// Whether a node was too slow, and too few others are left. It would carry out a vote that cannot count, and keep
    /// the lock from the clients of other coordinators until that is undone.
    pub fn is_vote_futile(&self, node: usize) -> bool {
        self.is_late(node) && self.nodes.count() - self.down().count() < self.nodes.majority()
    }

    /// Whether the last message to a node had no answer in time.
    pub fn is_late(&self, node: usize) -> bool {
        let known = self.known.get(node);
        known.is_some_and(|known| known.contact == Contact::Late)
    }

    /// Notes what came of a message. Returns whether that casts doubt on the status of the node.
    pub fn contacted(&mut self, node: usize, contact: Contact) -> bool {
        self.known.get_mut(node).is_some_and(|known| {
            let is_new = std::mem::replace(&mut known.contact, contact) != contact;
            is_new && known.is_faulty == (contact == Contact::Answered)
        })
    }

    /// Notes the status of a node. A fault is reported once, however its cause changes.
    pub fn heard(&mut self, node: usize, status: Status) -> Vec<Change> {
        if let Some(known) = self.known.get_mut(node) {
            known.status = Some(status);
        }
        let faults = faults(self.known.iter().map(|known| {
            let status = known.status.as_ref().unwrap_or(&Status::Answers);
            (known.address.as_str(), status)
        }));
        let mut changed = Vec::new();
        for (known, fault) in self.known.iter_mut().zip(faults) {
            if known.is_faulty != fault.is_some() {
                known.is_faulty = fault.is_some();
                changed.push((known.address.clone(), fault));
            }
        }
        let describe = |(address, fault): (String, Option<String>)| {
            let what = fault.as_ref().map_or("votes again".to_owned(), |reason| {
                format!("does not vote: {}", printable_reason(reason))
            });
            let (all, majority) = (self.nodes.count(), self.nodes.majority());
            let faulty = self.known.iter().filter(|known| known.is_faulty).count();
            Change {
                is_fault: fault.is_some(),
                text: format!(
                    "node {address} {what} ({} of {all} nodes are left, {majority} are needed)",
                    all - faulty
                ),
            }
        };
        changed.into_iter().map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lock::time::{SteadyMicros, UnixMicros};

    fn health(addresses: &str, former: Option<&Health>) -> Health {
        let addresses = addresses.split(',').map(str::to_owned).collect();
        Health::new(addresses, former).expect("some nodes")
    }

    fn votes(id: &str) -> Status {
        let clock = Reading::new(UnixMicros(9), SteadyMicros(1), SteadyMicros(2));
        Status::Votes {
            id: id.into(),
            clock,
        }
    }

    fn told(health: &mut Health, node: usize, status: Status) -> Vec<String> {
        let changes = health.heard(node, status);
        changes.into_iter().map(|change| change.text).collect()
    }

    #[test]
    fn a_fault_and_its_end_are_reported_once_also_across_a_change_of_the_list() {
        let mut first = health("a,b,c", None);
        assert_eq!(first.voting(), 0);
        assert!(told(&mut first, 0, votes("1")).is_empty());
        assert!(told(&mut first, 1, Status::Answers).is_empty());
        assert_eq!(
            told(&mut first, 2, Status::Fails("refused\n".to_owned())),
            [r"node c does not vote: refused\n (2 of 3 nodes are left, 2 are needed)"]
        );
        let mut next = health("c,b,a", Some(&first));
        assert_eq!(next.voting(), 2);
        assert!(told(&mut next, 0, Status::Fails("NOVOTE".to_owned())).is_empty());
        assert_eq!(
            told(&mut next, 0, votes("3")),
            ["node c votes again (3 of 3 nodes are left, 2 are needed)"]
        );
        assert!(told(&mut next, 0, votes("3")).is_empty());
        assert_eq!(spare(next.voting(), next.nodes()), 1);
    }

    #[test]
    fn a_server_under_two_addresses_counts_once() {
        let mut health = health("a,b,c", None);
        health.heard(2, votes("1"));
        health.heard(1, votes("2"));
        let lines = told(&mut health, 0, votes("1"));
        assert!(lines[0].starts_with("node c does not vote: is the same server as a"));
        assert_eq!((health.voting(), health.clocks().len()), (2, 2));
    }

    #[test]
    fn a_slow_node_gets_votes_as_long_as_the_others_are_a_majority() {
        let mut health = health("a,b,c", None);
        health.contacted(0, Contact::Late);
        assert!(!health.is_vote_futile(0));
        health.contacted(1, Contact::Late);
        assert!(health.is_vote_futile(0) && health.is_vote_futile(1));
        assert!(!health.is_vote_futile(2));
        health.contacted(1, Contact::Answered);
        assert!(!health.is_vote_futile(0));
    }
}
