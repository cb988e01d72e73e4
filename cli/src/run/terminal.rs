//! Lends the terminal to a job that asks for it, as for a password.
//!
//! The job's process group starts in the background, so that a pager behind the wrapper keeps its
//! keyboard. The kernel stops the job when it first reads from the terminal.

use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use std::env;
use std::fs::File;

/// Tells a nested wrapper the process groups of those around it.
pub(super) const LENDERS: &str = "REDIS_LOCK_TERMINAL_GROUPS";

/// The process groups whose terminal the job may have: that of this wrapper, and of those around it.
pub(super) fn lenders() -> String {
    format!("{} {}", getpgrp(), env::var(LENDERS).unwrap_or_default())
}

/// Returns the terminal when it is dropped. Both steps need TTOU to be ignored.
pub(super) struct Loan {
    terminal: File,
    lender: Pid,
    borrower: Pid,
}

impl Loan {
    /// Returns `None` while no wrapper of the job is in the foreground.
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

    /// Passes Ctrl-C on to the calling scripts, which would have got it without the wrappers.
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
