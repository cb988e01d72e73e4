//! Finds a server's configuration file, and the running server that belongs to it.

use super::login::{self, Outcome};
use super::settings::Settings;
use crate::config::Config;
use crate::connect::{Defaults, Node, Options, Target, in_parallel};
use crate::deployment::discovery::{self, Known, Link, Supervisor};
use crate::deployment::{Info, Server};
use crate::failure::{Failure, Result};
use crate::host::{self, Process, Unit};
use crate::reply::{list_field, text_field};
use crate::text::shown;
use pem_files::private_key::{self, TEXT_FOR_PATH};
use std::fs::File;
use std::path::{self, Path, PathBuf};

pub(super) const TOO_OLD: &str =
    "The module needs Redis 7.0.6 or Valkey 8.1, or newer. Upgrade the server first.";

/// The paths of the configuration file in the Debian, Red Hat and Homebrew packages, and in the container images.
const USUAL_FILES: [&str; 8] = [
    "/etc/redis/redis.conf",
    "/etc/redis.conf",
    "/etc/valkey/valkey.conf",
    "/usr/local/etc/redis.conf",
    "/usr/local/etc/redis/redis.conf",
    "/usr/local/etc/valkey/valkey.conf",
    "/opt/homebrew/etc/redis.conf",
    "/opt/homebrew/etc/valkey.conf",
];

pub(super) struct Instance {
    pub(super) config: Config,
    /// The running server, or the connection error if the server is stopped.
    pub(super) running: Result<Running>,
}

pub(super) struct Running {
    pub(super) target: Target,
    pub(super) server: Server,
    pub(super) info: Info,
    pub(super) settings: Settings,
    /// The name and path of each module that was loaded from a file.
    pub(super) modules: Vec<(String, PathBuf)>,
    /// `None` if we may not inspect the process.
    pub(super) process: Option<Process>,
    pub(super) unit: Option<Unit>,
    /// Whether we could read the server's whole command line, so that `Config` includes all its options.
    pub(super) knows_command_line: bool,
    /// The server's primary, its replicas, or both.
    pub(super) peers: Vec<Peer>,
    pub(super) supervisor: Supervisor,
    /// The number of the primary's replicas. Outside a cluster, it excludes those that are down and disconnected.
    pub(super) replicas: usize,
    /// The number of replicas that are connected to the primary directly.
    pub(super) linked_replicas: usize,
}

pub(super) struct Peer {
    pub(super) node: Node,
    pub(super) is_primary: bool,
    pub(super) state: Result<(Info, Settings)>,
}

impl Instance {
    pub(super) fn find(options: &Options, file: Option<&Path>) -> Result<Self> {
        let path = match file {
            Some(file) => path::absolute(file)?,
            None => default_file(options)?,
        };
        if let Err(error) = File::open(&path) {
            if private_key::may_be_in(&path.to_string_lossy()) {
                return Err(Failure::failed(TEXT_FOR_PATH));
            }
            return Err(Failure::failed(error).context(shown(&path)));
        }
        let config = Config::read_guessing(&path, None, &[]);
        if config.last("sentinel").is_some() {
            return Err(Failure::usage(format!(
                "{} is a Sentinel's file, and Sentinels need no module",
                shown(&path)
            )));
        }
        match login::connect(options, &config)? {
            Outcome::Stopped(failure) => Ok(Self {
                config,
                running: Err(failure),
            }),
            Outcome::Connected(target) => Self::read(*target, &path),
        }
    }

    fn read(target: Target, path: &Path) -> Result<Self> {
        let mut server = Server::new(target.connect()?.node);
        let sections = [
            "server",
            "memory",
            "persistence",
            "replication",
            "cluster",
            "keyspace",
            "commandstats",
            "lock",
        ];
        let info = Info(
            server
                .call(("INFO", sections.as_slice()))
                .map_err(|failure| {
                    // `INFO` takes several sections since Redis 7.0.
                    let remedy = if failure.to_string().contains("ERR syntax error") {
                        TOO_OLD
                    } else {
                        "The checks need INFO: name a user who may run it with --user"
                    };
                    Failure::new(failure.status, format!("{failure}. {remedy}"))
                })?,
        );
        let used = file_of(&server.node, &info)?;
        if !host::is_same_file(&used, path) {
            return Err(Failure::failed(format!(
                "{} was started with {}, not with {}. Name that file, or give the right server's address with --url",
                server.node,
                shown(&used),
                shown(path)
            )));
        }
        let settings = Settings::read(&mut server, &info);
        let process = Process::of(&server.node, &info);
        let unit = process
            .as_ref()
            .and_then(|process| Unit::of(process, Some(path)));
        let (config, knows_command_line) =
            read_config(path, &settings, process.as_ref(), unit.as_ref());

        let entry = discovery::entries(&target)?
            .pop()
            .ok_or_else(|| Failure::failed("no server"))?;
        let group = entry.group();
        let is_cluster = matches!(group.supervisor, Supervisor::Cluster(_));
        // Count the replicas as the doctor does. Sentinel also lists those that are gone for good.
        let replicas = || group.servers.iter().skip(1);
        let is_gone =
            |known: &&Known| !is_cluster && known.outage().is_some() && known.link == Link::None;
        let running = Running {
            replicas: replicas().filter(|known| !is_gone(known)).count(),
            linked_replicas: replicas()
                .filter(|known| matches!(known.link, Link::Direct(_)))
                .count(),
            peers: peers(group.servers, &info),
            supervisor: group.supervisor,
            modules: modules(&mut server)?,
            target,
            server,
            info,
            settings,
            process,
            unit,
            knows_command_line,
        };
        Ok(Self {
            config,
            running: Ok(running),
        })
    }
}

