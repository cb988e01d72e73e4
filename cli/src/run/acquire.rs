//! Gets the lock, and tells a busy lock from a server that cannot grant it.

use super::client;
use super::options::Options;
use super::timing::Timing;
use crate::connect::{TIMEOUT, Target};
use crate::failure::{Failure, Result, report, status};
use redis_lock_client::{Error, LockGuard, Locks};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const CLAIM_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Gives up even if the wait has no limit, since a wrong address would hang for ever.
pub(super) async fn connect(target: &Target, options: &Options) -> Result<Locks> {
    let start = Instant::now();
    // Without this, every machine would skip a job that is due during a planned failover.
    let deadline = start
        + options
            .wait()
            .unwrap_or_default()
            .max(options.failover_timeout);
    let mut warn_at = Some(start + TIMEOUT);
    loop {
        match client::connect(target, options).await {
            Err(failure) if failure.status == status::UNREACHABLE && Instant::now() < deadline => {
                if warn_at
                    .take_if(|warn_at| Instant::now() > *warn_at)
                    .is_some()
                {
                    report(format!("cannot reach the server, still waiting: {failure}"));
                }
                sleep(RETRY_INTERVAL).await;
            }
            outcome => return outcome,
        }
    }
}

/// Returns the lock and the end of its lease, or `None` if it is busy. That tells cron that another
/// machine runs the job, so an outage must not pass for it.
pub(super) async fn acquire(
    target: &Target,
    locks: &Locks,
    options: &Options,
    timing: Timing,
    start: Instant,
) -> Result<Option<(LockGuard, Instant)>> {
    let is_endless = options.wait().is_none() && !options.quorum;
    let mut first_refusal = None;
    loop {
        let lock = options.lock(start.elapsed());
        let outcome = tokio::select! {
            outcome = lock.acquire(locks) => outcome,
            failure = demotion(target, options), if is_endless => return Err(failure),
        };
        match outcome {
            Ok(lock) => return claimed(lock, timing).await.map(Some),
            Err(Error::Busy) if options.quorum => return Ok(None),
            Err(Error::Busy) => {}
            Err(error) => return Err(failure(error, options)),
        }
        let since = *first_refusal.get_or_insert_with(Instant::now);
        match client::probe(target, options).await {
            Ok(client::Probe::Busy) => return Ok(None),
            // Others may have taken the probe for a job, so this machine must not skip it too.
            Ok(client::Probe::Granted) => {}
            Err(failure) => {
                if failure.status != status::UNREACHABLE
                    || since.elapsed() >= options.failover_timeout
                {
                    return Err(failure);
                }
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Returns once the URL has led to a replica for longer than a failover takes. The package would
/// wait for its promotion, while cron starts more and more jobs.
async fn demotion(target: &Target, options: &Options) -> Failure {
    let mut was_replica = false;
    loop {
        sleep(options.failover_timeout.max(RETRY_INTERVAL)).await;
        let server = client::in_thread(target, Target::connect_as_job).await;
        match server
            .ok()
            .and_then(|server| client::ensure_primary(&server).err())
        {
            Some(failure) if was_replica => return failure,
            failure => was_replica = failure.is_some(),
        }
    }
}

/// Waits until the lease leaves time to stop a job. A grant from the queue is shorter than the ttl
/// until the package has claimed it.
async fn claimed(lock: LockGuard, timing: Timing) -> Result<(LockGuard, Instant)> {
    loop {
        let end = lock.expires_at().ok_or_else(expired)?;
        let timing = timing.within(lock.ttl());
        if Instant::now() + timing.margin * 2 < timing.term_at(end) {
            return Ok((lock, end));
        }
        sleep(CLAIM_POLL_INTERVAL).await;
    }
}

fn expired() -> Failure {
    Failure::new(
        status::UNREACHABLE,
        "the grant expired before the job could start",
    )
}

fn failure(error: Error, options: &Options) -> Failure {
    match error {
        Error::QueueFull(_) => Failure::new(options.conflict_exit_code, error),
        Error::Lost => expired(),
        Error::Redis(error) => error.into(),
        _ => Failure::new(status::REFUSED, error),
    }
}
