//! The errors that a command answers with.

use module_api::Failure;

/// An error answer. Its text is the reply, and the first word of that its code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Argument(#[from] arguments::Error),
    #[error("NOQUORUM {0}")]
    NoQuorum(String),
    #[error("ERR quorum.nodes is not set")]
    NoNodes,
    #[error("ERR a quorum can't be asked in a transaction or a script")]
    WithoutConnection,
    #[error("ERR LIMIT can't be kept over a quorum: two majorities can each see room")]
    Limit,
    #[error(
        "ERR ttl is too short for a quorum: the clocks of its nodes may differ by as much; give it in milliseconds"
    )]
    TtlTooShort,
    #[error("QUEUEFULL as many clients wait as {0} allows")]
    Full(&'static str),
}

impl Failure for Error {
    fn is_wrong_arity(&self) -> bool {
        *self == Self::Argument(arguments::Error::WrongArity)
    }
}
