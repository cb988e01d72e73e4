//! Lends the terminal to a job that needs it, for example to prompt for a password.
//!
//! The job's process group starts in the background, so that the pager in `redis-lock run ... | less` keeps the
//! keyboard. The kernel stops the job when it first reads from the terminal, and `redis-lock run` then moves the job to
//! the foreground.

use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use std::env;
use std::fs::File;

/// The environment variable that tells a nested `redis-lock run` the process groups of the `redis-lock run` processes
/// around it.
pub(super) const LENDERS: &str = "REDIS_LOCK_TERMINAL_GROUPS";

/// Lists the process groups from which the job may take over the terminal: that of this process, and those of all
/// enclosing `redis-lock run` processes.
pub(super) fn lenders() -> String {
    format!("{} {}", getpgrp(), env::var(LENDERS).unwrap_or_default())
}

/// Keeps the job's process group in the terminal's foreground, and restores the previous group when dropped. This
/// process must be ignoring `SIGTTOU` when it creates or drops a `Loan`.
pub(super) struct Loan {
    terminal: File,
    lender: Pid,
    borrower: Pid,
}

impl Loan {
    /// Moves the process group `borrower` to the terminal's foreground. Returns `None` if that fails, or if the current
    /// foreground group is not one of [`lenders`].
    pub(super) fn to(borrower: Pid) -> Option<Self> {
        let terminal = File::open("/dev/tty").ok()?;
        let lender = tcgetpgrp(&terminal).ok()?;
        if !lenders()
            .split(' ')
            .any(|group| group == lender.to_string())
        {
            return None;
        }
        tcsetpgrp(&terminal, borrower).ok()?;
        Some(Self {
            terminal,
            lender,
            borrower,
        })
    }

    /// Sends INT to the process groups from which the job has borrowed the terminal. The scripts that called
    /// `redis-lock run` would otherwise miss Ctrl-C, which reaches only the foreground group.
    pub(super) fn interrupt_lenders(&self) {
        for group in lenders().split(' ').filter_map(|group| group.parse().ok()) {
            let _ = killpg(Pid::from_raw(group), Signal::SIGINT);
            if group == self.lender.as_raw() {
                break;
            }
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if tcgetpgrp(&self.terminal) == Ok(self.borrower) {
            let _ = tcsetpgrp(&self.terminal, self.lender);
        }
    }
}
