//! Warns if a restart would change the role of a server that neither Sentinel nor a cluster manages.

use super::member::Member;
use super::report::NextStart;
use crate::config::Config;
use crate::deployment::{is_same, wording};
use crate::text::shown;

/// Compares each server's current role with the `replicaof` in its configuration file. Only servers on this host are
/// checked, since no command shows that file.
pub(super) fn compare_with_files(members: &mut [Member]) {
    for member in members {
        let warning = difference(member).map(|text| text + caveat(member));
        member.report.warnings.extend(warning);
    }
}

/// Only a module that can check the next start has read the server's command line.
fn caveat(member: &Member) -> &'static str {
    if member.report.next_start == Some(NextStart::Unknown) {
        " Ignore this if the server's command line has --replicaof."
    } else {
        ""
    }
}

fn difference(member: &Member) -> Option<String> {
    // Skip a server that has `replicaof` on its command line. That overrides the file, and `LOCK.DOCTOR` already warns
    // about it.
    let mut notes = member.report.warnings.iter();
    if notes.any(|line| wording::has_role_on_command_line(line)) {
        return None;
    }
    let info = member.info.as_ref()?;
    let config = Config::of(&member.server.node, info)
        .map(|config| config.with_hidden_files())
        .filter(|config| config.faults.is_empty())?;
    let place = config.last("replicaof").map(|line| config.place(line));
    let place = place.unwrap_or_else(|| format!("in {}", shown(&config.path)));
    match (info.primary(), config.primary()) {
        (None, None) => None,
        (Some(primary), Some(saved)) if is_same(&primary, &saved) => None,
        (None, Some(saved)) => Some(format!(
            "This server is a primary, but a restart would make it a replica of {saved}, which can leave no primary. \
             Delete the replicaof line {place}."
        )),
        (Some(primary), saved) => Some(format!(
            "This server is a replica of {primary}, but a restart would make it {}. Make replicaof {} {} the only \
             such line {place}.",
            saved.map_or("a second primary".to_owned(), |saved| format!(
                "follow {saved}"
            )),
            primary.host,
            primary.port
        )),
    }
}
