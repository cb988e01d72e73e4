//! The traits through which the package uses a Redis library.

#[cfg(feature = "testing")]
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use redis::{Cmd, RedisError, RedisResult, Value};

/// Gives the package access to a server or cluster through the application's Redis client.
pub(crate) trait Adapter: Send + Sync {
    fn send<'a>(&'a self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>>;

    /// Connects to the current primary. Returns whether the subscriber must reconnect as well.
    fn look_up_primary(&self) -> BoxFuture<'_, RedisResult<bool>>;

    fn subscribe<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, RedisResult<Subscription>>;

    /// Returns the index of the server that owns the key, according to the last known topology.
    fn server_of(&self, _key: &str) -> usize {
        0
    }

    /// Returns a dialer for the server that probably owns the key. It is used to find out why that
    /// server does not reply.
    fn dialer_for<'a>(&'a self, _key: &'a str) -> BoxFuture<'a, Option<Box<dyn Dialer>>> {
        Box::pin(async { None })
    }

    /// Registers a holder to be told at once when a test revokes its grant. Only `MemoryServer`
    /// does this, since a real server does not notify holders.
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
    /// The payloads of the messages. The stream ends when the connection breaks.
    pub(crate) messages: BoxStream<'static, String>,
    pub(crate) ping: Ping,
}

/// Opens connections to one server, which the package does not share with the application.
pub(crate) trait Dialer: Send + Sync {
    fn dial(&self) -> BoxFuture<'static, RedisResult<Box<dyn Connection>>>;

    fn address(&self) -> String;

    /// Returns the error to report if connecting times out, or `None` if there is no better
    /// explanation than "no reply".
    fn unfinished_handshake(&self) -> Option<RedisError> {
        None
    }
}

/// A single connection that closes when it is dropped. It never reconnects or resends a command.
pub(crate) trait Connection: Send {
    fn send<'a>(&'a mut self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>>;
}
