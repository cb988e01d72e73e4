//! The failover safety rules. They are named so that the model can disable each one, and show what it prevents.

use super::rejection::Rejection;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    MaxTtl,
    NotQuiet,
    NoTransaction,
    OnePrimary,
    OneSuccessor,
    FreshMajority,
    Synced,
    Addressee,
    SameHistory,
    WholeHistory,
    Majority,
    ShortGap,
    LagMargin,
    Clocks,
    Tokens,
    NoStrangers,
    LostMajority,
    Stall,
    OwnHistory,
    NoOldSnapshot,
    ShortBreak,
    FreshAcknowledgement,
    FreshRequest,
    FreshCountdown,
    WholeQuietTime,
    ThirdServer,
    UnseenServer,
    RestartedPrimary,
}

#[cfg(test)]
thread_local! {
    pub(super) static REMOVED: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

impl Rule {
    /// Whether this rule is enforced. Only the model tests ever disable a rule.
    pub(super) fn applies(self) -> bool {
        #[cfg(test)]
        let removed = REMOVED.get();
        #[cfg(not(test))]
        let removed = None;
        removed != Some(self)
    }

    pub(super) fn require(self, holds: bool, otherwise: Rejection) -> Result<(), Rejection> {
        if holds || !self.applies() {
            Ok(())
        } else {
            Err(otherwise)
        }
    }
}
