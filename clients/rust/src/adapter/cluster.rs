//! The adapter for a cluster.
//!
//! redis-rs routes the commands, but it never gives up on a silent node, and its cluster connection
//! can subscribe only with RESP3. This adapter therefore tracks the nodes itself, to ask them about
//! a failover and to subscribe on any of them.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Once};

use futures_util::future::{BoxFuture, join_all};
use redis::aio::{ConnectionLike, PubSub};
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::{
    Client, Cmd, ConnectionAddr, ConnectionInfo, RedisResult, Value, cmd, from_redis_value_ref,
};

use super::connection::{Source, subscribe};
use super::contract::{Adapter, Dialer, Subscription};
use crate::protocol::CONNECT_TIMEOUT;
use crate::runtime::{locked, within};

const SLOTS: u16 = 16384;

/// The client may point to any node, because a cluster forwards published messages to all nodes.
impl Source<ClusterConnection> for Client {
    fn reconnect(
        &self,
        broken: ClusterConnection,
    ) -> impl Future<Output = RedisResult<ClusterConnection>> + Send {
        std::future::ready(Ok(broken))
    }

    async fn pubsub(&self) -> RedisResult<PubSub> {
        self.get_async_pubsub().await
    }
}

type Address = (String, u16);

#[derive(Clone, Default)]
struct Topology {
    nodes: BTreeSet<Address>,
    /// The primary of each slot range, indexed by the range's first slot.
    primaries: BTreeMap<u16, Address>,
}

impl Topology {
    async fn load(mut connection: impl ConnectionLike) -> RedisResult<Self> {
        let ranges: Vec<Vec<Value>> = cmd("CLUSTER")
            .arg("SLOTS")
            .query_async(&mut connection)
            .await?;
        let mut topology = Self::default();
        for range in &ranges {
            let [first_slot, _, nodes @ ..] = range.as_slice() else {
                continue;
            };
            if let Some(primary) = nodes.first().and_then(address) {
                topology
                    .primaries
                    .insert(from_redis_value_ref(first_slot)?, primary);
            }
            topology.nodes.extend(nodes.iter().filter_map(address));
        }
        Ok(topology)
    }

    fn primary_of(&self, key: &str) -> Option<&Address> {
        let range = self.primaries.range(..=slot(key)).next_back();
        range.map(|(_, primary)| primary)
    }
}

fn address(node: &Value) -> Option<Address> {
    let [host, port, ..] = node.as_sequence()? else {
        return None;
    };
    Some((
        from_redis_value_ref(host).unwrap_or_default(),
        from_redis_value_ref(port).ok()?,
    ))
}

fn slot(key: &str) -> u16 {
    let hashed = match key
        .split_once('{')
        .and_then(|(_, rest)| rest.split_once('}'))
    {
        Some((tag, _)) if !tag.is_empty() => tag,
        _ => key,
    };
    crc16::State::<crc16::XMODEM>::calculate(hashed.as_bytes()) % SLOTS
}

pub(crate) struct ClusterAdapter {
    cluster: Option<ClusterClient>,
    /// The client of one node. Its credentials and certificates are used to connect to all nodes.
    seed: Client,
    connection: Mutex<ClusterConnection>,
    topology: Arc<Mutex<Topology>>,
    first_use: Once,
    subscriptions: AtomicUsize,
}

impl ClusterAdapter {
    pub(crate) fn new(
        cluster: Option<ClusterClient>,
        seed: Client,
        connection: ClusterConnection,
    ) -> Self {
        Self {
            cluster,
            seed,
            connection: Mutex::new(connection),
            topology: Arc::default(),
            first_use: Once::new(),
            subscriptions: AtomicUsize::new(0),
        }
    }

    /// Returns a cluster adapter if the arguments of `Locks::new` are a `Client` and a cluster
    /// connection. The generic [`Source`] adapter would have nowhere to store the cluster's nodes.
    pub(crate) fn recognise(source: &dyn Any, connection: &dyn Any) -> Option<Self> {
        Some(Self::new(
            None,
            source.downcast_ref().cloned()?,
            connection.downcast_ref().cloned()?,
        ))
    }

    fn settings_for(&self, node: &Address) -> ConnectionInfo {
        let settings = self.seed.get_connection_info().clone();
        let mut address = settings.addr().clone();
        if let ConnectionAddr::Tcp(host, port) | ConnectionAddr::TcpTls { host, port, .. } =
            &mut address
        {
            // In `CLUSTER SLOTS`, an empty host means the host to which the command was sent.
            if !node.0.is_empty() {
                host.clone_from(&node.0);
            }
            *port = node.1;
        }
        settings.set_addr(address)
    }

