//! Configures and starts test servers.

use std::env;
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::iter;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

use tempfile::TempDir;

use super::flavour::Flavour;
use super::follower;
use super::module::{coordinator_path, module_path};
use super::neighbour;
use super::process::log_tail;
use super::server::{Home, Role, Server, Stopped};
use super::set_clock::SetClock;
use super::set_up::SetUp;
use super::silent_resolver::SilentResolver;
use super::wire;

/// A server that is not started yet. See [`Server::build`].
pub struct ServerBuilder {
    flavour: Flavour,
    settings: Vec<(String, String)>,
    arguments: Vec<String>,
    /// The lock module's load arguments, or `None` to start without it.
    module: Option<Vec<String>>,
    has_coordinator: bool,
    dir: Option<TempDir>,
    overwrites_freed: bool,
    may_be_followed: bool,
    clock: Option<SetClock>,
    resolver: Option<SilentResolver>,
}

impl ServerBuilder {
    /// A builder with the default test settings.
    pub(super) fn new(flavour: Flavour) -> Self {
        let mut builder = Self {
            flavour,
            settings: Vec::new(),
            arguments: vec!["server.conf".to_owned()],
            module: None,
            has_coordinator: true,
            dir: None,
            overwrites_freed: false,
            may_be_followed: true,
            clock: None,
            resolver: None,
        }
        .module_args(&[]);
        let mut settings = vec![
            ("bind", "127.0.0.1"),
            ("daemonize", "no"),
            ("loglevel", "notice"),
            ("save", ""),
            ("appendonly", "no"),
            // Skip the memory test after a crash, which would keep the process alive for seconds on a busy machine.
            ("crash-memcheck-enabled", "no"),
            // Start a replica's first sync without delay.
            ("repl-diskless-sync-delay", "0"),
        ];
        if !flavour.is("redis-6") {
            settings.extend([
                ("enable-debug-command", "yes"),
                ("enable-module-command", "yes"),
                // Do not wait for replicas at shutdown.
                ("shutdown-timeout", "0"),
            ]);
        }
        for (name, value) in settings {
            builder = builder.config(name, value);
        }
        builder
    }

