//! A job: a command, and everything in its process group.

use super::guard::Guard;
use super::signals::{TERMINATING, USER, exit_status, ignore, restore_default};
use super::terminal::{LENDERS, Loan, lenders};
use super::witness::Witness;
use crate::failure::{Failure, Result, status};
use nix::errno::Errno;
use nix::libc;
#[cfg(target_os = "linux")]
use nix::sys::prctl;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::collections::HashMap;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::time::Instant;

/// How `run` ends.
pub(super) struct Ending {
    pub(super) status: u8,
    /// Whether the command got INT while it ran.
    pub(super) got_interrupt: bool,
}

impl Ending {
    pub(super) fn without_job(status: u8) -> Self {
        Self {
            status,
            got_interrupt: false,
        }
    }
}

pub(super) struct Job {
    /// The id of the command's process, and of its group.
    group: Pid,
    guard: Guard,
    /// When the guard kills the job.
    deadline: Instant,
    /// The command's exit status. Its children may outlive it.
    status: Option<u8>,
    wants_terminal: bool,
    terminal: Option<Loan>,
    /// Only while the command runs, since it keeps the group from being empty.
    witness: Option<Witness>,
    /// When each signal was last seen to reach the job from somebody else.
    direct: HashMap<Signal, Instant>,
    got_interrupt: bool,
}

impl Job {
    /// Must be called on the main thread, since Linux ties the job's life to the calling thread.
    pub(super) fn start(mut command: Command, deadline: Instant) -> Result<Self> {
        // Orphans that nobody reaps, as in many containers, would keep the group from ever being empty.
        #[cfg(target_os = "linux")]
        let _ = prctl::set_child_subreaper(true);
        let guard = Guard::start()
            .map_err(|error| Failure::from(error).context("cannot start the job's guard"))?;

        // The job reports to the guard itself, so that it never runs unguarded.
        let inherited = guard.clone();
        let prepare = move || {
            #[cfg(target_os = "linux")]
            prctl::set_pdeathsig(Signal::SIGKILL)?;
            // A job asks for the terminal by being stopped, and tmux starts commands with these ignored.
            restore_default(Signal::SIGTTIN)?;
            restore_default(Signal::SIGTTOU)?;
            inherited.kill_at(Pid::this(), deadline)
        };
        command.process_group(0).env(LENDERS, lenders());
        // SAFETY: the closure makes only async-signal-safe system calls, and does not allocate.
        let child = unsafe { command.pre_exec(prepare) }
            .spawn()
            .map_err(|error| {
                guard.dismiss();
                let status = match error.kind() {
                    io::ErrorKind::NotFound => status::NOT_FOUND,
                    _ => status::NOT_EXECUTABLE,
                };
                Failure::new(status, error).context(command.get_program().display())
            })?;

        // A suspended wrapper cannot renew. Ignoring these earlier would pass that on to the job.
        for signal in [Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTTOU] {
            ignore(signal)?;
        }
        let group = Pid::from_raw(child.id().cast_signed());
        Ok(Self {
            group,
            guard,
            deadline,
            status: None,
            wants_terminal: false,
            terminal: None,
            witness: Witness::join(group),
            direct: HashMap::new(),
            got_interrupt: false,
        })
    }

    pub(super) fn deadline(&self) -> Instant {
        self.deadline
    }

    pub(super) fn set_deadline(&mut self, deadline: Instant) {
        if deadline != self.deadline {
            self.deadline = deadline;
            // Without its guard, the wrapper still keeps the deadline itself.
            let _ = self.guard.kill_at(self.group, deadline);
        }
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        // The group may have just ended.
        let _ = killpg(self.group, signal);
        self.got_interrupt |= signal == Signal::SIGINT && !self.has_command_ended();
        self.ask_witness(Some(signal));
        // A stopped process would not run its handler.
        if TERMINATING.contains(&signal) {
            self.signal(Signal::SIGCONT);
        }
    }

    /// Whether somebody else has sent the job this signal since then. Each counts once.
    pub(super) fn take_direct(&mut self, signal: Signal, since: Instant) -> bool {
        self.ask_witness(None);
        self.direct.remove(&signal).is_some_and(|at| at >= since)
    }

    /// Notes the signals that the group got, apart from our own. Pending signals cannot be cleared,
    /// so a new witness takes over.
    fn ask_witness(&mut self, own: Option<Signal>) {
        let seen = |witness: &Witness| witness.seen(TERMINATING.into_iter().chain(USER));
        let Some(witness) = self.witness.take_if(|witness| !seen(witness).is_empty()) else {
            return;
        };
        self.witness = Witness::join(self.group);
        for signal in seen(&witness)
            .into_iter()
            .filter(|&signal| Some(signal) != own)
        {
            self.direct.insert(signal, Instant::now());
            if signal == Signal::SIGINT {
                self.got_interrupt = true;
                self.terminal.iter().for_each(Loan::interrupt_lenders);
            }
        }
        witness.dismiss();
    }

    pub(super) fn has_command_ended(&self) -> bool {
        self.status.is_some()
    }

    /// Returns the command's exit status once the whole group has ended.
    pub(super) fn poll(&mut self) -> Option<Ending> {
        while let Some((process, change)) = next_child_event() {
            match change.stopped_signal() {
                Some(libc::SIGTTIN | libc::SIGTTOU) => self.wants_terminal = true,
                // No shell knows of this group, so nobody else could resume it after Ctrl-Z.
                Some(libc::SIGTSTP) => self.signal(Signal::SIGCONT),
                None if process == self.group => {
                    let code = change.code().and_then(|code| code.try_into().ok());
                    self.status = code.or(change.signal().map(exit_status));
                }
                None => drop(self.witness.take_if(|witness| witness.id() == process)),
                _ => {}
            }
        }
        self.ask_witness(None);
        if self.has_command_ended()
            && let Some(witness) = self.witness.take()
        {
            witness.dismiss();
        }
        if self.wants_terminal {
            self.lend_terminal();
        }
        let status = self
            .status
            .filter(|_| killpg(self.group, None) == Err(Errno::ESRCH))?;
        self.guard.dismiss();
        Some(Ending {
            status,
            got_interrupt: self.got_interrupt,
        })
    }

    fn lend_terminal(&mut self) {
        // An earlier loan must end before the next begins.
        self.terminal = None;
        self.terminal = Loan::to(self.group);
        if self.terminal.is_some() {
            self.wants_terminal = false;
            self.signal(Signal::SIGCONT);
        }
    }
}

/// Returns a child that has ended or stopped. The `waitpid` of nix loses the status of a child that
/// a real-time signal has killed.
fn next_child_event() -> Option<(Pid, ExitStatus)> {
    let mut status = 0;
    // SAFETY: the pointer is to a live integer.
    let process = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG | libc::WUNTRACED) };
    (process > 0).then(|| (Pid::from_raw(process), ExitStatus::from_raw(status)))
}
