//! The commands' error replies.

use module_api::Failure;

/// An error reply. The first word of its text is the error code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Argument(#[from] arguments::Error),
    #[error("NOQUORUM {0}")]
    NoQuorum(String),
    #[error("ERR quorum.nodes is not set")]
    NoNodes,
    #[error("ERR quorum commands can't run in a transaction or a script")]
    WithoutConnection,
    #[error("ERR this server can't block a subscribed connection; use another connection")]
    Subscribed,
    #[error("ERR LIMIT is not supported on a quorum")]
    Limit,
    #[error("ERR LIMIT and PERMITS are not supported on a quorum")]
    Permits,
    #[error(
        "ERR ttl is too short for a quorum: it must exceed the allowance for clock drift; ttl is in milliseconds"
    )]
    TtlTooShort,
    #[error("QUEUEFULL too many waiters ({0} reached)")]
    Full(&'static str),
}

impl Failure for Error {
    fn is_wrong_arity(&self) -> bool {
        *self == Self::Argument(arguments::Error::WrongArity)
    }
}
