//! A second process that kills the job's process group when the wrapper cannot: after the wrapper
//! was killed, or while it is stopped. Linux's parent-death signal would spare the job's children.
//!
//! The wrapper sends orders through a pipe. The guard kills at the deadline of the last order, or
//! when the pipe closes.

use super::signals::{TERMINATING, USER, ignore};
use nix::sys::signal::{Signal, killpg};
use nix::time::{ClockId, clock_gettime};
use nix::unistd::Pid;
use std::io::{self, PipeWriter, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{env, thread};

/// The program name under which `redis-lock` is the guard.
pub(crate) const NAME: &str = "redis-lock-guard";

#[derive(Clone, Copy, Default)]
struct Order {
    /// 0 if there is nothing to kill.
    group: i32,
    /// Milliseconds on the monotonic clock, so that a guard that reads late does not kill late.
    deadline: u64,
}

impl Order {
    fn write(self, mut pipe: &PipeWriter) -> io::Result<()> {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&self.group.to_ne_bytes());
        bytes[4..].copy_from_slice(&self.deadline.to_ne_bytes());
        pipe.write_all(&bytes)
    }

    fn read(mut pipe: impl Read) -> io::Result<Self> {
        let (mut group, mut deadline) = ([0; 4], [0; 8]);
        pipe.read_exact(&mut group)?;
        pipe.read_exact(&mut deadline)?;
        Ok(Self {
            group: i32::from_ne_bytes(group),
            deadline: u64::from_ne_bytes(deadline),
        })
    }

    fn time_left(self) -> Duration {
        monotonic().map_or(Duration::ZERO, |now| {
            Duration::from_millis(self.deadline).saturating_sub(now)
        })
    }
}

/// The wrapper's end of the pipe.
#[derive(Clone)]
pub(super) struct Guard(Arc<PipeWriter>);

impl Guard {
    pub(super) fn start() -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        // This path still works after an upgrade has replaced the program.
        let program = if cfg!(target_os = "linux") {
            "/proc/self/exe".into()
        } else {
            env::current_exe()?
        };
        let mut command = Command::new(program);
        command
            .arg0(NAME)
            .process_group(0)
            .stdin(reader)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        // A service manager sends its signals to all processes of a service.
        let ignore_signals = || {
            for signal in TERMINATING.into_iter().chain(USER) {
                ignore(signal)?;
            }
            Ok(())
        };
        // SAFETY: the closure only calls `signal`, which is async-signal-safe.
        unsafe { command.pre_exec(ignore_signals) }.spawn()?;
        Ok(Self(Arc::new(writer)))
    }

    /// Async-signal-safe: it only reads the clock and writes to the pipe.
    pub(super) fn kill_at(&self, group: Pid, deadline: Instant) -> io::Result<()> {
        let deadline = monotonic()? + deadline.saturating_duration_since(Instant::now());
        let deadline = u64::try_from(deadline.as_millis() + 1).unwrap_or(u64::MAX);
        Order {
            group: group.as_raw(),
            deadline,
        }
        .write(&self.0)
    }

    /// Cancels the last order, since the id of an empty group can be reused.
    pub(super) fn dismiss(&self) {
        // A guard that has killed is gone.
        let _ = Order::default().write(&self.0);
    }
}

pub(crate) fn main() -> ExitCode {
    let (sender, orders) = mpsc::channel();
    thread::spawn(
        move || while Order::read(io::stdin()).is_ok_and(|order| sender.send(order).is_ok()) {},
    );
    let mut order = orders.recv().unwrap_or_default();
    while order.group > 1 {
        let Ok(next) = orders.recv_timeout(order.time_left()) else {
            let _ = killpg(Pid::from_raw(order.group), Signal::SIGKILL);
            break;
        };
        order = next;
    }
    ExitCode::SUCCESS
}

fn monotonic() -> nix::Result<Duration> {
    clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from)
}
