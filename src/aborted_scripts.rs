//! Keeps a pause from aborting the same script between its writes again and again.
//!
//! A script that pops a job and then locks it loses that job if the acquire fails with an error. Answering nil instead
//! would make a script that drops duplicates drop every message in silence. So the error stays, but such a script is then
//! refused before it starts. The module API does not tell which script runs, so a command filter tracks that during a
//! pause.

use crate::error::Error;
use crate::memory::read_write_counters;
use foldhash::HashMap;
use foldhash::quality::RandomState;
use lock::gate::{Cause, Doubt, Gate};
use lock::refusal::Refusal;
use lock::time::{MonotonicMillis, Now};
use module_api::{Context, Filter, Incoming, Module, info_texts};
use std::hash::BuildHasher;

/// A filter cannot refuse a command, so this script runs in its place, with the same keys.
const REFUSAL: &[u8] =
    b"return redis.error_reply('QUIET this script is refused while new locks are paused, \
    since the pause has aborted it after a write; see LOCK.DOCTOR')";

/// Bounds the memory for a client that puts its arguments into the text of its scripts.
const MAX_SCRIPTS: usize = 10_000;

#[derive(Default)]
pub(crate) struct AbortedScripts {
    filter: Filter,
    hasher: RandomState,
    /// The last command, if it was a script.
    last: Option<Call>,
    /// Until when each is refused, by the hash of its text, SHA-1 or function name.
    refused: HashMap<u64, Until>,
}

#[derive(Clone, Copy)]
enum Until {
    Time(MonotonicMillis),
    /// While renewals are refused. A pause may follow, but a script that renews must run in that.
    Evidence,
}

struct Call {
    script: u64,
    write_counters: [u64; 2],
    refusal: Option<RefusalAfterWrite>,
}

struct RefusalAfterWrite {
    until: Until,
    /// Stays the same if the script has caught the error.
    failed_scripts: u64,
}

/// How many scripts and functions have ended with an error.
fn count_failed_scripts() -> u64 {
    let stats = info_texts(
        c"commandstats",
        [c"cmdstat_eval", c"cmdstat_evalsha", c"cmdstat_fcall"],
    );
    let figures = stats.iter().flat_map(|line| line.split(','));
    figures
        .filter_map(|figure| figure.strip_prefix("failed_calls=")?.parse::<u64>().ok())
        .sum()
}

impl AbortedScripts {
    /// Listens only during a pause, and forgets the scripts at its end. Call it periodically, between commands.
    pub(crate) fn follow_pause<M: Module>(&mut self, ctx: Context<'_>, gate: &Gate, now: Now) {
        if !ctx.is_replica() && gate.status(now).is_some() {
            self.filter.listen::<M>(ctx);
            // A later doubt may affect other leases.
            if !gate.refuses_renewals(now) {
                (self.refused).retain(|_, until| matches!(until, Until::Time(_)));
            }
        } else if self.filter.is_listening() {
            self.filter.stop(ctx);
            (self.last, self.refused) = Default::default();
        }
    }

    pub(crate) fn is_listening(&self) -> bool {
        self.filter.is_listening()
    }

    /// Notes the error of a lock command that a script has sent.
    pub(crate) fn on_error<M: Module>(
        &mut self,
        ctx: Context<'_>,
        error: &Error,
        now: MonotonicMillis,
    ) {
        let until = match error {
            Error::Refused(
                Refusal::Quiet(
                    _,
                    Cause::Doubt(Doubt::Fenced(_) | Doubt::Unconfirmed) | Cause::LostReplica,
                )
                | Refusal::Fenced(_)
                | Refusal::Unconfirmed
                | Refusal::LongLease,
            ) => Until::Evidence,
            Error::Refused(Refusal::Quiet(ms, _)) => {
                Until::Time(MonotonicMillis(now.0.saturating_add(*ms)))
            }
            _ => return,
        };
        // A worker's loop can empty its queue before the cron notices the pause.
        self.filter.listen::<M>(ctx);
        if let Some(call) = self
            .last
            .as_mut()
            .filter(|call| call.write_counters != read_write_counters())
        {
            call.refusal = Some(RefusalAfterWrite {
                until,
                failed_scripts: count_failed_scripts(),
            });
        }
    }

    /// Returns the script to run instead, if this one is refused.
    ///
    /// The gate is asked afresh, since evidence or `LOCK.QUIET END` may have ended the pause early.
    pub(crate) fn on_command(
        &mut self,
        command: Incoming<'_>,
        gate: &Gate,
        now: Now,
    ) -> Option<&'static [u8]> {
        if let Some(Call {
            script,
            refusal: Some(refusal),
            ..
        }) = self.last.take()
            && count_failed_scripts() != refusal.failed_scripts
            && self.refused.len() < MAX_SCRIPTS
        {
            self.refused.insert(script, refusal.until);
        }
        if !command.starts_script() || gate.status(now).is_none() {
            return None;
        }
        let script = self.hasher.hash_one(command.word(1));
        if self.refused.get(&script).is_some_and(|until| match until {
            Until::Time(end) => now.monotonic.as_millis() < *end,
            Until::Evidence => gate.refuses_renewals(now),
        }) {
            return Some(REFUSAL);
        }
        self.last = Some(Call {
            script,
            write_counters: read_write_counters(),
            refusal: None,
        });
        None
    }
}
