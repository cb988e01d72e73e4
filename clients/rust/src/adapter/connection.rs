//! Adapters for the connections of redis-rs.

use std::any::Any;
use std::io;
use std::sync::Mutex;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use redis::aio::{
    ConnectionLike, ConnectionManager, ConnectionManagerConfig, MultiplexedConnection, PubSub,
};
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, ErrorKind, RedisConnectionInfo, RedisError,
    RedisResult, Value, cmd,
};

use super::contract::{Adapter, Connection, Dialer, Subscription};
use crate::protocol::{CONNECT_TIMEOUT, cannot_serve, timed_out};
use crate::runtime::locked;

/// Opens further connections for [`Locks`](crate::Locks). `C` is the type of the application's
/// connection. The source is usually the client that opened that connection.
pub trait Source<C>: Send + Sync + 'static {
    /// Replaces a connection that is broken or silent, or whose server is no longer the primary.
    fn reconnect(&self, broken: C) -> impl Future<Output = RedisResult<C>> + Send;

    /// Opens a pub/sub connection, on which waiters are notified of their turn.
    fn pubsub(&self) -> impl Future<Output = RedisResult<PubSub>> + Send;
}

/// Connects without the timeouts of redis-rs, which are too short for a slow link. The caller must
/// apply its own time limit.
async fn connect(client: &Client) -> RedisResult<MultiplexedConnection> {
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    client
        .get_multiplexed_async_connection_with_config(&config)
        .await
}

impl Source<MultiplexedConnection> for Client {
    async fn reconnect(&self, broken: MultiplexedConnection) -> RedisResult<MultiplexedConnection> {
        let new = connect(self).await?;
        Ok(if_authenticated(new).await.unwrap_or(broken))
    }

    async fn pubsub(&self) -> RedisResult<PubSub> {
        self.get_async_pubsub().await
    }
}

/// A connection manager reconnects by itself after a disconnect, but not after a timeout or a
/// `READONLY` error. So `reconnect` creates a new manager.
impl Source<ConnectionManager> for Client {
    async fn reconnect(&self, broken: ConnectionManager) -> RedisResult<ConnectionManager> {
        // Turn off the manager's own retries, which would hide the reason why it cannot connect.
        let config = ConnectionManagerConfig::new()
            .set_number_of_retries(0)
            .set_connection_timeout(Some(CONNECT_TIMEOUT))
            .set_response_timeout(None);
        let new = self.get_connection_manager_with_config(config).await?;
        Ok(if_authenticated(new).await.unwrap_or(broken))
    }

    async fn pubsub(&self) -> RedisResult<PubSub> {
        self.get_async_pubsub().await
    }
}

/// Returns the new connection unless the server answers it with `NOAUTH`. That happens if the
/// application authenticated its connection by hand, and the old connection must then be kept.
async fn if_authenticated<C: ConnectionLike>(mut connection: C) -> Option<C> {
    match cmd("PING").exec_async(&mut connection).await {
        Err(error) if error.code() == Some("NOAUTH") => None,
        _ => Some(connection),
    }
}

/// This needs the feature `sentinel`.
#[cfg(feature = "sentinel")]
impl Source<MultiplexedConnection> for tokio::sync::Mutex<redis::sentinel::SentinelClient> {
    async fn reconnect(&self, broken: MultiplexedConnection) -> RedisResult<MultiplexedConnection> {
        let primary = self.lock().await.async_get_client().await?;
        primary.reconnect(broken).await
    }

    async fn pubsub(&self) -> RedisResult<PubSub> {
        let primary = self.lock().await.async_get_client().await?;
        primary.get_async_pubsub().await
    }
}

pub(crate) struct SourceAdapter<C, S> {
    connection: Mutex<C>,
    source: S,
}

impl<C, S> SourceAdapter<C, S> {
    pub(crate) fn new(source: S, connection: C) -> Self {
        let connection = Mutex::new(connection);
        Self { connection, source }
    }
}

impl<C, S> Adapter for SourceAdapter<C, S>
where
    C: ConnectionLike + Clone + Send + Sync + 'static,
    S: Source<C>,
{
    fn send<'a>(&'a self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>> {
        let mut connection = locked(&self.connection).clone();
        Box::pin(async move { command.query_async(&mut connection).await })
    }

    fn look_up_primary(&self) -> BoxFuture<'_, RedisResult<bool>> {
        let broken = locked(&self.connection).clone();
        Box::pin(async move {
            let new = self.source.reconnect(broken).await?;
            *locked(&self.connection) = new;
            Ok(true)
        })
    }

    fn subscribe<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, RedisResult<Subscription>> {
        Box::pin(async { subscribe(self.source.pubsub().await?, channel).await })
    }

    fn dialer_for<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Option<Box<dyn Dialer>>> {
        Box::pin(async {
            let client: &Client = (&self.source as &dyn Any).downcast_ref()?;
            Some(Box::new(client.clone()) as Box<dyn Dialer>)
        })
    }
}

pub(super) async fn subscribe(mut connection: PubSub, channel: &str) -> RedisResult<Subscription> {
    connection.subscribe(channel).await?;
    let (sink, messages) = connection.split();
    let texts =
        messages.map(|message| String::from_utf8_lossy(message.get_payload_bytes()).into_owned());
    Ok(Subscription {
        messages: texts.boxed(),
        ping: Box::new(move || {
            let mut sink = sink.clone();
            Box::pin(async move { sink.ping().await })
        }),
    })
}

/// Repeats a failed `AUTH` to find its real cause, and returns that error if it is transient.
/// redis-rs 1.8.1 and older report every error reply to `AUTH` as a wrong password, even when the
/// server has reached `maxclients`.
async fn other_than_login(client: &Client) -> Option<RedisError> {
    let info = client.get_connection_info();
    let login = (
        info.redis_settings().username(),
        info.redis_settings().password()?,
    );
    let anonymous = info
        .clone()
        .set_redis_settings(RedisConnectionInfo::default());
    let attempt = async {
        let mut connection = connect(&Client::open(anonymous)?).await?;
        cmd("AUTH").arg(login).exec_async(&mut connection).await
    };
    match attempt.await {
        // The password is right, so the first failure was temporary. Report it as a transient
        // error.
        Ok(()) => Some(io::Error::from(io::ErrorKind::ConnectionRefused).into()),
        Err(error) => cannot_serve(&error).then_some(error),
    }
}

impl Dialer for Client {
    fn dial(&self) -> BoxFuture<'static, RedisResult<Box<dyn Connection>>> {
        let client = self.clone();
        Box::pin(async move {
            match connect(&client).await {
                Ok(connection) => Ok(Box::new(connection) as Box<dyn Connection>),
                Err(error)
                    if error.kind() == ErrorKind::AuthenticationFailed
                        && error.code().is_none() =>
                {
                    Err(other_than_login(&client).await.unwrap_or(error))
                }
                Err(error) => Err(error),
            }
        })
    }

    fn address(&self) -> String {
        self.get_connection_info().addr().to_string()
    }

    /// A port without TLS reads the TLS handshake as the start of a command and waits for the rest,
    /// so that mistake shows up only as a timeout.
    fn unfinished_handshake(&self) -> Option<RedisError> {
        let address = self.get_connection_info().addr();
        matches!(address, ConnectionAddr::TcpTls { .. }).then(|| {
            timed_out(format!(
                "the TLS handshake with {address} did not finish: that port does not use TLS, or \
                 the server is silent"
            ))
        })
    }
}

impl Connection for MultiplexedConnection {
    fn send<'a>(&'a mut self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>> {
        Box::pin(command.query_async(self))
    }
}
