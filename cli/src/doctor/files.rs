//! Warns of problems in a server's configuration and data files that would appear at its next start. Only servers on
//! this host are checked, since no command shows those files.

use super::report::Report;
use crate::config::{Config, users};
use crate::deployment::Info;
use crate::text::shown;

pub(super) fn examine(config: &Config, info: &Info, report: &mut Report) {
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
