//! Connects the client library to the servers that the user named.

use super::options::Options;
use super::warnings::report_endless_key;
use crate::connect::{Connection, Mode, Node, TIMEOUT, Target, cluster};
use crate::deployment::coordinator;
use crate::failure::{Failure, Result, report, status};
use crate::reply::number_field;
use redis::aio::{MultiplexedConnection, PubSub};
use redis::cluster::ClusterClient;
use redis::{AsyncConnectionConfig, Client, RedisResult, Value, cmd};
use redis_lock_client::{Locks, Source};
use std::io;
use tokio::task::spawn_blocking;

/// Connects the client library. Finding the server blocks the runtime, which is harmless because there is no lease to
/// renew yet.
pub(super) async fn connect(target: &Target, options: &Options) -> Result<Locks> {
    if options.quorum {
        // Check the address now. The client library connects lazily, and would retry a wrong address for ever if the
        // wait is unlimited.
        target.connect_to_coordinator()?;
        let coordinators: RedisResult<Vec<Client>> =
            target.seeds.iter().map(Node::client).collect();
        return Ok(Locks::quorum(coordinators?));
    }
    let mut server = target.connect_as_job()?;
    ensure_primary(&server)?;
    if !options.local {
        warn_of_quorum(&mut server);
    }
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
    // No response timeout is needed: the client library sets its own for each request.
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

/// Warns if the server is a coordinator of a quorum, although `--quorum` was not given. Each host of the quorum would
/// then grant the lock independently. The check is skipped if the ACL user may not run `INFO`.
fn warn_of_quorum(server: &mut Connection) {
    if server.is_coordinator
        && let Ok(info) = server.call(cmd("INFO").arg("quorum"))
        && coordinator::has_nodes(&info)
    {
        report(format!(
            "{} is part of a quorum, but this lock is on that server alone, so other hosts may run the job too: add \
             --quorum, or --local if you mean that",
            server.node
        ));
    }
}

/// Fails on a replica, except in a cluster, where replicas redirect clients to their primary.
pub(super) fn ensure_primary(server: &Connection) -> Result<()> {
    if server.is_replica && server.mode != Mode::Cluster {
        let message = format!("{} is a replica: give the URL of its primary", server.node);
        return Err(Failure::new(status::UNREACHABLE, message));
    }
    Ok(())
}

pub(super) enum Probe {
    Busy,
    /// The lock was available, and the probe acquired it with a lease of 1 ms.
    Granted,
}

/// Sends a plain `LOCK.ACQUIRE` to check that the lock is really busy. Fails if the server rejects the request.
///
/// The client library also reports "busy" in the quiet time, when the server pauses grants after a restart or failover.
/// A plain request then gets a `QUIET` error if the lock is free and nobody is waiting for it.
pub(super) async fn probe(target: &Target, options: &Options) -> Result<Probe> {
    let mut request = cmd("LOCK.ACQUIRE");
    request
        .arg((&options.key, "*", 1))
        .arg(options.shared.then_some("SHARED"))
        .arg(options.limit.map(|limit| ("LIMIT", limit)))
        .arg(
            options
                .several_permits()
                .map(|permits| ("PERMITS", permits)),
        );
    let key = options.key.clone();
    let send = move |target: &Target| {
        let mut server = target.connect_as_job()?;
        if cluster::route(&mut server, &request)? != Value::Nil {
            return Ok(Probe::Granted);
        }
        warn_of_endless_key(&mut server, &key);
        Ok(Probe::Busy)
    };
    in_thread(target, send).await
}

/// Warns if the key never expires, since it could block the job for ever. The key may even hold unrelated data, because
/// the module treats any string as a lock. The check is skipped if the ACL user may not run `LOCK.INFO`.
fn warn_of_endless_key(server: &mut Connection, key: &str) {
    let info = server.call(cmd("LOCK.INFO").arg(key));
    if info.is_ok_and(|info| number_field(&info, "ttl") == Some(-1)) {
        report_endless_key(format!(
            "{key}: the job is skipped for as long as this key exists, and it has no expiry: it holds other data, or \
             a lock of other software. Use another key"
        ));
    }
}

/// Runs blocking `work` on another thread, so that it cannot delay signals and renewals.
pub(super) async fn in_thread<T: Send + 'static>(
    target: &Target,
    work: impl FnOnce(&Target) -> Result<T> + Send + 'static,
) -> Result<T> {
    let target = target.clone();
    spawn_blocking(move || work(&target))
        .await
        .map_err(io::Error::from)?
}

/// A connection source that asks the Sentinels for the current primary on every reconnect.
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
