//! Asks all nodes what they say of a lock, and whether they vote.

use super::job::{Done, Finished, Job, Number};
use super::watch::status_request;
use super::{Coordinator, Tag, What};
use crate::link::{Outbound, Sent};
use crate::requests::{info_command, info_of};
use lock::time::SteadyMicros;
use quorum::health::{Status, faults};
use quorum::info::NodeInfo;
use std::rc::Rc;
use std::time::Duration;

/// What the nodes have said so far.
pub(super) struct Survey {
    number: Number,
    start: SteadyMicros,
    infos: Vec<Option<NodeInfo>>,
    statuses: Vec<Option<Status>>,
}

impl Coordinator {
    /// Asks all nodes at once.
    pub(super) fn survey(&mut self, number: Number, job: &Job, now: SteadyMicros) {
        let round = self.next_round();
        let command = Rc::new(info_command(job));
        let count = self.nodes.count();
        for node in 0..count {
            let what = What::Info;
            self.outgoing.push(Outbound {
                tag: Tag { round, node, what },
                command: Rc::clone(&command),
                may_repeat: true,
            });
            self.outgoing
                .push(status_request(round, node, What::Status));
        }
        let survey = Survey {
            number,
            start: now,
            infos: (0..count).map(|_| None).collect(),
            statuses: vec![None; count],
        };
        self.surveys.insert(round, survey);
    }

    /// Notes one of the two answers of a node. The client is told when every node has answered, or will not.
    pub(super) fn surveyed(&mut self, tag: Tag, sent: Sent, now: SteadyMicros) {
        let Some(mut survey) = self.surveys.remove(&tag.round) else {
            return;
        };
        if matches!(tag.what, What::Status) {
            if let Some(status) = survey.statuses.get_mut(tag.node) {
                *status = Some(self.note_status(tag.node, sent, survey.start, now));
            }
        } else if let Some(info) = survey.infos.get_mut(tag.node) {
            *info = Some(NodeInfo {
                address: self.addresses.get(tag.node).cloned().unwrap_or_default(),
                latency: Duration::from_micros(now.0.saturating_sub(survey.start.0)),
                lock: info_of(sent),
            });
        }
        if survey.infos.iter().any(Option::is_none) || survey.statuses.contains(&None) {
            self.surveys.insert(tag.round, survey);
            return;
        }
        let addresses = self.addresses.iter().map(String::as_str);
        let result = Finished::Info {
            infos: survey.infos.into_iter().flatten().collect(),
            faults: faults(addresses.zip(survey.statuses.iter().flatten())),
            nodes: self.nodes,
        };
        self.done.push(Done {
            number: survey.number,
            owner: None,
            result,
        });
    }
}
