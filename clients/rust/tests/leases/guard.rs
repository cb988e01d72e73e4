//! A wrapper that lets a case treat a guard of one key and a guard of several keys alike.

use futures_util::FutureExt;

use crate::{Error, LockGuard, MultiLockGuard};

pub(super) enum Guard {
    One(LockGuard),
    Several(MultiLockGuard),
}

impl Guard {
    pub(super) fn tokens(&self) -> String {
        match self {
            Self::One(guard) => guard.token().to_string(),
            Self::Several(guard) => {
                let tokens: Vec<_> = guard.tokens().values().map(u64::to_string).collect();
                tokens.join(" ")
            }
        }
    }

    /// Whether the lock is held according to `lost`, `is_held` and `expires_at`, in that order.
    pub(super) fn is_held(&self) -> [bool; 3] {
        let is_untold = self.lost().now_or_never().is_none();
        match self {
            Self::One(guard) => [is_untold, guard.is_held(), guard.expires_at().is_some()],
            Self::Several(guard) => [is_untold, guard.is_held(), guard.expires_at().is_some()],
        }
    }

    pub(super) fn loss_cause(&self) -> Option<String> {
        match self {
            Self::One(guard) => guard.loss_cause(),
            Self::Several(guard) => guard.loss_cause(),
        }
    }

    pub(super) async fn lost(&self) {
        match self {
            Self::One(guard) => guard.lost().await,
            Self::Several(guard) => guard.lost().await,
        }
    }

    pub(super) async fn release(self) -> Result<(), Error> {
        match self {
            Self::One(guard) => guard.release().await,
            Self::Several(guard) => guard.release().await,
        }
    }
}
