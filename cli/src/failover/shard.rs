//! The primary and replicas that take part in a failover. Chooses the replica to promote, and points the other replicas
//! at it afterwards.

use super::by_ttl;
use super::checks::Checks;
use super::options::Options;
use crate::connect::Address;
use crate::deployment::discovery::{Known, Link};
use crate::deployment::{Info, Server, is_same};
use crate::failure::{Failure, Result, report};
use crate::output::print;
use crate::text::duration;
use std::iter;
use std::time::Duration;

pub(super) struct Replica {
    /// The replica's address as the primary lists it, or as the cluster announces it.
    pub(super) address: Address,
    pub(super) server: Server,
    /// The replica's `INFO` from before the failover.
    pub(super) info: Info,
    /// Whether the replica may take over only if it has the module.
    pub(super) needs_module: bool,
}

impl Replica {
    pub(super) fn check(&self) -> Result<()> {
        let problem = if !self.info.is_linked() {
            "is not in sync with the primary yet"
        } else if self.needs_module && !self.info.has_module() {
            "has not loaded the redis-lock module"
        } else {
            return Ok(());
        };
        Err(Failure::failed(format!("{} {problem}", self.address)))
    }

    /// Whether this replica may be chosen for promotion when the user names none.
    pub(super) fn is_candidate(&self) -> bool {
        !self.info.is_barred()
    }
}

pub(super) struct Shard {
    /// The primary before the failover.
    pub(super) old: Server,
    pub(super) replicas: Vec<Replica>,
    /// The reachable servers that do not replicate directly from the primary: they are disconnected, or follow another
    /// replica.
    pub(super) others: Vec<Server>,
    pub(super) timeout: Duration,
    pub(super) has_failed_steps: bool,
}

impl Shard {
    /// Builds the shard from the discovered `servers`, of which the first is the primary. Fails if the primary or one
    /// of its directly connected replicas could not be queried, or if the primary's state rules out a failover.
    pub(super) fn new(servers: Vec<Known>, options: &Options, checks: &mut Checks) -> Result<Self> {
        let mut servers = servers.into_iter();
        let primary = servers.next().ok_or_else(|| Failure::failed("no server"))?;
        let (mut old, info) = (Server::new(primary.node), primary.info?);
        let (mut replicas, mut others) = (Vec::new(), Vec::new());
        for Known {
            node, info, link, ..
        } in servers
        {
            match (link, info) {
                (Link::Direct(address), info) => replicas.push(Replica {
                    server: Server::new(old.node.at(&address)),
                    address,
                    info: info?,
                    needs_module: true,
                }),
                (_, Err(failure)) => checks.warn(format!(
                    "the replica {node} cannot be reached, and takes no part: {failure}"
                )),
                (link, Ok(_)) => {
                    let state = if link == Link::Indirect {
                        "follows another replica"
                    } else {
                        "is not connected to the primary"
                    };
                    checks.warn(format!("{node} {state}, and so cannot take over"));
                    others.push(Server::new(node));
                }
            }
        }
        let may_accept_pause = by_ttl::is_paused(&mut old, &info)?;
        let refuse = |problem: &str| Err(Failure::failed(format!("{} {problem}", old.node)));
        if let Some(primary) = info.primary() {
            return refuse(&format!("is a replica: its primary is {primary}"));
        }
        if info.is_failing_over() {
            return refuse("is in the middle of a failover: let it end, or send FAILOVER ABORT");
        }
        if info.quiet_ms() > 0 && !(may_accept_pause && options.accept_quiet_time) {
            let left = duration(info.quiet_ms());
            let remedy = if may_accept_pause {
                ". Its successor would pause anew, which --accept-quiet-time allows"
            } else {
                ""
            };
            return refuse(&format!(
                "is quiet for another {left}, and has no proof to give until then{remedy}"
            ));
        }
        if replicas.is_empty() {
            return refuse("has no replica that is connected");
        }
        Ok(Self {
            old,
            replicas,
            others,
            timeout: options.timeout,
            has_failed_steps: false,
        })
    }

    /// Maps a replica's address, such as the one in `INFO replication`, to the address that the cluster announces for
    /// it. Returns `address` unchanged if it cannot be matched to a replica.
    pub(super) fn announced(&self, address: &Address) -> Address {
        let mut replicas = self.replicas.iter();
        let replica = replicas.find(|replica| is_same(&replica.address, address));
        let replica = replica.or_else(|| {
            let info = self.server_at(address).info().ok()?;
            let mut replicas = self.replicas.iter();
            replicas.find(|replica| replica.info.field("run_id") == info.field("run_id"))
        });
        replica.map_or(address, |replica| &replica.address).clone()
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

    /// Returns the replicas that Sentinel may promote. Fails if there are none, or if one of them is out of sync or
    /// lacks the module.
    pub(super) fn candidates(&self) -> Result<Vec<Address>> {
        self.choose(None)?;
        let candidates = self
            .replicas
            .iter()
            .filter(|replica| replica.is_candidate());
        candidates
            .map(|replica| replica.check().map(|()| replica.address.clone()))
            .collect()
    }

    /// The old primary, and then the replicas.
    pub(super) fn servers(&mut self) -> impl Iterator<Item = &mut Server> {
        let replicas = self.replicas.iter_mut().map(|replica| &mut replica.server);
        iter::once(&mut self.old).chain(replicas)
    }

    pub(super) fn ensure_none_promoted(&mut self) -> Result<()> {
        for replica in &mut self.replicas {
            if replica.server.info()?.is_primary() {
                let message = format!("{} has become a primary", replica.address);
                return Err(Failure::failed(message));
            }
        }
        Ok(())
    }

    pub(super) fn server_at(&self, address: &Address) -> Server {
        Server::new(self.old.node.at(address))
    }

    /// Warns if a failed failover has left the old primary in a quiet time, in which it grants no locks. That can
    /// happen if it stepped down and then resumed its role, which the module treats as a new promotion.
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

    /// Points the other replicas at `new`. After `FAILOVER`, they still follow the old primary.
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

    /// If `outcome` is an error, prints it and sets `has_failed_steps`, so that the caller can go on with the remaining
    /// steps.
    pub(super) fn note<T>(&mut self, outcome: Result<T>) {
        if let Err(failure) = outcome {
            report(failure);
            self.has_failed_steps = true;
        }
    }
}

/// Prints a progress message. Write errors are ignored, because a closed standard output must not interrupt a failover.
pub(super) fn announce(line: String) {
    let _ = print([line]);
}
