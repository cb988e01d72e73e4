//! Acquires the job's lock, and distinguishes a busy lock from a server outage.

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

/// Connects, and retries while the server is unreachable. The retries are bounded even if the wait
/// for the lock is not, so that a wrong address cannot hang for ever.
pub(super) async fn connect(target: &Target, options: &Options) -> Result<Locks> {
    let start = Instant::now();
    // Retry for at least `--failover-timeout`, even with `-n`. Otherwise every machine would skip a
    // job that is due during a planned failover.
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

/// Acquires the lock. Returns its guard and the end of its lease, or `None` if the lock is busy: held or awaited by
/// another client. If only an outage prevents the grant, returns an error, because users take "busy" to mean that
/// another machine runs the job.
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
            // The probe, a `LOCK.ACQUIRE` with a 1 ms lease, found the lock free and took it. Other machines may have
            // seen the lock as busy in that moment and skipped the job. So try again, or the job might run nowhere.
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

/// Completes with an error once two consecutive checks find that the server is a replica outside a cluster.
///
/// This ends an unlimited wait for the lock. The client library would otherwise wait indefinitely for the server's
/// promotion, while cron starts more and more jobs.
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

/// Waits until enough of the lease remains to start a job and still stop it before the lease ends. A lock granted from
/// the queue can start with less than the full TTL, until the client library renews it. Returns the lock and the end of
/// its lease.
async fn claimed(lock: LockGuard, timing: Timing) -> Result<(LockGuard, Instant)> {
    loop {
        let end = lock.expires_at().ok_or_else(lost)?;
        let timing = timing.within(lock.ttl());
        if Instant::now() + timing.margin * 2 < timing.term_at(end) {
            return Ok((lock, end));
        }
        sleep(CLAIM_POLL_INTERVAL).await;
    }
}

/// The client library's warning names the cause, which need not be an expiry.
fn lost() -> Failure {
    Failure::new(
        status::UNREACHABLE,
        "the lock was lost before the job could start",
    )
}

fn failure(error: Error, options: &Options) -> Failure {
    match error {
        Error::QueueFull(_) => Failure::new(options.conflict_exit_code, error),
        Error::Lost => lost(),
        Error::Redis(error) => error.into(),
        _ => Failure::new(status::REFUSED, error),
    }
}
