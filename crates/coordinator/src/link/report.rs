//! The requests that a link takes, and its reports on them.

use redis::{Cmd, Value};
use std::rc::Rc;

/// The CLI compares a node's error in `LOCK.QINFO` with this whole text, to advise on `quorum.node-timeout`.
pub(super) const TIMED_OUT: &str = "timed out";

/// The reason in the reports on requests that the link has discarded by resetting a stalled connection.
pub(crate) const DISCARDED: &str = "timed out, and the connection was reset";

/// The result of a request to a node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Sent {
    /// The node sent a reply other than an error.
    Replied(Value),
    /// The request could not be sent, or the node replied with an error.
    Failed(String),
    /// The node may or may not have executed the request.
    Unknown(String),
}

impl Sent {
    /// Classifies a reply as success or error.
    pub(crate) fn of(value: Value) -> Self {
        match value {
            Value::ServerError(error) => {
                let detail = without_arguments(error.details().unwrap_or_default());
                Self::Failed(format!("{} {detail}", error.code()))
            }
            value => Self::Replied(value),
        }
    }
}

/// Cuts the error for an unknown command before its arguments. Those of `HELLO` include the password, and a client could
/// take the words of a key for the node's own.
fn without_arguments(error: &str) -> &str {
    error
        .split_once(", with args")
        .map_or(error, |(start, _)| start)
}

/// A link's report on a request. Each request gets either `Final`, or `Overdue` followed by `Late` or `Unsent`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Report {
    Final(Sent),
    /// The request has timed out, or is stuck behind a slow connection attempt. A second report will follow. Carries
    /// the `Failed` or `Unknown` result that the coordinator uses if it does not wait for that report.
    Overdue(Sent),
    /// The result of an overdue request, and its approximate latency in microseconds.
    Late(Sent, u64),
    /// The request became overdue while the link was connecting. The login has now completed, but the request was not
    /// sent, because the caller may no longer want it.
    Unsent,
}

/// A request to a node. Its `tag` identifies it in the link's reports.
pub(crate) struct Outbound<T> {
    pub(crate) tag: T,
    pub(crate) command: Rc<Cmd>,
    /// Whether it is safe to resend the request after a broken connection.
    pub(crate) may_repeat: bool,
}
