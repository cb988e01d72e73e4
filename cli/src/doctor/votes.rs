//! Warns if the ACL of a quorum node rejects the coordinators' vote requests. `LOCK.QINFO` does not reveal every such
//! node, because it needs no write permission.

use super::member::Member;
use crate::config::words::split_at_spaces;
use crate::deployment::Server;
use crate::deployment::coordinator::{Listed, PROBE_KEY};
use crate::failure::Result;
use crate::reply::{bytes, items, text};
use redis::Value;
use std::collections::BTreeSet;

const REMEDY: &str = "Give the coordinators' user the rights of its role: see \"Access\" in the manual's operations.md.";

pub(super) fn check_rights(node: &mut Member, listed: &Listed) {
    let outcome = match &listed.denial {
        Some(denial) => Ok(vec![format!(
            "This node denies the coordinator's votes: {denial}. {REMEDY}"
        )]),
        None if listed.fault.is_none() && node.report.was_examined => denials(&mut node.server),
        None => return,
    };
    match outcome {
        Ok(warnings) => node.report.warnings.extend(warnings),
        Err(failure) => node
            .report
            .skip("check the rights of the coordinators' user", failure),
    }
}

fn denials(node: &mut Server) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for user in users(node)? {
        let vote = ["LOCK.NODE", "VOTE", PROBE_KEY, "doctor", "1", "1", "1"];
        let reply = node.call(("ACL", "DRYRUN", &user, vote.as_slice()))?;
        if reply == Value::Okay {
            continue;
        }
        let denial = format!("NOPERM {}", text(&reply).unwrap_or_default());
        // A denial for `PROBE_KEY` is not conclusive: the user may be limited to the application's keys on purpose.
        match may_write_some_key(node, &user)? {
            Some(true) => {}
            Some(false) => warnings.push(format!(
                "This node denies every vote, since the user {user} may read and write no key: {denial}. {REMEDY}"
            )),
            None => warnings.push(format!(
                "This node denies votes for some keys or all: {denial}. That is fine if the user {user} may read and \
                 write your applications' locks."
            )),
        }
    }
    Ok(warnings)
}

/// Finds the coordinators' ACL users in `CLIENT LIST`, by the connections whose last command was `LOCK.NODE`. The
/// doctor has just sent `LOCK.QINFO`, for which a coordinator sends `LOCK.NODE` to each node as its last command.
fn users(node: &mut Server) -> Result<BTreeSet<String>> {
    let clients = node.call(("CLIENT", "LIST"))?;
    let clients = String::from_utf8_lossy(bytes(&clients).unwrap_or_default()).into_owned();
    let user = |line: &str| {
        let field = |name| line.split(' ').find_map(|field| field.strip_prefix(name));
        field("cmd=").filter(|command| command.eq_ignore_ascii_case("lock.node"))?;
        field("user=").map(str::to_owned)
    };
    Ok(clients.lines().filter_map(user).collect())
}

/// Whether `user` has a key pattern that allows both reading and writing. `None` if we may not see its rules.
fn may_write_some_key(node: &mut Server, user: &str) -> Result<Option<bool>> {
    // Check with `ACL DRYRUN` that we may send `ACL LIST`, since a denied command would be recorded in the ACL log.
    let own = node.node.user().to_owned();
    if node.call(("ACL", "DRYRUN", own, "ACL", "LIST"))? != Value::Okay {
        return Ok(None);
    }
    let list = node.call(("ACL", "LIST"))?;
    let mut lines = items(&list).iter().filter_map(bytes).map(split_at_spaces);
    let line = lines.find(|words| words.get(1).is_some_and(|name| name.text() == user));
    Ok(line.map(|words| {
        let mut rules = words.iter().skip(2);
        rules.any(|rule| rule.text().trim_start_matches('(').starts_with('~'))
    }))
}
