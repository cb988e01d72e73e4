//! `redis-lock failover --before-stop`, the stop hook: delays a server's shutdown until its shard can work without it.
//!
//! The hook cannot prevent the shutdown. If it fails or gives up, the server stops as it would without the hook.

mod observer;
mod poller;
mod promotion;
mod rules;
mod votes;

use super::options::Options;
use super::procedure::{self, Checked, interruptions};
use super::shard::announce;
use crate::connect::{Mode, Node, Target};
use crate::deployment::Server;
use crate::failure::{Failure, Result, report, status};
use crate::reply::text_field;
use observer::{Observer, id};
use rules::{Layout, Obstacle, Progress, Role, Step, next_step};
use std::time::{Duration, Instant};
use std::{process, thread};

const NEEDED: &str = "min-replicas-to-write";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The number of steps in a failover that can each take a full timeout: the replicas catch up, one is promoted, it
/// accepts the old primary's `LOCK.QUIET PROOF`, and the other replicas follow it.
const FAILOVER_STEPS: u32 = 4;
/// The shortest timeout for one failover step. Sentinel can take about two seconds to promote a replica.
const MIN_STEP_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest timeout for one failover step. It is short because a step can pause writes, including lease renewals.
const MAX_STEP_TIMEOUT: Duration = Duration::from_secs(5);

struct Hook {
    node: Node,
    run_id: String,
    observer: Observer,
    /// The failover options, with `timeout` set to the limit for one step.
    options: Options,
    /// The last moment at which a failover may begin.
    latest_start: Instant,
    /// The estimated time from which the cluster will vote for a failover again.
    votes_at: Instant,
    /// Whether a step failed after the primary had moved.
    has_failed_steps: bool,
}

pub(super) fn run(target: &Target, options: &Options) -> Result<()> {
    exit_after(options.timeout);
    prepare(target, options).map_err(|failure| match failure.status {
        status::USAGE => failure,
        _ => Failure::failed(failure).context("cannot prepare the stop"),
    })
}

/// Exits the process after `limit`. Uses a thread, so that it works wherever the main thread is
/// blocked, even in a name lookup.
fn exit_after(limit: Duration) {
    thread::spawn(move || {
        let _ = interruptions().thread_block();
        thread::sleep(limit);
        let limit = humantime::format_duration(limit);
        report(format!("cannot prepare the stop: timed out after {limit}"));
        process::exit(status::FAILED.into());
    });
}

fn prepare(target: &Target, options: &Options) -> Result<()> {
    let reserve = (options.timeout / 3).max(MIN_STEP_TIMEOUT * FAILOVER_STEPS);
    let latest_start = Instant::now() + options.timeout.saturating_sub(reserve);

    let node = target.seeds.first().cloned();
    let node = node.ok_or_else(|| Failure::failed("no server"))?;
    let mode = node.open()?.mode;
    if mode == Mode::Sentinel {
        return Err(Failure::usage(format!(
            "{node} is a Sentinel: --before-stop needs the URL of the server that is stopping"
        )));
    }
    let mut server = Server::new(node.clone());
    let info = server.info()?;
    if !info.has_module() {
        announce(format!(
            "nothing to do: {node} has not loaded the redis-lock module"
        ));
        return Ok(());
    }
    let settings = server.call_idempotent(("CONFIG", "GET", NEEDED))?;
    let Some(needed @ 1..) = text_field(&settings, NEEDED).and_then(|text| text.parse().ok())
    else {
        announce(format!("nothing to do: {node} has {NEEDED} 0"));
        return Ok(());
    };

    let blocked = (mode == Mode::Cluster).then(|| votes::blocked_for(&node));
    let votes_at = Instant::now() + blocked.flatten().unwrap_or_default();
    let (target, own) = (target.clone(), node.clone());
    let discover = move || Observer::new(&target, own, needed);
    let observer = if mode == Mode::Cluster {
        discover()?
    } else {
        promotion::unless_replaced(&node, &info, discover)?
    };
    let mut hook = Hook {
        observer,
        node,
        run_id: id(&info).to_owned(),
        options: Options {
            timeout: (reserve / FAILOVER_STEPS).min(MAX_STEP_TIMEOUT),
            ..options.clone()
        },
        latest_start,
        votes_at,
        has_failed_steps: false,
    };
    if options.dry_run {
        hook.dry_run()
    } else {
        hook.follow_rules()
    }
}

