//! Signal handling for the `redis-lock run` process: receiving, ignoring and re-raising signals.

use crate::failure::Result;
use nix::sys::signal::{self, SigHandler, Signal};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;

/// The signals that ask a job to end.
pub(super) const TERMINATING: [Signal; 4] = [
    Signal::SIGTERM,
    Signal::SIGINT,
    Signal::SIGHUP,
    Signal::SIGQUIT,
];

/// The signals whose meaning is up to the job.
pub(super) const USER: [Signal; 2] = [Signal::SIGUSR1, Signal::SIGUSR2];

#[derive(Default)]
pub(super) struct Signals {
    streams: Vec<(Signal, unix::Signal)>,
    was_interrupted: bool,
    was_terminated: bool,
}

impl Signals {
    pub(super) fn listen(&mut self, signals: &[Signal]) -> Result<()> {
        for &signal in signals {
            // If HUP was ignored at startup, as under nohup, install no handler. It then stays ignored for the job too.
            if signal == Signal::SIGHUP && ignore(signal)? {
                continue;
            }
            self.streams
                .push((signal, unix::signal(SignalKind::from_raw(signal as i32))?));
        }
        Ok(())
    }

    pub(super) async fn next(&mut self) -> Signal {
        let signal = poll_fn(|context| {
            self.streams
                .iter_mut()
                .find_map(|(signal, stream)| {
                    stream.poll_recv(context).is_ready().then_some(*signal)
                })
                .map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        self.was_interrupted |= signal == Signal::SIGINT;
        self.was_terminated |= signal == Signal::SIGTERM;
        signal
    }

    /// Drains pending signals, so that `was_interrupted` and `was_terminated` are up to date.
    pub(super) async fn note_arrivals(&mut self) {
        // Use a short timeout rather than a single poll. Tokio picks up pending signals when the runtime is idle, so a
        // poll that does not wait could miss them.
        while timeout(Duration::from_millis(1), self.next()).await.is_ok() {}
    }

    pub(super) fn was_interrupted(&self) -> bool {
        self.was_interrupted
    }

    pub(super) fn was_terminated(&self) -> bool {
        self.was_terminated
    }
}

/// Ignores a signal, and returns whether it was ignored before.
pub(super) fn ignore(signal: Signal) -> nix::Result<bool> {
    // SAFETY: `SigIgn` runs no handler code, and we never call the previous handler that is returned.
    let previous = unsafe { signal::signal(signal, SigHandler::SigIgn) }?;
    Ok(matches!(previous, SigHandler::SigIgn))
}

pub(super) fn restore_default(signal: Signal) -> nix::Result<()> {
    // SAFETY: `SigDfl` runs no handler code, and we never call the previous handler that is returned.
    unsafe { signal::signal(signal, SigHandler::SigDfl) }.map(drop)
}

/// Kills this process with `signal`. This function can still return: for example, the kernel ignores the signal if this
/// process is PID 1 of a container.
pub(super) fn die_of(signal: Signal) {
    let _ = restore_default(signal).and_then(|()| signal::raise(signal));
}

/// Returns the exit status that shells report for a process killed by `signal`.
pub(super) fn exit_status(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}