    /// Adds a `redis.conf` setting, replacing any earlier value for `name`.
    pub fn config(mut self, name: &str, value: &str) -> Self {
        self.settings.retain(|(other, _)| other != name);
        self.settings.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Replaces the server's command line, which is `server.conf` by default. That file has the server's port.
    pub fn command_line(mut self, words: &[&str]) -> Self {
        self.arguments = words.iter().map(|word| (*word).to_owned()).collect();
        self
    }

    /// Sets the arguments with which the lock module is loaded.
    pub fn module_args(mut self, args: &[&str]) -> Self {
        self.module = Some(args.iter().map(|arg| (*arg).to_owned()).collect());
        self
    }

    /// Omits both the lock module and the coordinator module.
    pub fn without_module(self) -> Self {
        Self {
            module: None,
            ..self.without_coordinator()
        }
    }

    /// Omits the coordinator module, which is loaded by default.
    pub fn without_coordinator(mut self) -> Self {
        self.has_coordinator = false;
        self
    }

    /// Omits the lock module, so that only the coordinator module is loaded.
    pub fn coordinator_only(mut self) -> Self {
        self.module = None;
        self
    }

    /// Enables an append-only file that is synced on every write and has no RDB preamble.
    pub fn aof(self) -> Self {
        self.config("appendonly", "yes")
            .config("appendfsync", "always")
            .config("aof-use-rdb-preamble", "no")
    }

    /// Like [`Self::aof`], but with one I/O thread in every mode, so that all server versions trust the file.
    pub fn trusted_aof(self) -> Self {
        self.aof().config("io-threads", "1")
    }

    /// Makes the allocator overwrite freed memory, to expose use-after-free bugs.
    pub fn overwriting_freed_memory(mut self) -> Self {
        self.overwrites_freed = true;
        self
    }

    /// Omits the replica that `REDIS_LOCK_REPLICAS` adds, for tests that a replica would disturb.
    pub fn without_follower(mut self) -> Self {
        self.may_be_followed = false;
        self
    }

    /// Gives the server a fake wall clock.
    pub fn clock(mut self, clock: &SetClock) -> Self {
        self.clock = Some(clock.clone());
        self
    }

    /// Gives the server a fake DNS resolver.
    pub fn resolver(mut self, resolver: &SilentResolver) -> Self {
        self.resolver = Some(resolver.clone());
        self
    }

    /// Makes the server a replica of `primary`. Starting it then waits for the first sync.
    pub fn replica_of(self, primary: &Server) -> Self {
        let address = format!("{} {}", Ipv4Addr::LOCALHOST, primary.port());
        self.config("replicaof", &address)
    }

    /// Reuses a stopped server's directory and data files.
    pub fn dir_of(mut self, stopped: Stopped) -> Self {
        self.dir = Some(stopped.home.dir);
        self
    }

    /// Starts the server on a free port.
    pub fn start(self) -> Server {
        self.start_on(free_ports())
    }

    /// Starts the server on the first free port in `ports`.
    pub fn start_on(self, ports: impl IntoIterator<Item = u16>) -> Server {
        let _set_up = self.dir.is_none().then_some(SetUp);
        self.try_start_on(ports).unwrap_or_else(|home| {
            panic!(
                "the server ended before it was ready\n{}",
                log_tail(&home.log())
            )
        })
    }

    /// Starts a server that is expected to fail during startup, and returns its log.
    pub fn start_refused(self) -> String {
        match self.try_start_on(free_ports()) {
            Ok(_) => panic!("the server started"),
            Err(home) => home.log(),
        }
    }

    /// Starts the server on the first free port in `ports`. If the server exits during startup, the error is its
    /// [`Home`], from which the caller can read the log.
    fn try_start_on(mut self, ports: impl IntoIterator<Item = u16>) -> Result<Server, Home> {
        let mut dir = self.take_dir();
        for port in ports {
            match self.prepare(dir, port).launch() {
                Err(home) if home.found_its_port_taken() => dir = home.dir,
                result => return result,
            }
        }
        panic!("no free port for the server");
    }

    /// Returns the directory that was given to `dir_of`, or else a new temporary one.
    fn take_dir(&mut self) -> TempDir {
        self.dir.take().unwrap_or_else(|| {
            tempfile::Builder::new()
                .prefix("redis-lock-")
                .tempdir()
                .expect("a temporary directory")
        })
    }

    /// Writes the configuration file and removes the log of an earlier start.
    fn prepare(&self, dir: TempDir, port: u16) -> Home {
        let mut lines = wire::listen(port);
        if env::var_os("REDIS_LOCK_IO_THREADS").is_some() {
            lines.push("io-threads 4".to_owned());
        }
        // `REDIS_LOCK_CONFIG` holds settings for every test server. The test's own settings come later in the file, and
        // override them.
        let common = env::var("REDIS_LOCK_CONFIG").unwrap_or_default();
        lines.extend(common.split(';').map(str::to_owned));
        for (name, value) in &self.settings {
            let value = if value.is_empty() { "\"\"" } else { value };
            lines.push(format!("{name} {value}"));
        }
        if let Some(args) = &self.module {
            lines.push(format!(
                "loadmodule \"{}\" {}",
                module_path().display(),
                args.join(" ")
            ));
        }
        if self.has_coordinator {
            lines.push(format!("loadmodule \"{}\"", coordinator_path().display()));
            lines.extend(wire::reach_nodes());
        }
        if self.module.is_some() && env::var_os("REDIS_LOCK_NEIGHBOUR").is_some() {
            lines.extend(neighbour::config_lines(self.flavour));
        }
        let has = |setting: &str| self.settings.iter().any(|(name, _)| name == setting);
        let role = if has("replicaof") {
            Role::Replica
        } else if env::var_os("REDIS_LOCK_CLUSTER").is_some() && !has("cluster-enabled") {
            lines.push(format!("cluster-enabled yes\ncluster-port {}", free_port()));
            Role::Cluster
        } else {
            Role::Primary
        };
        // Redis 8.12 starts no node whose cluster bus lacks TLS, unless it is told that only trusted hosts reach the bus.
        let is_node = matches!(role, Role::Cluster) || has("cluster-enabled");
        if is_node && self.flavour.at_least("redis-8.12") {
            lines.push("cluster-bus-port-protected-mode no".to_owned());
        }
        lines.push(String::new());
        fs::write(dir.path().join("server.conf"), lines.join("\n")).expect("a configuration file");
        let home = Home {
            flavour: self.flavour,
            port,
            arguments: self.arguments.clone(),
            overwrites_freed: self.overwrites_freed,
            clock: self.clock.clone(),
            resolver: self.resolver.clone(),
            role,
            is_followed: follower::is_on()
                && self.may_be_followed
                && self.module.is_some()
                && !has("replicaof")
                && !has("cluster-enabled"),
            dir,
        };
        // Ignore the error, since a new directory has no log to remove.
        let _ = fs::remove_file(home.log_path());
        home
    }
}

/// Yields up to 20 free ports to try, since another process can take one before the server binds it.
fn free_ports() -> impl Iterator<Item = u16> {
    iter::repeat_with(free_port).take(20)
}

/// Finds a free port. Successive calls cycle through a range below the ports that the kernel normally uses for outgoing
/// connections. Otherwise such a connection could take the port while the server that owns it is restarting.
pub fn free_port() -> u16 {
    const FIRST: u16 = 12_000;
    const COUNT: u16 = 20_000;
    static NEXT: LazyLock<AtomicU16> = LazyLock::new(|| {
        // Start at a random port, so that concurrent test runs rarely collide.
        let random = RandomState::new().hash_one(0);
        AtomicU16::new(u16::try_from(random % u64::from(COUNT)).unwrap())
    });
    (0..COUNT)
        .map(|_| FIRST + NEXT.fetch_add(1, Ordering::Relaxed) % COUNT)
        .find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
        .expect("a free port")
}
