//! The two levels of protection that `setup` and the doctor offer. A level is no setting of the server: best effort is
//! the module with its defaults.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    /// The module's defaults, which cover the usual failover and restart.
    BestEffort,
    /// Guards against a second holder in a crash or a failover. With replicas, that protection relies on timing.
    Strict,
}

impl Level {
    /// What the operator accepts with `--best-effort`.
    pub(crate) const RISK: &str = "At the best-effort level, a lost disk, a power cut or an unusual failover can give \
                                   a lock a second holder. The manual's failures.md says when, and what fencing \
                                   tokens still protect.";

    pub(crate) fn from_flag(best_effort: bool) -> Self {
        if best_effort {
            Self::BestEffort
        } else {
            Self::Strict
        }
    }
}
