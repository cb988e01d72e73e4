//! Installs and removes the stop hook: a systemd drop-in that runs `redis-lock failover --before-stop`, and an
//! environment file with the hook's credentials (the login file).

mod files;

use super::edit::{Access, Edit};
use super::instance::Running;
use super::login;
use super::options::Request;
use super::plan::{NEEDS_ROOT, Plan};
use super::replication::without_append_only_file;
use super::settings::MIN_REPLICAS;
use crate::config::{self, Config};
use crate::connect::Node;
use crate::failure::{Failure, Result};
use crate::host::Unit;
use crate::host::unit::{self, assignments};
use crate::text::shown;
use redis::ConnectionAddr;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const UNITS: &str = "/etc/systemd/system";
const DROP_IN: &str = "redis-lock.conf";

/// The directory that holds the login files and the copies of TLS files.
const LOGINS: &str = "/etc/redis-lock";

/// The environment variables that name the CA file, the client certificate and its key.
const TLS_VARIABLES: [&str; 3] = [
    "REDIS_LOCK_CACERT",
    "REDIS_LOCK_CERT",
    "REDIS_LOCK_CERT_KEY",
];

pub(super) fn install(
    config: &Config,
    running: &Running,
    mut plan: Plan,
    request: &Request,
) -> Result<u8> {
    let unit = running.unit.as_ref().ok_or_else(|| {
        Failure::failed(match running.process {
            Some(_) => {
                "the stop hook needs systemd, but no service of it runs this server".to_owned()
            }
            None => format!("cannot find the server's service: {NEEDS_ROOT}"),
        })
    })?;
    if !running.info.has_module() {
        plan.refuse(
            "The server runs without the module. First finish redis-lock setup, with its restart.",
        );
    }
    if !running.is_watched() && !running.is_in_cluster() {
        plan.refuse("The stop hook needs Sentinel or a cluster, since nothing else would move the clients to the new primary.");
    }
    warn_of_snapshots(running, &mut plan);
    let path = Path::new(UNITS)
        .join(format!("{}.d", unit.name))
        .join(DROP_IN);
    let own_commands = own_commands(unit, &path, &mut plan);
    let (program, url) = (
        env::current_exe()?.display().to_string(),
        url(running.node()),
    );
    let login_file = add_login_file(config, running, unit, &mut plan);
    let text = files::drop_in(&program, &url, &login_file, &own_commands);
    if let Some(edit) = Edit::create(
        path.clone(),
        text.clone().into(),
        Access {
            mode: 0o644,
            group: None,
        },
    ) {
        plan.section(
            format!("Write {}:", shown(&path)),
            text.lines().map(str::to_owned),
        );
        plan.edits.push(edit);
    }
    plan.next_step = Some(
        "To change the server's file from now on, stop the server, edit, and start it. Under Sentinel, the hook's \
         failover undoes earlier edits."
            .to_owned(),
    );
    plan.carry_out(request, || {
        match try_logins(unit, &program, &url, &login_file) {
            Err(failure) if !request.force => {
                return Err(failure.context("the hook would not work"));
            }
            Err(failure) => crate::failure::report(format!("WARNING: {failure}")),
            Ok(output) => {
                crate::output::print(output.lines().map(|line| format!("Trial: {line}")))?;
            }
        }
        unit::reload()
    })
}

/// Under Sentinel and with `min-replicas-to-write`, the hook keeps a restarted replica from being promoted. A crashed
/// primary can then win over that replica, and without the append-only file it returns with older data.
fn warn_of_snapshots(running: &Running, plan: &mut Plan) {
    let lacking = without_append_only_file(running);
    let holds_back = running.is_watched() && running.settings.number(MIN_REPLICAS) != Some(0);
    if holds_back && !lacking.is_empty() {
        let names: Vec<String> = lacking.iter().map(|(node, _)| node.to_string()).collect();
        plan.warn(format!(
            "The append-only file is off on {}. If the primary crashes while another host reboots, the hook can keep \
             Sentinel from promoting a replica. The primary then returns with its last snapshot, and the shard loses \
             all newer writes. See the manual's append-only.md, and \"Enable the stop hook\" in its setup.md.",
            names.join(", ")
        ));
    }
}

/// Returns the unit's own `ExecStop` commands. Our drop-in at `path` has to clear them, and to repeat them after the
/// hook so that the hook runs first.
fn own_commands(unit: &Unit, path: &Path, plan: &mut Plan) -> Vec<String> {
    let mut earlier = Vec::new();
    for (index, file) in unit.files().enumerate() {
        let text = fs::read_to_string(file).unwrap_or_else(|error| {
            plan.refuse(format!(
                "The unit's own ExecStop is unknown: {}: {error}.",
                shown(file)
            ));
            String::new()
        });
        // systemd applies drop-ins in the order of their names, whatever their folders.
        if index == 0 || file.file_name() <= path.file_name() {
            earlier.extend((!text.starts_with(files::HEADING)).then_some(text));
        } else if assignments(&text, "ExecStop").iter().any(String::is_empty) {
            plan.refuse(format!("{} clears ExecStop, and would switch the hook off. Give that file a name that sorts before {DROP_IN}.", shown(file)));
        }
    }
    files::stop_commands(earlier.iter().map(String::as_str))
}

