//! What the package needs of a Redis library.

#[cfg(feature = "testing")]
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use redis::{Cmd, RedisError, RedisResult, Value};

/// The application's way to a server or cluster.
pub(crate) trait Adapter: Send + Sync {
    fn send<'a>(&'a self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>>;

    /// Connects to the current primary. Returns whether the subscriber has to follow.
    fn look_up_primary(&self) -> BoxFuture<'_, RedisResult<bool>>;

    fn subscribe<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, RedisResult<Subscription>>;

    /// Numbers the server that probably has a key.
    fn server_of(&self, _key: &str) -> usize {
        0
    }

    /// Connects to the server that probably has a key, to find out why no reply comes.
    fn dialer_for<'a>(&'a self, _key: &'a str) -> BoxFuture<'a, Option<Box<dyn Dialer>>> {
        Box::pin(async { None })
    }

    /// Tells the holder at once when a test revokes this grant. A real server tells nobody.
    #[cfg(feature = "testing")]
    fn report_revocation(&self, _key: &str, _token: u64, _holder: Arc<dyn Revocable>) {}
}

#[cfg(feature = "testing")]
pub(crate) trait Revocable: Send + Sync {
    fn revoke(&self);
}

/// Sends `PING` on the connection of a subscription.
pub(crate) type Ping = Box<dyn FnMut() -> BoxFuture<'static, RedisResult<Value>> + Send>;

pub(crate) struct Subscription {
    /// Ends when the connection breaks.
    pub(crate) messages: BoxStream<'static, String>,
    pub(crate) ping: Ping,
}

/// Opens connections of the package's own to one server.
pub(crate) trait Dialer: Send + Sync {
    fn dial(&self) -> BoxFuture<'static, RedisResult<Box<dyn Connection>>>;

    fn address(&self) -> String;

    /// What to report if a call's time ends while it connects, where that says more than "no reply".
    fn unfinished_handshake(&self) -> Option<RedisError> {
        None
    }
}

/// Closes when it is dropped, never reconnects, and sends nothing again.
pub(crate) trait Connection: Send {
    fn send<'a>(&'a mut self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>>;
}
