//! Learns the longest lease that the server allows from the server's refusals.

use std::sync::Mutex;
use std::time::Duration;

use redis::RedisError;
use tokio::time::Instant;

use crate::protocol::{Settings, TTL_LIMIT_MEMORY, allowed_ttl};
use crate::runtime::locked;

/// The server's limit, and when it was learned. Remembering it lets a free lock be acquired with
/// one request. It is forgotten after `TTL_LIMIT_MEMORY`, in case the operator has raised it.
#[derive(Default)]
pub(crate) struct TtlLimit(Mutex<Option<(Duration, Instant)>>);

impl TtlLimit {
    /// The `ttl` for an acquisition's first request. A default `ttl` is lowered to the remembered
    /// limit.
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

    /// Lowers `settings.ttl` to the server's limit if `error` refused it as too long and the
    /// application did not set it. Returns whether the request should be sent again.
    pub(crate) fn follow(&self, error: &RedisError, settings: &mut Settings) -> bool {
        match allowed_ttl(error) {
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