impl Running {
    pub(super) fn node(&self) -> &Node {
        &self.server.node
    }

    pub(super) fn is_in_cluster(&self) -> bool {
        self.info.field("cluster_enabled") == "1"
    }

    pub(super) fn is_watched(&self) -> bool {
        matches!(
            self.supervisor,
            Supervisor::Sentinels(_)
                | Supervisor::Unknown {
                    is_watched: true,
                    ..
                }
        )
    }

    /// Whether neither Sentinel nor a cluster is known to manage the roles.
    pub(super) fn is_plain(&self) -> bool {
        !self.is_in_cluster() && !self.is_watched()
    }

    pub(super) fn is_replicated(&self) -> bool {
        self.replicas > 0
    }

    /// The peers that could be queried, each with its `INFO` and settings.
    pub(super) fn known_peers(&self) -> impl Iterator<Item = (&Peer, &Info, &Settings)> {
        self.peers.iter().filter_map(|peer| {
            let (info, settings) = peer.state.as_ref().ok()?;
            Some((peer, info, settings))
        })
    }

    /// Whether this server lacks the module while its primary has it. That is the state of a former primary during the
    /// set-up: it has handed over to a replica, and is the last server of its shard to get the module.
    pub(super) fn has_handed_over(&self) -> bool {
        let mut peers = self.known_peers();
        !self.info.has_module() && peers.any(|(peer, info, _)| peer.is_primary && info.has_module())
    }

    /// The sentence that tells the operator to `verb` the server.
    pub(super) fn instruction(&self, verb: &str) -> String {
        match &self.unit {
            Some(unit) => format!(
                "{verb} the server: sudo systemctl {} {}",
                verb.to_lowercase(),
                unit.name
            ),
            None => format!("{verb} the server."),
        }
    }
}

fn default_file(options: &Options) -> Result<PathBuf> {
    // A path in a directory that we may not enter counts as existing, so that the later error says why the file cannot
    // be read.
    let exists = |path: &&str| Path::new(path).try_exists().unwrap_or(true);
    let usual: Vec<&str> = USUAL_FILES.into_iter().filter(exists).collect();
    match usual.as_slice() {
        [only] if !options.has_address() => Ok(only.into()),
        [_, _, ..] if !options.has_address() => Err(Failure::usage(format!(
            "name the server's file: this host has {}",
            usual.join(" and ")
        ))),
        _ => {
            let ask = || {
                let mut server =
                    Server::new(options.own_server(&Defaults::default())?.connect()?.node);
                let info = server.info()?;
                Ok((server.node, info))
            };
            let (node, info) = ask().map_err(|failure: Failure| {
                Failure::new(
                    failure.status,
                    format!("{failure}. Name the server's configuration file"),
                )
            })?;
            file_of(&node, &info)
        }
    }
}

fn file_of(node: &Node, info: &Info) -> Result<PathBuf> {
    match info.field("config_file") {
        _ if !host::is_local(node) => Err(Failure::usage(format!(
            "{node} is on another host: run the command on the server's own"
        ))),
        "" => Err(Failure::failed(format!(
            "{node} was started without a configuration file. Change its command line instead: \"Lines for a \
             template\" in the manual's setup.md has the settings"
        ))),
        file => Ok(file.into()),
    }
}

/// Reads the configuration, including the command line of the server's next start. Also returns whether that command
/// line is known in full.
fn read_config(
    path: &Path,
    settings: &Settings,
    process: Option<&Process>,
    unit: Option<&Unit>,
) -> (Config, bool) {
    if let Some(unit) = unit.filter(|unit| unit.starts_with(path)) {
        let (variables, arguments): (Vec<_>, Vec<_>) = unit
            .arguments()
            .into_iter()
            .partition(|word| word.contains('$'));
        return (
            Config::read(path, &unit.working_directory(), &arguments),
            variables.is_empty(),
        );
    }
    let arguments = process.map(Process::arguments).unwrap_or_default();
    let is_intact = arguments
        .iter()
        .skip(1)
        .any(|word| Path::new(word).file_name() == path.file_name());
    let dir = settings
        .get("dir")
        .map(PathBuf::from)
        .or_else(|| process?.dir());
    (
        Config::read_guessing(path, dir.as_deref(), &arguments),
        is_intact,
    )
}

fn peers(servers: Vec<Known>, own: &Info) -> Vec<Peer> {
    let is_own = |known: &Known| {
        known.info.as_ref().map_or(known.is_entry, |info| {
            info.field("run_id") == own.field("run_id")
        })
    };
    let others = servers
        .into_iter()
        .enumerate()
        .filter(|(_, known)| !is_own(known));
    in_parallel(others, |(index, Known { node, info, .. })| Peer {
        is_primary: index == 0,
        state: info.map(|info| {
            let settings = Settings::read(&mut Server::new(node.clone()), &info);
            (info, settings)
        }),
        node,
    })
}

/// Reads the modules from `HELLO`, which needs no rights, unlike `MODULE LIST`.
fn modules(server: &mut Server) -> Result<Vec<(String, PathBuf)>> {
    let hello = server.send("HELLO")?;
    let modules = list_field(&hello, "modules").iter().filter_map(|module| {
        let (name, path) = (text_field(module, "name")?, text_field(module, "path")?);
        // A module that is built into the server has no path, or only its name.
        (!path.is_empty() && path != name).then(|| (name, path.into()))
    });
    Ok(modules.collect())
}
