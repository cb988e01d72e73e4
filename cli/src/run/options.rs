//! The options of `run`.

use super::timing::Timing;
use crate::duration::{seconds_by_default, with_unit};
use crate::failure::{Result, status};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueHint};
use redis_lock_client::Lock;
use std::ffi::OsString;
use std::time::Duration;

#[derive(Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Options {
    /// The lock
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(super) key: String,
    /// The job and its arguments, which pass through no shell
    #[arg(last = true, required = true, value_hint = ValueHint::CommandWithArguments)]
    pub(super) command: Vec<OsString>,
    /// Fail at once if the lock is busy
    #[arg(short, long, aliases = ["nb", "nonblocking"], conflicts_with = "wait")]
    nonblock: bool,
    /// Fail if the lock is still busy after this time
    #[arg(short, long, alias = "timeout", value_name = "SECONDS", value_parser = seconds_by_default)]
    wait: Option<Duration>,
    /// Share the lock with other jobs that share it
    #[arg(short, long, group = "mode")]
    pub(super) shared: bool,
    /// Hold the lock alone, which is the default
    #[arg(short = 'x', short_alias = 'e', long, group = "mode")]
    exclusive: bool,
    /// Share the lock among this many jobs at most
    #[arg(long, value_name = "N", group = "mode", conflicts_with = "quorum",
          value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) limit: Option<u32>,
    /// The exit status if the lock is busy
    #[arg(short = 'E', long, value_name = "STATUS", default_value_t = status::BUSY)]
    pub(super) conflict_exit_code: u8,
    /// The lease, which is renewed while the job runs
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = with_unit)]
    ttl: Duration,
    /// Keep the lock for this long even if the job ends sooner; raises a shorter lease
    #[arg(long, value_name = "DURATION", value_parser = with_unit)]
    at_least: Option<Duration>,
    /// The time between TERM and KILL: by default a fifth of the lease, and 10s at most
    #[arg(long, value_name = "DURATION", value_parser = with_unit)]
    grace: Option<Duration>,
    /// Acquire the lock over a quorum; the URLs are those of coordinators
    #[arg(long)]
    pub(super) quorum: bool,
    /// Say when the lock is acquired, or busy
    #[arg(long)]
    pub(super) verbose: bool,
}

impl Options {
    /// `None` stands for no limit.
    pub(super) fn wait(&self) -> Option<Duration> {
        self.wait.or(self.nonblock.then_some(Duration::ZERO))
    }

    pub(super) fn timing(&self) -> Result<Timing> {
        Timing::new(self.lease(), self.grace)
    }

    pub(super) fn lock(&self, waited: Duration) -> Lock {
        let mut lock = Lock::new(&self.key).ttl(self.lease());
        if let Some(wait) = self.wait() {
            lock = lock.wait(wait.saturating_sub(waited));
        }
        if let Some(at_least) = self.at_least {
            lock = lock.hold_at_least(at_least);
        }
        match self.limit {
            Some(limit) => lock.limit(limit),
            None if self.shared => lock.shared(),
            None => lock,
        }
    }

    /// The first lease covers the minimum hold, so that it holds even if this machine crashes.
    pub(super) fn lease(&self) -> Duration {
        self.ttl.max(self.at_least.unwrap_or_default())
    }
}
