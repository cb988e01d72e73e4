//! The handles through which tests control a running or stopped server.

use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tempfile::TempDir;

use super::aof;
use super::builder::ServerBuilder;
use super::flavour::Flavour;
use super::follower::Follower;
use super::process::{Process, log_tail, read_log};
use super::raw::Raw;
use super::reply::Reply;
use super::set_clock::SetClock;
use super::silent_resolver::SilentResolver;
use super::wait::{deadline, scaled, wait_at_most, wait_until};
use super::words::{ToWords, Words};

/// The startup timeout.
const READY: Duration = Duration::from_secs(20);

/// A running server. Dropping it kills the process and removes its directory.
///
/// If the server no longer replies when it is dropped, the test fails. An excerpt of the server's log is printed in
/// that case, and also if the test is already panicking.
pub struct Server {
    // Dropping `follower` compares the replica's data with this server's, which must still be running. So this field is
    // declared, and therefore dropped, before `process`.
    follower: Option<Follower>,
    // Declared before `home`, so that on drop the process ends before its directory is removed.
    process: Process,
    home: Home,
    /// The connection that [`Server::call`] uses.
    connection: Mutex<Raw>,
}

/// A server whose process has exited. Its directory is kept, so it can be started again.
pub struct Stopped {
    pub(super) home: Home,
    status: ExitStatus,
}

/// The state that a server must reach before it counts as started.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Role {
    Primary,
    /// A replica that has finished its first sync.
    Replica,
    /// A one-node cluster with all slots.
    Cluster,
}

/// A server's directory and launch options, which outlive its process.
pub(super) struct Home {
    pub(super) flavour: Flavour,
    pub(super) port: u16,
    pub(super) arguments: Vec<String>,
    pub(super) role: Role,
    pub(super) overwrites_freed: bool,
    /// Whether the harness adds a replica to detect unreplicated writes. See [`Follower`].
    pub(super) is_followed: bool,
    /// The server's fake wall clock, if any.
    pub(super) clock: Option<SetClock>,
    /// The server's fake DNS resolver, if any.
    pub(super) resolver: Option<SilentResolver>,
    pub(super) dir: TempDir,
}

impl Home {
    /// Starts the process and waits until it is ready. Returns `Err(self)` if it exits during startup.
    pub(super) fn launch(self) -> Result<Server, Self> {
        let mut process = Process::spawn(&self);
        let ready = wait_at_most(scaled(READY), || match process.ended() {
            Some(_) => Some(None),
            None => process.connect().map(Some),
        });
        match ready {
            Some(Some(connection)) => {
                let mut server = Server {
                    follower: None,
                    process,
                    home: self,
                    connection: Mutex::new(connection),
                };
                match server.home.role {
                    Role::Primary => {}
                    Role::Replica => {
                        wait_until("the replica's first synchronisation", || server.is_linked());
                    }
                    Role::Cluster => server.take_all_slots(),
                }
                if server.home.is_followed {
                    server.follower = Some(Follower::of(&server));
                }
                Ok(server)
            }
            Some(None) => {
                process.finish();
                Err(self)
            }
            None => panic!("the server did not answer within {:?}", scaled(READY)),
        }
    }

    /// Whether the log reports that a port was already in use.
    pub(super) fn found_its_port_taken(&self) -> bool {
        self.log().contains("Address already in use")
    }

    /// Where the server logs.
    pub(super) fn log_path(&self) -> PathBuf {
        self.dir.path().join("server.log")
    }

    /// The whole log.
    pub(super) fn log(&self) -> String {
        read_log(&self.log_path())
    }
}

impl Stopped {
    /// Starts the server again: same directory, same port, same configuration.
    pub fn start(self) -> Server {
        self.home.launch().unwrap_or_else(|home| {
            panic!("the server did not start again\n{}", log_tail(&home.log()))
        })
    }

