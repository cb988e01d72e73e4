//! Finds out whether a user may send commands, without carrying them out.

use super::server::Server;
use crate::failure::{Failure, Result, status};
use crate::reply::error;
use redis::Value;

/// A command, and the ACL rule that allows it.
#[derive(Clone, Copy)]
pub(crate) struct Probe {
    rule: &'static str,
    words: &'static [&'static str],
}

impl Probe {
    pub(crate) const fn new(rule: &'static str, words: &'static [&'static str]) -> Self {
        Self { rule, words }
    }
}

// A server checks the right to a command before its arguments. So these, whose arguments are wrong, get NOPERM or
// a syntax error. Unlike ACL DRYRUN, that takes no further right.
pub(crate) const FAILOVER: Probe = Probe::new("failover", &["FAILOVER", "-"]);
pub(crate) const REPLICAOF: Probe = Probe::new("replicaof", &["REPLICAOF", "-", "-"]);
pub(crate) const CLUSTER_FAILOVER: Probe =
    Probe::new("cluster|failover", &["CLUSTER", "FAILOVER", "-"]);
pub(crate) const SENTINEL_FAILOVER: Probe =
    Probe::new("sentinel|failover", &["SENTINEL", "FAILOVER", ""]);
pub(crate) const CONFIG_GET: Probe = Probe::new("config|get", &["CONFIG", "GET", "-"]);
pub(crate) const CONFIG_SET: Probe = Probe::new("config|set", &["CONFIG", "SET", "-", "-"]);
pub(crate) const PAUSE: Probe = Probe::new("client|pause", &["CLIENT", "PAUSE", "-"]);
pub(crate) const KILL: Probe = Probe::new("client|kill", &["CLIENT", "KILL", "TYPE", "-"]);
pub(crate) const REPLCONF: Probe = Probe::new("replconf", &["REPLCONF", "-"]);
pub(crate) const PSYNC: Probe = Probe::new("psync", &["PSYNC", "?", "-"]);

// These take no arguments, so they are only for `denied_to`.
pub(crate) const REWRITE: Probe = Probe::new("config|rewrite", &["CONFIG", "REWRITE"]);
pub(crate) const UNPAUSE: Probe = Probe::new("client|unpause", &["CLIENT", "UNPAUSE"]);

/// Sends harmless commands, and says which of them this program's user may not send.
pub(crate) fn lack(server: &mut Server, probes: &[Probe]) -> Result<Option<Failure>> {
    let mut denied = Vec::new();
    for probe in probes {
        let refusal = error(&server.send(probe.words)?).unwrap_or_default();
        if refusal.starts_with("NOPERM") {
            denied.push(*probe);
        } else if refusal.starts_with("ERR unknown command") {
            let message = format!(
                "{}: a failover needs {}, which is disabled or renamed there",
                server.node,
                probe.words.first().copied().unwrap_or_default()
            );
            return Ok(Some(Failure::new(status::REFUSED, message)));
        }
    }
    Ok(refusal(server, server.node.user(), &denied))
}

/// Asks which of these commands a user may not send. Fails if the server does not tell.
pub(crate) fn denied_to(server: &mut Server, user: &str, probes: &[Probe]) -> Result<Vec<Probe>> {
    let mut denied = Vec::new();
    for probe in probes {
        if server.call(("ACL", "DRYRUN", user, probe.words))? != Value::Okay {
            denied.push(*probe);
        }
    }
    Ok(denied)
}

/// The command that would allow what was denied, if anything was.
pub(crate) fn refusal(server: &Server, user: &str, denied: &[Probe]) -> Option<Failure> {
    let rules: Vec<String> = denied
        .iter()
        .map(|probe| format!("+{}", probe.rule))
        .collect();
    (!rules.is_empty()).then(|| {
        let message = format!(
            "{}: the user {user} lacks rights: send ACL SETUSER {user} {}",
            server.node,
            rules.join(" ")
        );
        Failure::new(status::REFUSED, message)
    })
}