/// Adds the login file to the plan, and returns its path. The file gets the credentials with which this command has
/// connected.
fn add_login_file(config: &Config, running: &Running, unit: &Unit, plan: &mut Plan) -> String {
    let stem = format!("{LOGINS}/{}", unit.name.trim_end_matches(".service"));
    let mut variables: Vec<(&str, String)> = running.target.logins();
    let certificates = running.target.certificates.as_ref();
    let client = certificates.and_then(|certificates| certificates.client_tls.as_ref());
    let contents = [
        certificates.and_then(|certificates| certificates.root_cert.as_ref()),
        client.map(|client| &client.client_cert),
        client.map(|client| &client.client_key),
    ];
    let kinds = TLS_VARIABLES.into_iter().zip(["ca.crt", "crt", "key"]);
    for (((name, suffix), content), own) in kinds.zip(contents).zip(login::tls_files(config)) {
        let Some(content) = content else { continue };
        // Prefer the server's own TLS file to a copy. The server's user can read that file, and a certificate renewal
        // updates it in place.
        let own = own.filter(|path| fs::read(path).is_ok_and(|bytes| bytes == *content));
        let path = own.unwrap_or_else(|| {
            let path = PathBuf::from(format!("{stem}.{suffix}"));
            let access = Access {
                mode: 0o640,
                group: running
                    .process
                    .as_ref()
                    .and_then(crate::host::Process::group),
            };
            if let Some(edit) = Edit::create(path.clone(), content.clone(), access) {
                plan.section(
                    format!("Copy {name} to {}, for the server's group.", shown(&path)),
                    [],
                );
                plan.edits.push(edit);
            }
            path
        });
        variables.push((name, path.display().to_string()));
    }
    let path = format!("{stem}.env");
    let text: String = variables
        .iter()
        .map(|(name, value)| files::variable(name, value))
        .collect();
    if let Some(edit) = Edit::create(
        path.clone().into(),
        text.into(),
        Access {
            mode: 0o600,
            group: None,
        },
    ) {
        let lines = variables.iter().map(|(name, value)| {
            if name.ends_with("AUTH") {
                format!("{name}=(not shown)\n")
            } else {
                files::variable(name, value)
            }
        });
        plan.section(format!("Write {path}, which only root may read:"), lines);
        plan.edits.push(edit);
    }
    path
}

fn url(node: &Node) -> String {
    let (scheme, host, port) = match node.0.addr() {
        ConnectionAddr::Tcp(host, port) => ("redis", host, port),
        ConnectionAddr::TcpTls { host, port, .. } => ("rediss", host, port),
        socket => return socket.to_string(),
    };
    if host.contains(':') {
        format!("{scheme}://[{host}]:{port}")
    } else {
        format!("{scheme}://{host}:{port}")
    }
}

/// Makes a dry run of the hook as the service's user, with the login file as systemd reads it.
fn try_logins(unit: &Unit, program: &str, url: &str, login_file: &str) -> Result<String> {
    let mut command = Command::new("systemd-run");
    command.args([
        "--quiet",
        "--pipe",
        "--collect",
        &format!("--property=EnvironmentFile={login_file}"),
    ]);
    for name in ["User", "Group", "SupplementaryGroups", "ProtectHome"] {
        let value = unit.property(name);
        command.args((!value.is_empty()).then(|| format!("--property={name}={value}")));
    }
    unit::run(command.args([
        program,
        "failover",
        files::OPTION,
        "--dry-run",
        "--url",
        url,
    ]))
}

/// Plans to delete the hook of this server's service. Returns whether there is one.
pub(super) fn uninstall(config: &Config, running: Option<&Running>, plan: &mut Plan) -> bool {
    let own_unit = running.and_then(|running| running.unit.as_ref());
    let is_own = |drop_in: &PathBuf| {
        let folder = drop_in
            .parent()
            .and_then(Path::file_stem)
            .unwrap_or_default()
            .to_string_lossy();
        match own_unit {
            Some(unit) => unit.name == folder,
            None => Unit::named(&folder).is_some_and(|unit| unit.starts_with(&config.path)),
        }
    };
    let drop_ins = config::matching(Path::new(UNITS), &format!("*.service.d/{DROP_IN}"));
    let (own, others): (Vec<_>, Vec<_>) = drop_ins.into_iter().partition(is_own);
    if own.is_empty() {
        for path in &others {
            plan.warn(format!(
                "The stop hook {} stays, since its service does not name this file.",
                shown(path)
            ));
        }
        return false;
    }
    // Instances that were set up by hand can share a login file.
    let needed: BTreeSet<PathBuf> = others.iter().flat_map(|path| files_of(path)).collect();
    let paths: Vec<PathBuf> = own
        .iter()
        .flat_map(|path| files_of(path))
        .filter(|path| !needed.contains(path))
        .collect();
    plan.section(
        "Delete the stop hook:".to_owned(),
        paths.iter().map(|path| shown(path)),
    );
    plan.edits.extend(paths.into_iter().map(Edit::delete));
    true
}

/// Returns `drop_in` and those of our files that it refers to: its login file, and the copies of TLS files that the
/// login file names.
fn files_of(drop_in: &Path) -> BTreeSet<PathBuf> {
    let named = |file: &Path, setting: &str| -> Vec<PathBuf> {
        let values = assignments(&fs::read_to_string(file).unwrap_or_default(), setting);
        let paths = values
            .iter()
            .map(|value| value.trim_start_matches('-').trim_matches('"'));
        // Compare as strings rather than as paths, so that `LOGINS` also matches /etc/redis-lock.env, the login file of
        // the shipped example.
        paths
            .filter(|path| path.starts_with(LOGINS))
            .map(PathBuf::from)
            .filter(|path| path.is_file())
            .collect()
    };
    let logins = named(drop_in, "EnvironmentFile");
    let copies = logins
        .iter()
        .flat_map(|file| TLS_VARIABLES.map(|name| named(file, name)))
        .flatten();
    copies
        .chain(logins.clone())
        .chain([drop_in.to_owned()])
        .collect()
}