    /// Starts the server with a configuration that it must refuse. Its log then has the reason.
    #[must_use]
    pub fn start_refused(self) -> Self {
        match self.home.launch() {
            Ok(_) => panic!("the server started"),
            Err(home) => Self { home, ..self },
        }
    }

    /// How the process ended.
    pub fn status(&self) -> ExitStatus {
        self.status
    }

    /// The directory that the server worked in.
    pub fn dir(&self) -> &Path {
        self.home.dir.path()
    }

    /// Returns the server's whole log, including the output from before any restarts.
    pub fn log(&self) -> String {
        self.home.log()
    }

    /// All commands in the append-only file. See [`ServerBuilder::aof`].
    pub fn aof_commands(&self) -> Vec<Words> {
        aof::commands(self.dir())
    }
}

impl Server {
    /// Starts a server with both modules and the default test settings.
    pub fn start(flavour: Flavour) -> Self {
        Self::build(flavour).start()
    }

    /// Returns a builder for configuring a server before it starts. Both modules are loaded by default.
    pub fn build(flavour: Flavour) -> ServerBuilder {
        ServerBuilder::new(flavour)
    }

    /// The server's product and version.
    pub fn flavour(&self) -> Flavour {
        self.home.flavour
    }

    /// The port that the server listens on.
    pub fn port(&self) -> u16 {
        self.home.port
    }

    /// Whether `REDIS_LOCK_CLUSTER` has made this server a one-node cluster.
    pub fn is_whole_cluster(&self) -> bool {
        self.home.role == Role::Cluster
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// The server's working directory.
    pub fn dir(&self) -> &Path {
        self.home.dir.path()
    }

    /// Returns the server's whole log, including the output from before any restarts.
    pub fn log(&self) -> String {
        self.home.log()
    }

    /// Kills the process, as `kill -9` does.
    pub fn kill(mut self) -> Stopped {
        let status = self.process.kill();
        let stopped = self.stopped(status);
        // Any status other than death by `SIGKILL` means that the server had already exited.
        assert_eq!(status.signal(), Some(9), "{}", log_tail(&stopped.log()));
        stopped
    }

    /// Stops the server with `SHUTDOWN SAVE`.
    pub fn shutdown(mut self) -> Stopped {
        self.process.request_shutdown("SHUTDOWN SAVE").unwrap();
        let status = self.process.wait();
        let stopped = self.stopped(status);
        assert!(
            status.success(),
            "the server ended with {status}\n{}",
            log_tail(&stopped.log())
        );
        stopped
    }

    /// Shuts the server down cleanly and starts it again with the same data.
    pub fn restart(self) -> Self {
        self.shutdown().start()
    }

    /// Waits for the process to exit, for tests that have made the server crash or shut down.
    pub fn wait_for_end(mut self) -> Stopped {
        let status = self.process.wait();
        self.stopped(status)
    }

    /// Converts a server whose process has exited into a [`Stopped`].
    fn stopped(self, status: ExitStatus) -> Stopped {
        self.process.finish();
        Stopped {
            home: self.home,
            status,
        }
    }

    /// Opens a connection with the `redis` crate.
    pub fn client(&self) -> redis::Connection {
        let client = redis::Client::open((Ipv4Addr::LOCALHOST.to_string(), self.port())).unwrap();
        let connection = client.get_connection().expect("a connection");
        connection.set_read_timeout(Some(deadline())).unwrap();
        connection
    }

    /// Opens a new RESP2 connection.
    pub fn raw(&self) -> Raw {
        Raw::connect(self.port()).expect("a connection")
    }

    /// Opens a new RESP3 connection.
    pub fn raw_resp3(&self) -> Raw {
        let mut connection = self.raw();
        connection.call("HELLO 3");
        connection
    }

    /// Sends a command on this handle's default connection and reads the reply. See [`ToWords`] for the accepted types.
    pub fn call(&self, command: impl ToWords) -> Reply {
        self.connection
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .call(command)
    }
}