impl Hook {
    fn check(&mut self) -> Result<Checked> {
        self.options.to = self.observer.successor()?;
        procedure::check(&self.observer.failover_target(), &self.options)
    }

    fn dry_run(&mut self) -> Result<()> {
        let obstacle = match self.observer.observe().layout {
            Layout::Plain => Obstacle::ClientsWouldStay,
            Layout::Sentinels(all) if all.is_empty() => Obstacle::NoSentinel,
            _ if Instant::now() >= self.latest_start => Obstacle::NoTime,
            _ => {
                self.check()?.announce_dry_run();
                return Ok(());
            }
        };
        Err(Failure::failed(obstacle))
    }

    fn follow_rules(&mut self) -> Result<()> {
        let mut progress = Progress::default();
        // The result of the failover checks. It is discarded whenever `stable_since` is reset, since the checks may
        // have failed only because a replica was leaving.
        let mut checked: Option<Result<Checked>> = None;
        let (mut obstacle, mut obstacle_since) = (None, Instant::now());
        let (mut replicas, mut stable_since) = (0, Instant::now());
        loop {
            let shard = self.observer.observe();
            let now = Instant::now();
            let was_unstable = obstacle.is_some_and(|one| one != Obstacle::RecentVote);
            if was_unstable || shard.linked_replicas() != replicas {
                (replicas, stable_since) = (shard.linked_replicas(), now);
                checked = None;
            }
            progress = Progress {
                time_to_begin: self.latest_start.saturating_duration_since(now),
                time_to_vote: self.votes_at.saturating_duration_since(now),
                stable_for: now - stable_since,
                has_served: progress.has_served || shard.is_serving(),
                is_checked: checked.is_some(),
            };
            let previous = obstacle.take();
            match next_step(&shard, &progress) {
                Step::Stop if self.has_failed_steps => {
                    return Err(Failure::failed(
                        "the primary has moved, but a step above failed",
                    ));
                }
                Step::Stop => {
                    announce(format!(
                        "{} can stop: the shard does not depend on it",
                        self.node
                    ));
                    return Ok(());
                }
                Step::GiveUp(reason) => return Err(Failure::failed(reason)),
                Step::Wait(reason) => {
                    obstacle = Some(reason);
                    if obstacle != previous {
                        announce(format!("waiting: {reason}"));
                        obstacle_since = now;
                    } else if now - obstacle_since > reason.max_wait() {
                        return Err(Failure::failed(reason));
                    }
                }
                Step::AwaitTurn => {}
                Step::Check => {
                    checked = Some(self.check());
                }
                Step::HandOver => {
                    if let Some(checked) = checked.take() {
                        self.hand_over(checked?)?;
                    }
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Runs the failover. If a step fails after this server has become a replica, the error is reported but not
    /// returned. The hook must keep delaying the shutdown, because the new primary may need this replica.
    fn hand_over(&mut self, mut checked: Checked) -> Result<()> {
        if id(&checked.shard.old.info()?) != self.run_id {
            return Err(Failure::failed(
                "the primary is not the process that is stopping",
            ));
        }
        checked.check_slots_again()?;
        let outcome = procedure::carry_out(checked);
        interruptions().thread_unblock()?;
        match outcome {
            Err(failure) if matches!(self.observer.observe().role, Role::Replica { .. }) => {
                report(failure);
                self.has_failed_steps = true;
                Ok(())
            }
            outcome => outcome,
        }
    }
}
