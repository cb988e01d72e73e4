//! Warns of problems in a server's configuration and data files that would appear at its next start. Only servers on
//! this host are checked, since no command shows those files.

use super::report::Report;
use crate::config::words::quote;
use crate::config::{Config, Origin, users};
use crate::connect::Node;
use crate::deployment::Info;
use crate::host::{Process, Unit};
use crate::text::shown;

/// The first words of the warning about a relative `dir`.
pub(super) const RELATIVE_DIR: &str = "The configuration has no absolute dir";

pub(super) fn examine(node: &Node, info: &Info, report: &mut Report) {
    let config = Config::of(node, info).map(|config| config.with_hidden_files());
    report
        .warnings
        .extend(relative_dir(config.as_ref(), node, info));
    let Some(config) = &config else { return };
    report.warnings.extend(ignored_password(config));
    if info.field("aof_enabled") == "0"
        && let Some(path) = config.append_only_file()
    {
        report.warnings.push(format!(
            "The append-only file is off, but {} exists. A start with appendonly yes, as from a template, would load \
             it instead of the present data. Unless another server uses that file, move it and its parts away.",
            shown(&path)
        ));
    }
}

/// Returns a warning if the server's data files depend on the folder in which somebody starts it. `config` is `None`
/// for a server without a configuration file.
fn relative_dir(config: Option<&Config>, node: &Node, info: &Info) -> Option<String> {
    let process = Process::of(node, info)?;
    let saves_data = info.has_aof() || config.is_some_and(Config::has_snapshots);
    if !saves_data || config.is_some_and(may_have_absolute_dir) || shows_absolute_dir(&process) {
        return None;
    }
    // systemd always starts a service in the same folder.
    if Unit::of(&process, config.map(|config| config.path.as_path())).is_some() {
        return None;
    }
    let remedy = match config {
        Some(config) => format!(
            "make dir {} the only such line in {}",
            quote(config.dir.as_os_str().as_encoded_bytes()),
            shown(&config.path)
        ),
        None => format!(
            "start the server with a configuration file that has the line dir {}",
            quote(process.dir()?.as_os_str().as_encoded_bytes())
        ),
    };
    Some(format!(
        "{RELATIVE_DIR}, so a start from another folder finds neither the data nor the locks. Unless the command line \
         has an absolute --dir, {remedy}."
    ))
}

fn may_have_absolute_dir(config: &Config) -> bool {
    // `Config::of` adds the running server's directory to the command line, so only the files count.
    let lines = config
        .all("dir")
        .filter(|line| line.origin != Origin::CommandLine);
    let mut values = lines.flat_map(|line| &line.values);
    !config.faults.is_empty() || values.any(|word| word.path().is_absolute())
}

/// Whether the command line has an absolute `--dir`. The process title hides it, unless `set-proc-title` is off.
fn shows_absolute_dir(process: &Process) -> bool {
    let arguments = process.arguments();
    let mut pairs = arguments.windows(2);
    pairs.any(|pair| matches!(pair, [option, dir] if option == "--dir" && dir.starts_with('/')))
}

/// Returns a warning if the server would ignore `requirepass` at its next start. `CONFIG REWRITE` adds a `user default`
/// line, which overrides any later change of `requirepass` (redis/redis#13497).
fn ignored_password(config: &Config) -> Option<String> {
    let password = users::required_password(config)?;
    let user = users::saved(config).remove(users::DEFAULT)?;
    if !user.login.is_on || user.accepts(password) {
        return None;
    }
    let effect = if user.login.needs_no_password {
        "needs no password"
    } else {
        "has another password"
    };
    let remedy = match users::declaration(config, users::DEFAULT) {
        Some((line, _)) => format!(
            "In the user default line {}, replace nopass or the old password by >PASSWORD.",
            config.place(line)
        ),
        None => {
            "With an aclfile, add user default on >PASSWORD ~* &* +@all to that file.".to_owned()
        }
    };
    Some(format!(
        "The server ignores requirepass when it starts, so its default user then {effect}. {remedy}"
    ))
}
