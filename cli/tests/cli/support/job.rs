//! Runs a lock wrapper, such as `redis-lock run`, in the background, with a shell script as its
//! job.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;
use testkit::{Server, wait_at_most, wait_until};

/// How long to wait for a job's output or exit. It is long enough for the tests' short leases to expire. It is shorter
/// than the `sleep 90` in the jobs, so a job that should have been stopped fails the test.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A process that runs a job under a lock, such as `redis-lock run` or `with-lock`. Dropping this value kills that
/// process, and closes the job's standard input.
pub(crate) struct Wrapper {
    process: Child,
    lines: Receiver<String>,
}

impl Wrapper {
    pub(crate) fn start(wrapper: &mut Command, script: &str) -> Self {
        // Restore signals that the test process may have inherited as ignored: HUP under nohup, and
        // INT and QUIT in a shell's background job.
        let restore_signals = || {
            for signal in [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT] {
                // SAFETY: `SIG_DFL` installs no handler.
                unsafe { nix::libc::signal(signal as i32, nix::libc::SIG_DFL) };
            }
            Ok(())
        };
        // SAFETY: `signal` is async-signal-safe.
        unsafe { wrapper.pre_exec(restore_signals) };
        wrapper
            .args(["sh", "-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = wrapper.spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });
        Self { process, lines }
    }

    /// Starts a job that holds the lock until [`Self::finish`], and waits until it is running.
    #[track_caller]
    pub(crate) fn holding(wrapper: &mut Command) -> Self {
        let wrapper = Self::start(wrapper, "echo started; cat");
        wrapper.prints("started");
        wrapper
    }

    #[track_caller]
    pub(crate) fn prints(&self, line: &str) {
        assert_eq!(self.lines.recv_timeout(TIMEOUT).as_deref(), Ok(line));
    }

    #[track_caller]
    pub(crate) fn next_line(&self) -> String {
        self.lines.recv_timeout(TIMEOUT).unwrap()
    }

    /// Waits until all processes have closed the output, and asserts that no further line came.
    #[track_caller]
    pub(crate) fn prints_nothing_more(&self) {
        assert_eq!(
            self.lines.recv_timeout(TIMEOUT),
            Err(mpsc::RecvTimeoutError::Disconnected)
        );
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
    }

    pub(crate) fn status(&mut self) -> Option<i32> {
        wait_at_most(TIMEOUT, || self.process.try_wait().unwrap())
            .expect("the wrapper to end")
            .code()
    }

    /// Closes the job's input, and returns the exit status.
    pub(crate) fn finish(&mut self) -> Option<i32> {
        self.process.stdin = None;
        self.status()
    }
}

impl Drop for Wrapper {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) fn wait_for_waiters(server: &Server, key: &str, count: i64) {
    wait_until(&format!("{count} waiters"), || {
        server.call(("LOCK.INFO", key)).field("waiters").as_int() == count
    });
}