    async fn ask(settings: ConnectionInfo) -> RedisResult<Topology> {
        Topology::load(
            Client::open(settings)?
                .get_multiplexed_async_connection()
                .await?,
        )
        .await
    }

    async fn follow_failover(&self) -> RedisResult<()> {
        let known = locked(&self.topology).clone();
        let replies = join_all(
            known
                .nodes
                .iter()
                .map(|node| Self::ask(self.settings_for(node))),
        )
        .await;
        let views: BTreeMap<_, _> = known
            .nodes
            .iter()
            .zip(replies)
            .filter_map(|(node, reply)| Some((node, reply.ok()?)))
            .collect();
        let topology = if views.is_empty() {
            Self::ask(self.seed.get_connection_info().clone()).await?
        } else if let Some(changed) = views
            .values()
            .find(|view| view.primaries != known.primaries)
        {
            changed.clone()
        } else if known
            .primaries
            .values()
            .all(|primary| views.contains_key(primary))
        {
            known.clone()
        } else {
            // A primary is unreachable and has not been replaced yet. Keep the old connection,
            // because a new one would stall all requests whenever it tries that primary.
            return Ok(());
        };
        let connection = self.connect(&topology).await?;
        *locked(&self.connection) = connection;
        *locked(&self.topology) = topology;
        Ok(())
    }

    async fn connect(&self, topology: &Topology) -> RedisResult<ClusterConnection> {
        // The application's cluster client cannot connect if all of its initial nodes are gone. In
        // that case, connect to the known primaries below.
        if let Some(cluster) = &self.cluster
            && let Ok(connection) = cluster.get_async_connection().await
        {
            return Ok(connection);
        }
        let primaries: BTreeSet<_> = topology.primaries.values().collect();
        let cluster =
            ClusterClient::new(primaries.into_iter().map(|node| self.settings_for(node)))?;
        cluster.get_async_connection().await
    }
}

impl Adapter for ClusterAdapter {
    fn send<'a>(&'a self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>> {
        let mut connection = locked(&self.connection).clone();
        self.first_use.call_once(|| {
            let (connection, topology) = (connection.clone(), self.topology.clone());
            tokio::spawn(async move {
                if let Ok(loaded) = within(CONNECT_TIMEOUT, Topology::load(connection)).await {
                    let mut known = locked(&topology);
                    // Do not overwrite a newer topology that a lookup has stored in the meantime.
                    if known.nodes.is_empty() {
                        *known = loaded;
                    }
                }
            });
        });
        Box::pin(async move { command.query_async(&mut connection).await })
    }

    fn look_up_primary(&self) -> BoxFuture<'_, RedisResult<bool>> {
        Box::pin(async { self.follow_failover().await.map(|()| false) })
    }

    /// Each call subscribes on the next of the seed and the known nodes, so a retry avoids a failed
    /// node.
    fn subscribe<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, RedisResult<Subscription>> {
        let nodes = &locked(&self.topology).nodes;
        let turn = self.subscriptions.fetch_add(1, Ordering::Relaxed) % (nodes.len() + 1);
        let settings = match turn
            .checked_sub(1)
            .and_then(|index| nodes.iter().nth(index))
        {
            Some(node) => self.settings_for(node),
            None => self.seed.get_connection_info().clone(),
        };
        Box::pin(async {
            subscribe(Client::open(settings)?.get_async_pubsub().await?, channel).await
        })
    }

    fn server_of(&self, key: &str) -> usize {
        let topology = locked(&self.topology);
        topology
            .primary_of(key)
            .and_then(|primary| topology.nodes.iter().position(|node| node == primary))
            .unwrap_or(0)
    }

    fn dialer_for<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Option<Box<dyn Dialer>>> {
        Box::pin(async {
            let mut primary = locked(&self.topology).primary_of(key).cloned();
            if primary.is_none()
                && let Ok(topology) = Self::ask(self.seed.get_connection_info().clone()).await
            {
                primary = topology.primary_of(key).cloned();
            }
            let client = match primary {
                Some(primary) => Client::open(self.settings_for(&primary)).ok()?,
                None => self.seed.clone(),
            };
            Some(Box::new(client) as Box<dyn Dialer>)
        })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn slots_are_those_of_the_server() {
        let keys = ["k", "{k}n", "a{k}{b}", "{}k", "123456789"];
        assert_eq!(keys.map(super::slot), [7629, 7629, 7629, 2865, 12739]);
    }
}
