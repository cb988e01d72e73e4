//! A primary and its replicas: the checks before a failover, and the steps after it.

use super::server::{Info, Server};
use crate::connect::{Address, Node};
use crate::failure::{Failure, Result, report};
use crate::output::print;
use crate::reply::text_field;
use crate::text::duration;
use std::iter;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

pub(super) struct Replica {
    /// As the primary names it.
    pub(super) address: Address,
    pub(super) server: Server,
    /// From before the failover.
    pub(super) info: Info,
}

impl Replica {
    pub(super) fn check(&self) -> Result<()> {
        let problem = if !self.info.is_linked() {
            "is not in sync with the primary yet"
        } else if !self.info.has_module() {
            "has not loaded the redis-lock module"
        } else {
            return Ok(());
        };
        Err(Failure::failed(format!("{} {problem}", self.address)))
    }

    /// A priority of 0 is how operators say that a replica is not to be promoted.
    pub(super) fn is_candidate(&self) -> bool {
        self.info.field("slave_priority") != "0"
    }
}

pub(super) struct Shard {
    /// The primary before the failover.
    pub(super) old: Server,
    pub(super) replicas: Vec<Replica>,
    pub(super) timeout: Duration,
    pub(super) has_failed_steps: bool,
}

impl Shard {
    /// Reaches every server, and changes nothing.
    pub(super) fn inspect(primary: Node, timeout: Duration) -> Result<Self> {
        let mut old = Server::new(primary);
        let info = old.info()?;
        let refuse = |problem: &str| Err(Failure::failed(format!("{} {problem}", old.node)));
        if let Some(primary) = info.primary() {
            return refuse(&format!("is a replica: its primary is {primary}"));
        }
        if info.quiet_ms() > 0 {
            let left = duration(info.quiet_ms());
            return refuse(&format!(
                "is quiet for another {left}, and has no proof to give until then"
            ));
        }
        let mut replicas = Vec::new();
        for address in info.replicas() {
            let mut server = Server::new(old.node.at(&address));
            let info = server.info()?;
            replicas.push(Replica {
                address,
                server,
                info,
            });
        }
        if replicas.is_empty() {
            return refuse("has no replica");
        }
        Ok(Self {
            old,
            replicas,
            timeout,
            has_failed_steps: false,
        })
    }

    /// Returns the replica to promote.
    pub(super) fn choose(&self, wanted: Option<&Address>) -> Result<Address> {
        let mut replicas = self.replicas.iter();
        let replica = match wanted {
            Some(wanted) => replicas
                .find(|replica| is_same(&replica.address, wanted))
                .ok_or_else(|| {
                    Failure::failed(format!("{wanted} is not a replica of {}", self.old.node))
                })?,
            None => replicas
                .filter(|replica| replica.is_candidate())
                .max_by_key(|replica| (replica.check().is_ok(), replica.info.offset()))
                .ok_or_else(|| Failure::failed("every replica has replica-priority 0"))?,
        };
        replica.check()?;
        Ok(replica.address.clone())
    }

    /// Fails if the primary has no password for its successor. It would find that out only after stepping down.
    pub(super) fn ensure_login(&mut self, wanted: Option<&Address>) -> Result<()> {
        let address = self.choose(wanted)?;
        if !self.old.node.at(&address).demands_login() {
            return Ok(());
        }
        let settings = self.old.send(("CONFIG", "GET", "masterauth"))?;
        if text_field(&settings, "masterauth").as_deref() == Some("") {
            return Err(Failure::failed(format!(
                "{address} demands a password, but {} has no masterauth. Nothing was changed",
                self.old.node
            )));
        }
        Ok(())
    }

    pub(super) fn server_at(&self, address: &Address) -> Server {
        Server::new(self.old.node.at(address))
    }

    /// A primary that has stepped down in vain counts as promoted.
    pub(super) fn report_quiet_time(&mut self) {
        if let Ok(info) = self.old.info()
            && info.is_primary()
            && info.quiet_ms() > 0
        {
            let left = duration(info.quiet_ms());
            report(format!(
                "WARNING: {} had stepped down, and grants no locks for {left}",
                self.old.node
            ));
        }
    }

    /// After `FAILOVER`, the other replicas still follow the old primary.
    pub(super) fn repoint_replicas(&mut self, new: &Address) {
        for replica in self
            .replicas
            .iter_mut()
            .filter(|replica| replica.address != *new)
        {
            match replica
                .server
                .call_idempotent(("REPLICAOF", &new.host, new.port))
            {
                Ok(_) => announce(format!("{} follows {new}", replica.address)),
                Err(failure) => {
                    report(failure.context("REPLICAOF failed"));
                    self.has_failed_steps = true;
                }
            }
        }
    }

    pub(super) fn save_roles(&mut self) {
        const RISK: &str = "a restart in its old role can make two primaries";
        let replicas = self.replicas.iter_mut().map(|replica| &mut replica.server);
        for server in iter::once(&mut self.old).chain(replicas) {
            if server
                .info()
                .is_ok_and(|info| info.field("config_file").is_empty())
            {
                report(format!(
                    "WARNING: {} has no configuration file, so change how it is started: {RISK}",
                    server.node
                ));
            } else if let Err(failure) = server.call_idempotent(("CONFIG", "REWRITE")) {
                report(format!("CONFIG REWRITE failed: {failure}; {RISK}"));
                self.has_failed_steps = true;
            } else {
                announce(format!("{} has saved its role", server.node));
            }
        }
    }

    /// Reports the failure of a step that must not stop the next one.
    pub(super) fn note<T>(&mut self, outcome: Result<T>) {
        if let Err(failure) = outcome {
            report(failure);
            self.has_failed_steps = true;
        }
    }
}

/// Prints a finished step. A closed output must not interrupt a failover.
pub(super) fn announce(line: String) {
    let _ = print([line]);
}

/// Whether two addresses, of which either may be a host name, are those of one server.
pub(super) fn is_same(one: &Address, other: &Address) -> bool {
    let resolve = |address: &Address| -> Vec<SocketAddr> {
        (address.host.as_str(), address.port)
            .to_socket_addrs()
            .into_iter()
            .flatten()
            .collect()
    };
    one == other
        || resolve(one)
            .iter()
            .any(|address| resolve(other).contains(address))
}
