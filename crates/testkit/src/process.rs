//! Starts a server process, and checks and kills it at the end of the test.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use super::raw::Raw;
use super::server::Home;
use super::valgrind;
use super::wait::{deadline, scaled, wait_at_most, wait_for};
use super::words::ToWords;

/// The reply timeout of each readiness probe during startup.
const PROBE: Duration = Duration::from_millis(500);

/// The maximum number of lines of the server's log to print when a test fails.
const LOG_LINES: usize = 200;

/// The process of a server.
pub(super) struct Process {
    child: Child,
    port: u16,
    dir: PathBuf,
    log: PathBuf,
    /// Whether the process has exited and `finish` was called, so that `drop` need not check or kill it.
    over: bool,
}

impl Process {
    /// Starts the server that `home` describes.
    pub(super) fn spawn(home: &Home) -> Self {
        let dir = home.dir.path();
        let binary = home.flavour.binary();
        let log = File::options()
            .create(true)
            .append(true)
            .open(home.log_path())
            .expect("a log file");
        let mut command = if valgrind::is_on() {
            valgrind::command(&binary, dir)
        } else {
            Command::new(binary)
        };
        if home.overwrites_freed {
            // Make the allocator overwrite freed memory. The variables are for bundled jemalloc, Debian's jemalloc and
            // glibc, respectively.
            command.env("JE_MALLOC_CONF", "junk:true");
            command.env("MALLOC_CONF", "junk:true");
            command.env("MALLOC_PERTURB_", "165");
        }
        if let Some(clock) = &home.clock {
            clock.give_to(&mut command);
        }
        if let Some(resolver) = &home.resolver {
            resolver.give_to(&mut command);
        }
        // Capture stdout instead of setting `logfile`, to include messages from before the configuration is read.
        let child = command
            .args(&home.arguments)
            .current_dir(dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a log file"))
            .stderr(log)
            .spawn()
            .expect("a server process");
        Self {
            child,
            port: home.port,
            dir: dir.to_owned(),
            log: home.log_path(),
            over: false,
        }
    }

    pub(super) fn id(&self) -> u32 {
        self.child.id()
    }

    /// How the process ended, if it has.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a process to ask")
    }

    /// Connects if the server is ready. Checks the process id, in case another server has taken the port.
    pub(super) fn connect(&self) -> Option<Raw> {
        let mut connection = Raw::connect(self.port).ok()?;
        connection.expect_replies_within(scaled(PROBE)).ok()?;
        connection.try_send(&"PING".to_words()).ok()?;
        if connection.try_read().ok()? != "PONG" {
            return None;
        }
        connection.try_send(&"INFO server".to_words()).ok()?;
        let info = connection.try_read().ok()?;
        let own = format!("process_id:{}", self.child.id());
        connection.expect_replies_within(deadline()).ok()?;
        info.as_text()
            .lines()
            .any(|line| line == own)
            .then_some(connection)
    }

    /// Whether the server still replies, even with an error.
    fn is_alive(&self) -> bool {
        Raw::connect(self.port).is_ok_and(|mut connection| {
            connection.try_send(&"PING".to_words()).is_ok() && connection.try_read().is_ok()
        })
    }

    /// Checks that the server is still running at the end of a passing test.
    fn check(&mut self) -> Result<(), String> {
        // Retry until the server replies or has exited. One failed `PING` proves nothing: a crashing server closes
        // connections shortly before it exits, and Sentinel closes them on a role change.
        let seen = wait_at_most(deadline(), || {
            if self.is_alive() {
                return Some(Ok(()));
            }
            let status = self.ended()?;
            Some(Err(format!(
                "the server ended with {status} during the test"
            )))
        });
        seen.ok_or("the server does not answer any more")??;
        if valgrind::is_on() {
            // Shut the server down cleanly, so that Valgrind checks for leaks. Use `SIGTERM`, because `SHUTDOWN` may
            // need a password. Repeat it, because a server refuses while it writes its first append-only file.
            let terminate = || {
                let status = Command::new("kill").arg(self.id().to_string()).status();
                assert!(
                    status.is_ok_and(|status| status.success()),
                    "no signal was sent"
                );
                wait_at_most(deadline() / 20, || self.ended())
            };
            wait_at_most(deadline(), terminate).ok_or("the server does not shut down")?;
        }
        Ok(())
    }

    /// Kills the process, if it still runs, and waits until it is gone.
    pub(super) fn kill(&mut self) -> ExitStatus {
        // Ignore the result, since `wait` reports how the process ended.
        let _ = self.child.kill();
        self.child.wait().expect("a process to wait for")
    }

    /// Sends a shutdown command. Any reply is returned as an error, because the server replies only if it refuses.
    pub(super) fn request_shutdown(&self, command: &str) -> Result<(), String> {
        if let Ok(mut connection) = Raw::connect(self.port)
            && connection.try_send(&command.to_words()).is_ok()
            && let Ok(refusal) = connection.try_read()
        {
            return Err(format!("the server does not shut down: {refusal:?}"));
        }
        Ok(())
    }

    /// Waits until the process ends.
    pub(super) fn wait(&mut self) -> ExitStatus {
        wait_for("the server's end", || self.ended())
    }

    /// Marks the process's exit as expected, so that `drop` does not fail the test because of it.
    pub(super) fn finish(mut self) {
        self.over = true;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let failing = thread::panicking();
        let mut health = Ok(());
        if !self.over {
            if !failing {
                health = self.check();
            } else if let Some(status) = self.ended() {
                show_end(status);
            }
            self.kill();
        }
        if failing {
            show_log(&self.log);
            return;
        }
        if let Err(problem) = health {
            panic!("{problem}\n{}", log_tail(&read_log(&self.log)));
        }
        let errors = valgrind::errors_in(&self.dir);
        assert!(
            errors.is_empty(),
            "valgrind found errors in the module:\n\n{}",
            errors.join("\n")
        );
    }
}

/// Tells a failing test's output that its server has ended, which can leave no trace in the log.
#[allow(
    clippy::print_stderr,
    reason = "the test harness adds it to the test's output"
)]
fn show_end(status: ExitStatus) {
    eprintln!("the server ended with {status} during the test");
}

/// Writes the end of a log to the output of a failing test.
#[allow(
    clippy::print_stderr,
    reason = "it is where the test harness collects what a test says"
)]
pub(crate) fn show_log(path: &Path) {
    eprintln!("{}", log_tail(&read_log(path)));
}

pub(super) fn read_log(path: &Path) -> String {
    let log = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&log).into_owned()
}

/// Returns an excerpt of `log` for a failure message. This is normally the last lines. For a long crash report it is
/// the report's first lines, which are more useful than its last.
pub(super) fn log_tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    let start = lines
        .iter()
        .position(|line| line.contains("BUG REPORT START"))
        .unwrap_or(lines.len())
        .min(lines.len().saturating_sub(LOG_LINES));
    let end = lines.len().min(start + LOG_LINES);
    format!(
        "--- the server's log\n{}\n---",
        lines[start..end].join("\n")
    )
}
