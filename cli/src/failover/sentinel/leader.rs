//! Starts, watches and cancels a Sentinel's failover.

use crate::connect::Address;
use crate::deployment::discovery::Watch;
use crate::deployment::sentinels::View;
use crate::deployment::{Server, is_same, wait_for};
use crate::failover::shard::Shard;
use crate::failure::{Failure, Result, report};
use crate::reply::text_field;
use std::time::Duration;

/// How long a Sentinel may take to rediscover the replicas. It polls the primary every 10 seconds.
const DISCOVERY: Duration = Duration::from_secs(25);

/// The Sentinel that leads the failover.
pub(in crate::failover) struct Sentinel {
    pub(super) server: Server,
    pub(super) service: String,
    /// The primary that is to be replaced.
    old: Address,
    /// The other Sentinels. Kept here because `SENTINEL RESET` makes the leader forget them.
    pub(super) peers: Vec<Server>,
    progress: Progress,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    NotAsked,
    Started,
    Cancelled,
}

impl Sentinel {
    pub(in crate::failover) fn connect(watch: Watch) -> Result<Self> {
        let Watch { service, sentinels } = watch;
        let first = sentinels.into_iter().next();
        let (node, _) = first.ok_or_else(|| Failure::failed("no Sentinel"))?;
        let mut server = Server::new(node);
        let old = primary(&mut server, &service)?;
        let mut sentinel = Self {
            server,
            service,
            old,
            peers: Vec::new(),
            progress: Progress::NotAsked,
        };
        if sentinel.is_failing_over()? {
            return Err(Failure::failed(
                "Sentinel is already carrying out a failover",
            ));
        }
        Ok(sentinel)
    }

    pub(super) fn view(&mut self) -> Result<View> {
        View::read(&mut self.server, &self.service)
    }

    /// Starts the failover unless it is running or done. Called repeatedly, because Sentinel
    /// refuses or aborts a failover while its view of the replicas is slightly stale.
    pub(super) fn ensure_started(&mut self, option: Option<&str>) -> Result<()> {
        // Ask first whether a failover is running, and then whether the primary has changed. In the opposite order, a
        // failover that ended between the two requests would be missed by both, and a second one would be started.
        if !self.is_failing_over()? && self.successor()?.is_none() {
            self.server
                .call(("SENTINEL", "FAILOVER", &self.service, option))?;
            self.progress = Progress::Started;
        }
        Ok(())
    }

    /// Cancels a started failover with `SENTINEL RESET`. Fails if a replica has already been promoted.
    ///
    /// Without the reset, Sentinel would keep the failover in progress for `failover-timeout`. For twice that time it
    /// would not start another one, even if the primary crashed. The reset clears both the running failover and that
    /// delay.
    pub(super) fn cancel(&mut self, shard: &mut Shard) -> Result<()> {
        if self.progress != Progress::Started {
            return Ok(());
        }
        // Do not reset Sentinel if it has already promoted a replica, because it would forget that new primary.
        shard.ensure_none_promoted().map_err(|failure| {
            failure.context("Sentinel goes on with the failover, and the quiet time will apply")
        })?;
        self.note_new_peers();
        reset(&mut self.server, &self.service)?;
        self.progress = Progress::Cancelled;
        Ok(())
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.progress == Progress::Cancelled
    }

    /// Adds to `peers` the Sentinels that the leader lists now, but that the initial checks missed. They may have voted
    /// for the leader, and then need a reset too.
    fn note_new_peers(&mut self) {
        for peer in self.view().iter().flat_map(|view| &view.peers) {
            let node = self.server.node.at(&peer.address());
            let is_known = |known: &Server| known.node.to_string() == node.to_string();
            if !self.peers.iter().any(is_known) {
                self.peers.push(Server::new(node));
            }
        }
    }

    /// After a cancelled failover, waits until the Sentinels could replace a crashed primary again.
    pub(super) fn recover(&mut self, shard: &mut Shard, have_peers_voted: bool) -> Result<()> {
        if !self.is_cancelled() {
            return Ok(());
        }
        await_replica(&mut self.server, &self.service)?;
        // A Sentinel that voted for the leader does not start a failover for twice its `failover-timeout`, so it needs
        // a reset too. Reset the peers one at a time, so that the others still know the replicas.
        for peer in self.peers.iter_mut().filter(|_| have_peers_voted) {
            shard
                .note(reset(peer, &self.service).and_then(|()| await_replica(peer, &self.service)));
        }
        shard.ensure_none_promoted()?;
        report(format!(
            "the failover was cancelled, and {} is still the primary: the logs of {} and of the servers say why",
            self.old, self.server.node
        ));
        shard.report_quiet_time();
        Ok(())
    }

    fn is_failing_over(&mut self) -> Result<bool> {
        let state = self.server.call(("SENTINEL", "MASTER", &self.service))?;
        Ok(text_field(&state, "flags").is_some_and(|flags| flags.contains("failover_in_progress")))
    }

    pub(super) fn successor(&mut self) -> Result<Option<Address>> {
        Ok(Some(primary(&mut self.server, &self.service)?).filter(|primary| *primary != self.old))
    }

    /// Waits until the Sentinel names `new` as the primary, and has no failover in progress.
    pub(in crate::failover) fn await_end(
        &mut self,
        new: &Address,
        timeout: Duration,
    ) -> Result<()> {
        wait_for("Sentinel to finish the failover", timeout, || {
            let agrees = self.successor()?.is_some_and(|named| is_same(&named, new));
            Ok((agrees && !self.is_failing_over()?).then_some(()))
        })
    }
}

fn primary(sentinel: &mut Server, service: &str) -> Result<Address> {
    let reply = sentinel.call(("SENTINEL", "GET-MASTER-ADDR-BY-NAME", service))?;
    Address::from_reply(&reply).ok_or_else(|| Failure::failed("the Sentinel names no primary"))
}

fn reset(sentinel: &mut Server, service: &str) -> Result<()> {
    // SENTINEL RESET takes a glob pattern, so escape the name.
    let pattern: String = service.chars().flat_map(|char| ['\\', char]).collect();
    let outcome = sentinel.call(("SENTINEL", "RESET", pattern));
    outcome.map(drop).map_err(|failure| {
        failure.context(format!(
            "send SENTINEL RESET {service}, or this Sentinel replaces no crashed primary for twice its \
             failover-timeout"
        ))
    })
}

fn await_replica(sentinel: &mut Server, service: &str) -> Result<()> {
    let what = format!("{} to find the replicas again", sentinel.node);
    wait_for(&what, DISCOVERY, || {
        Ok(View::read(sentinel, service)?.knows_replica().then_some(()))
    })
}
