//! Connects the client package to the servers that the user named.

use super::options::Options;
use crate::connect::{Connection, Mode, Node, TIMEOUT, Target, cluster};
use crate::failure::{Failure, Result, status};
use redis::aio::{MultiplexedConnection, PubSub};
use redis::cluster::ClusterClient;
use redis::{AsyncConnectionConfig, Client, RedisResult, Value, cmd};
use redis_lock_client::{Locks, Source};
use std::io;
use tokio::task::spawn_blocking;

/// Blocks the runtime while it looks for the server. Nothing else runs yet.
pub(super) async fn connect(target: &Target, is_quorum: bool) -> Result<Locks> {
    if is_quorum {
        // The package connects lazily, and would retry a wrong address for the whole wait.
        target.connect_to_coordinator()?;
        let coordinators: RedisResult<Vec<Client>> =
            target.seeds.iter().map(Node::client).collect();
        return Ok(Locks::quorum(coordinators?));
    }
    let server = target.connect()?;
    ensure_primary(&server)?;
    let client = server.node.client()?;
    if server.mode == Mode::Cluster {
        let mut cluster = ClusterClient::builder([server.node.0]).connection_timeout(TIMEOUT);
        if let Some(certificates) = &target.certificates {
            cluster = cluster.certs(certificates.clone());
        }
        let locks = tokio::time::timeout(TIMEOUT * 2, Locks::cluster(cluster.build()?, client));
        return Ok(locks
            .await
            .unwrap_or_else(|elapsed| Err(io::Error::from(elapsed).into()))?);
    }
    // The package limits the time of each request.
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(TIMEOUT))
        .set_response_timeout(None);
    let connection = client
        .get_multiplexed_async_connection_with_config(&config)
        .await?;
    Ok(match target.service {
        Some(_) => Locks::new(Sentinels(target.clone()), connection),
        None => Locks::new(client, connection),
    })
}

/// Only the replicas of a cluster redirect to their primary.
pub(super) fn ensure_primary(server: &Connection) -> Result<()> {
    if server.is_replica && server.mode != Mode::Cluster {
        let message = format!("{} is a replica: give the URL of its primary", server.node);
        return Err(Failure::new(status::UNREACHABLE, message));
    }
    Ok(())
}

pub(super) enum Probe {
    Busy,
    /// The probe has held the lock for a millisecond.
    Granted,
}

/// Fails if the server refuses to grant at all. The package's last request gives up its place, and
/// gets nil also from a server that is quiet; a plain request gets the reason.
pub(super) async fn probe(target: &Target, options: &Options) -> Result<Probe> {
    let mut request = cmd("LOCK.ACQUIRE");
    request
        .arg((&options.key, "*", 1))
        .arg(options.shared.then_some("SHARED"))
        .arg(options.limit.map(|limit| ("LIMIT", limit)));
    let send = move |target: &Target| cluster::route(&mut target.connect()?, &request);
    Ok(match in_thread(target, send).await? {
        Value::Nil => Probe::Busy,
        _ => Probe::Granted,
    })
}

/// Keeps blocking requests from delaying signals and renewals.
pub(super) async fn in_thread<T: Send + 'static>(
    target: &Target,
    work: impl FnOnce(&Target) -> Result<T> + Send + 'static,
) -> Result<T> {
    let target = target.clone();
    spawn_blocking(move || work(&target))
        .await
        .map_err(io::Error::from)?
}

/// Asks the Sentinels again for each new connection, in the same way as for the first.
struct Sentinels(Target);

impl Sentinels {
    async fn primary(&self) -> RedisResult<Client> {
        in_thread(&self.0, Target::connect)
            .await
            .map_err(|failure| io::Error::other(failure.to_string()))?
            .node
            .client()
    }
}

impl Source<MultiplexedConnection> for Sentinels {
    async fn reconnect(&self, broken: MultiplexedConnection) -> RedisResult<MultiplexedConnection> {
        self.primary().await?.reconnect(broken).await
    }

    async fn pubsub(&self) -> RedisResult<PubSub> {
        self.primary().await?.get_async_pubsub().await
    }
}
