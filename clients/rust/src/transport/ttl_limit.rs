//! The longest lease that the server allows, as its refusals tell.

use std::sync::Mutex;
use std::time::Duration;

use redis::RedisError;
use tokio::time::Instant;

use crate::protocol::{Settings, TTL_LIMIT_MEMORY, allowed_ttl};
use crate::runtime::locked;

/// Remembered so that a free lock takes one request, and forgotten in case the limit was raised.
#[derive(Default)]
pub(crate) struct TtlLimit(Mutex<Option<(Duration, Instant)>>);

impl TtlLimit {
    /// The `ttl` for a first request.
    pub(crate) fn first_ttl(&self, settings: Settings) -> Duration {
        match *locked(&self.0) {
            Some((limit, learned))
                if settings.follows_limit && learned.elapsed() < TTL_LIMIT_MEMORY =>
            {
                limit.max(settings.min_hold).min(settings.ttl)
            }
            _ => settings.ttl,
        }
    }

    /// Shortens a `ttl` that follows the limit, if `error` refused it as too long. Returns whether
    /// to ask again.
    pub(crate) fn follow(&self, error: &RedisError, settings: &mut Settings) -> bool {
        match allowed_ttl(error, *settings) {
            Some(limit)
                if settings.follows_limit && (settings.min_hold..settings.ttl).contains(&limit) =>
            {
                *locked(&self.0) = Some((limit, Instant::now()));
                settings.ttl = limit;
                true
            }
            _ => false,
        }
    }
}
