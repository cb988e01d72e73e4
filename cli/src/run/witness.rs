//! Detects signals that reach the job directly, so that the wrapper (`redis-lock run`) does not forward a duplicate.
//! For example, systemd signals both the wrapper and the job. Ctrl-C also reaches the job directly while the job is in
//! the terminal's foreground.
//!
//! The witness is an idle `cat` in the job's process group. It blocks signals, so they stay pending, and Linux lists
//! them in `/proc`. Without `cat` or `/proc`, duplicates go undetected.
//!
//! A second `redis-lock` process could not be the witness, because `pkill` and `pidof` would match it along with the
//! wrapper.

use nix::sys::signal::{SigSet, Signal};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// An idle `cat` process in the job's process group, whose pending signals show what the group has received.
/// `Job::poll` reaps it along with all other children.
pub(super) struct Witness(Child);

impl Witness {
    pub(super) fn join(group: Pid) -> Option<Self> {
        let mut command = Command::new("cat");
        // Give `cat` a pipe as its input. If this process is killed, the pipe closes and `cat` exits too.
        command
            .process_group(group.as_raw())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        // SAFETY: setting the signal mask is async-signal-safe.
        unsafe { command.pre_exec(|| Ok(SigSet::all().thread_block()?)) };
        command.spawn().ok().map(Self)
    }

    pub(super) fn id(&self) -> Pid {
        Pid::from_raw(self.0.id().cast_signed())
    }

    /// Returns those of `signals` that are pending in the `cat` process, and so have been sent to it.
    pub(super) fn seen(&self, signals: impl IntoIterator<Item = Signal>) -> Vec<Signal> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.id())).unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("ShdPnd:"));
        let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        let is_pending = |signal: &Signal| mask.unwrap_or(0) & (1 << (*signal as i32 - 1)) != 0;
        signals.into_iter().filter(is_pending).collect()
    }

    /// Kills the `cat` process. Must not be called after it was reaped, since its process id can be reused.
    pub(super) fn dismiss(mut self) {
        let _ = self.0.kill();
    }
}
