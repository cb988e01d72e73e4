//! Resolves the user's addresses to a connection: directly, through Sentinel, or in a cluster.

use super::cluster::{self, SlotQuery};
use super::node::{Address, Connection, Mode, Node};
use crate::failure::{Failure, Result, status};
use redis::{RedisConnectionInfo, TlsCertificates, cmd};
use std::sync::mpsc;
use std::thread;

#[derive(Clone)]
pub(crate) struct Target {
    /// The addresses given by the user. Each carries the credentials for the lock servers, even if
    /// the address is a Sentinel's.
    pub(crate) seeds: Vec<Node>,
    pub(crate) certificates: Option<TlsCertificates>,
    /// The name of the primary, if the seeds are Sentinels.
    pub(crate) service: Option<String>,
    pub(super) sentinel_login: RedisConnectionInfo,
}

impl Target {
    /// Connects to the server, to the primary that a Sentinel names, or to any node of a cluster.
    pub(crate) fn connect(&self) -> Result<Connection> {
        self.connect_with(SlotQuery::Shards)
    }

    /// Like [`Self::connect`], but reads a cluster's slot map with `CLUSTER SLOTS`, which the documented ACL user for
    /// `redis-lock run` is allowed to send.
    pub(crate) fn connect_as_job(&self) -> Result<Connection> {
        self.connect_with(SlotQuery::Slots)
    }

    fn connect_with(&self, query: SlotQuery) -> Result<Connection> {
        self.first_to_succeed(move |target, seed| match &target.service {
            Some(service) => target.ask_sentinel(seed, service),
            None => target.open_directly(seed, query),
        })
    }

    /// Asks the Sentinels for the current primary, without checking that it is up. Returns `None` if the target does
    /// not use Sentinel, or if no Sentinel gives an address.
    pub(crate) fn named_primary(&self) -> Option<Node> {
        let service = self.service.clone()?;
        let named = move |target: &Self, seed: &Node| target.ask_for_primary(seed, &service);
        self.first_to_succeed(named).ok()
    }

    /// Returns the environment variables that give another `redis-lock` process the same credentials as this one.
    pub(crate) fn logins(&self) -> Vec<(&'static str, String)> {
        let server = self.seeds.first().map(|node| node.0.redis_settings());
        let values = [
            (
                "REDIS_LOCK_USER",
                server.and_then(RedisConnectionInfo::username),
            ),
            (
                "REDIS_LOCK_AUTH",
                server.and_then(RedisConnectionInfo::password),
            ),
            ("REDIS_LOCK_SENTINEL_USER", self.sentinel_login.username()),
            ("REDIS_LOCK_SENTINEL_AUTH", self.sentinel_login.password()),
        ];
        values
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?.to_owned())))
            .collect()
    }

    /// Connects to any coordinator of a quorum.
    pub(crate) fn connect_to_coordinator(&self) -> Result<Connection> {
        self.ensure_no_sentinel()?;
        self.first_to_succeed(|_, seed| seed.open())
    }

    /// Connects to a coordinator that is ready for commands. Probes with `LOCK.QINFO key`, because a loading or busy
    /// server also accepts connections.
    pub(crate) fn connect_to_coordinator_of(&self, key: &[u8]) -> Result<Connection> {
        self.ensure_no_sentinel()?;
        let key = key.to_vec();
        self.first_to_succeed(move |_, seed| {
            let mut coordinator = seed.open()?;
            match coordinator.call(cmd("LOCK.QINFO").arg(&key)) {
                Err(failure) if failure.status == status::UNREACHABLE => Err(failure),
                // The probe only checks availability, so ignore errors such as NOPERM. If they also affect the caller's
                // own request, that request will report them.
                _ => Ok(coordinator),
            }
        })
    }

    fn ensure_no_sentinel(&self) -> Result<()> {
        if self.service.is_some() {
            return Err(Failure::usage(
                "--quorum and --sentinel cannot be used together",
            ));
        }
        Ok(())
    }

    pub(crate) fn connect_to_sentinel(&self) -> Result<Connection> {
        self.first_to_succeed(Self::open_sentinel)
    }

    fn open_directly(&self, seed: &Node, query: SlotQuery) -> Result<Connection> {
        let mut server = seed.open()?;
        match server.mode {
            Mode::Sentinel => Err(Failure::usage(format!(
                "{seed} is a Sentinel: name its primary with --sentinel"
            ))),
            // Reject a list of independent servers: two callers could pick different ones, and both would get the lock.
            Mode::Standalone if self.seeds.len() > 1 => Err(Failure::usage(
                "several URLs name independent servers: give one at a time, \
                 or add --quorum to run, show or release if they are a quorum's coordinators",
            )),
            // Skip a node whose slot map is empty, such as one that was removed from the cluster and reset. It may
            // still be running, and reply first because it is idle.
            Mode::Cluster if self.seeds.len() > 1 => {
                cluster::ensure_slots(&mut server, query)?;
                Ok(server)
            }
            _ => Ok(server),
        }
    }

    fn open_sentinel(&self, seed: &Node) -> Result<Connection> {
        let sentinel = seed.with_login(&self.sentinel_login).open();
        let sentinel = sentinel.map_err(|failure| match failure.status {
            status::REFUSED => Failure::new(
                failure.status,
                format!("{failure}; a Sentinel's login comes from REDIS_LOCK_SENTINEL_AUTH and --sentinel-user"),
            ),
            _ => failure,
        })?;
        if sentinel.mode != Mode::Sentinel {
            return Err(Failure::usage(format!("{seed} is not a Sentinel")));
        }
        Ok(sentinel)
    }

    fn ask_for_primary(&self, seed: &Node, service: &str) -> Result<Node> {
        let mut sentinel = self.open_sentinel(seed)?;
        let reply = sentinel.call(cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(service))?;
        let Some(address) = Address::from_reply(&reply) else {
            let message = format!("the Sentinel {seed} knows no primary named {service}");
            return Err(Failure::new(status::REFUSED, message));
        };
        Ok(seed.at(&address))
    }

    fn ask_sentinel(&self, seed: &Node, service: &str) -> Result<Connection> {
        let node = self.ask_for_primary(seed, service)?;
        let primary = node.open().map_err(|failure| {
            failure.context(format!("the primary that Sentinel names for {service}"))
        })?;
        if primary.is_replica {
            let message = format!("the Sentinel {seed} names {node}, which is a replica");
            return Err(Failure::new(status::UNREACHABLE, message));
        }
        Ok(primary)
    }

    /// Runs `open` on all of the user's addresses (`seeds`) in parallel, and returns the first success. An unresponsive
    /// server therefore does not delay the connection to a working one.
    fn first_to_succeed<T: Send + 'static>(
        &self,
        open: impl Fn(&Self, &Node) -> Result<T> + Clone + Send + 'static,
    ) -> Result<T> {
        let (sender, outcomes) = mpsc::channel();
        for seed in &self.seeds {
            let (target, seed, sender) = (self.clone(), seed.clone(), sender.clone());
            let open = open.clone();
            thread::spawn(move || drop(sender.send(open(&target, &seed))));
        }
        drop(sender);
        let mut worst = status::UNREACHABLE;
        let mut messages = Vec::new();
        for outcome in outcomes {
            let Err(failure) = outcome else {
                return outcome;
            };
            if failure.status != status::UNREACHABLE {
                worst = failure.status;
            }
            messages.push(failure.to_string());
        }
        messages.dedup();
        Err(Failure::new(worst, messages.join("; ")))
    }
}
