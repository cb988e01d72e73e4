//! Marks the keys of held locks as just used, while the server may evict keys by LRU or LFU.

use super::key::key_deadline;
use super::{ServerKeyspace, has_module_format};
use lock::name::Lock;
use lock::time::UnixMillis;

impl ServerKeyspace<'_> {
    /// Call it after a grant or renewal. Under LFU, a new key would be among the first to go.
    pub(super) fn keep_hot(&mut self, lock: Lock<'_>) {
        if let Some(held) = &self.held_keys {
            held.borrow_mut().insert(lock);
            self.open(lock).mark_hot();
        }
    }

    /// Call it after a release.
    pub(super) fn stop_keeping_hot_if_free(&mut self, lock: Lock<'_>) {
        if let Some(held) = self.held_keys.clone()
            && self.open(lock).kind().is_none()
        {
            held.borrow_mut().remove(lock);
        }
    }

    /// Marks the key if it still has a lock, and returns whether it does.
    pub(crate) fn mark_hot_if_held(&mut self, lock: Lock<'_>, now: UnixMillis) -> bool {
        let key = self.peek(lock);
        let is_held =
            has_module_format(&key) && key_deadline(&key).is_none_or(|it| !it.has_expired(now));
        if is_held {
            key.mark_hot();
        }
        is_held
    }
}
