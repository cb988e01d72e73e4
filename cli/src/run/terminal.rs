//! Lends the terminal to a job that asks for it, as for a password.
//!
//! The job's process group starts in the background, so that a pager behind the wrapper keeps its
//! keyboard. The kernel stops the job when it first reads from the terminal.

use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use std::fs::File;

/// Returns the terminal to the wrapper when it is dropped. That needs TTOU to be ignored.
pub(super) struct Loan {
    terminal: File,
    borrower: Pid,
}

impl Loan {
    /// Returns `None` while the wrapper is not in the foreground itself.
    pub(super) fn to(borrower: Pid) -> Option<Self> {
        let terminal = File::open("/dev/tty").ok()?;
        if tcgetpgrp(&terminal) != Ok(getpgrp()) {
            return None;
        }
        tcsetpgrp(&terminal, borrower).ok()?;
        Some(Self { terminal, borrower })
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if tcgetpgrp(&self.terminal) == Ok(self.borrower) {
            let _ = tcsetpgrp(&self.terminal, getpgrp());
        }
    }
}
