//! Builds the replies to clients.

use super::clients::Message;
use super::error::Error;
use super::job::Finished;
use lock::rules;
use lock::token::Token;
use module_api::Reply;
use quorum::health::spare;
use quorum::info::{NodeInfo, State, state};
use quorum::reasons;
use quorum::round::{Nodes, Outcome};
use std::time::Duration;

/// Converts the result of a request into its reply.
pub(crate) fn reply_to(message: &Message) -> Result<Reply, Error> {
    let done = &message.done;
    let (outcome, failures) = match &done.result {
        Finished::Round(outcome, failures) => (outcome, failures),
        Finished::Info {
            infos,
            faults,
            nodes,
        } => return Ok(describe(infos, faults, *nodes)),
        Finished::NoNodes => return Err(Error::NoNodes),
    };
    let ended = |done: rules::ReleaseOrRenewResult| Ok(Reply::Integer((done as i8).into()));
    match *outcome {
        Outcome::Acquired { token, validity } => {
            let mut reply = vec![token_reply(token), Reply::unsigned(validity)];
            reply.extend(done.owner.clone().map(Reply::Bulk));
            Ok(Reply::Array(reply))
        }
        Outcome::NotAcquired => Ok(Reply::Nil),
        Outcome::Renewed { validity, .. } => Ok(Reply::unsigned(validity)),
        Outcome::Released => ended(rules::ReleaseOrRenewResult::Applied),
        Outcome::NotYours => ended(rules::ReleaseOrRenewResult::NotYours),
        Outcome::NoLock => ended(rules::ReleaseOrRenewResult::NoLock),
        Outcome::NoQuorum(counts) => Err(Error::NoQuorum(reasons::describe(counts, failures))),
    }
}

fn token_reply(token: Token) -> Reply {
    Reply::unsigned(token.get())
}

/// Builds the reply to `LOCK.QINFO`: the majority's view of the lock, then each node's. The majority's `ttl` is in
/// milliseconds, or -1 if the lock never expires, or -2 if it is not known to be held.
fn describe(nodes: &[NodeInfo], faults: &[Option<String>], quorum: Nodes) -> Reply {
    let (state, held) = match state(nodes, quorum) {
        State::Held(lock) => ("held", Some(lock)),
        State::Free => ("free", None),
        State::Unknown => ("unknown", None),
    };
    let mode = held.as_ref().map(|held| {
        if held.is_shared {
            "shared"
        } else {
            "exclusive"
        }
    });
    let token = held.as_ref().and_then(|held| held.token);
    let ttl = held.as_ref().map_or(-2, |held| held.ttl);
    let owners = held.map_or_else(Vec::new, |held| held.owners);
    let reachable = nodes.iter().filter(|node| node.lock.is_ok()).count();
    let voting = faults.iter().filter(|fault| fault.is_none()).count();
    let each = nodes.iter().zip(faults);
    let each = each.map(|(node, fault)| describe_node(node, fault.as_ref()));
    Reply::fields([
        ("state", Reply::Word(state)),
        ("mode", mode.map_or(Reply::Nil, Reply::Word)),
        (
            "owners",
            Reply::Array(owners.into_iter().map(Reply::Bulk).collect()),
        ),
        ("token", token.map_or(Reply::Nil, token_reply)),
        ("ttl", Reply::Integer(ttl)),
        ("reachable", Reply::count(reachable)),
        ("majority", Reply::count(quorum.majority())),
        ("nodes", Reply::Array(each.collect())),
        ("voting", Reply::count(voting)),
        ("spare", Reply::count(spare(voting, quorum))),
    ])
}

/// Builds one node's entry in the reply to `LOCK.QINFO`. `fault` is the reason why the node does not vote.
fn describe_node(node: &NodeInfo, fault: Option<&String>) -> Reply {
    let text = |text: &String| Reply::Bulk(text.clone().into_bytes());
    let millis =
        |time: Duration| Reply::unsigned(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let lock = node.lock.as_ref().ok();
    let token = lock.and_then(|lock| lock.token);
    let owners = lock.map_or_else(Vec::new, |lock| lock.owners.clone());
    Reply::fields([
        ("node", Reply::Bulk(node.address.clone().into_bytes())),
        ("error", node.lock.as_ref().err().map_or(Reply::Nil, text)),
        (
            "latency-us",
            Reply::unsigned(u64::try_from(node.latency.as_micros()).unwrap_or(u64::MAX)),
        ),
        (
            "owners",
            Reply::Array(owners.into_iter().map(Reply::Bulk).collect()),
        ),
        ("token", token.map_or(Reply::Nil, token_reply)),
        (
            "ttl",
            lock.map_or(Reply::Nil, |lock| Reply::Integer(lock.ttl)),
        ),
        ("vote-error", fault.map_or(Reply::Nil, text)),
        ("slow-vote-ms", node.slow_vote.map_or(Reply::Nil, millis)),
    ])
}
