//! Checks a user's ACL permissions for commands, without changing data or settings.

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

// These probes have meaningless arguments on purpose, so that they change no data or settings. The server checks
// permissions first, so it still replies NOPERM if the command is denied. Unlike ACL DRYRUN, this needs no extra
// permission.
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

// These two commands take no arguments that could be made invalid, so passing them to `lack` would really run them. Use
// `denied_to`, which sends `ACL DRYRUN`.
pub(crate) const REWRITE: Probe = Probe::new("config|rewrite", &["CONFIG", "REWRITE"]);
pub(crate) const UNPAUSE: Probe = Probe::new("client|unpause", &["CLIENT", "UNPAUSE"]);

/// Checks whether our user can run each command in `probes`. Returns `None` if it can. Otherwise returns a failure that
/// names the missing ACL rules, or a command that is disabled or renamed.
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

/// Returns the probes that `user` may not run. Fails if `ACL DRYRUN` itself fails.
pub(crate) fn denied_to(server: &mut Server, user: &str, probes: &[Probe]) -> Result<Vec<Probe>> {
    let mut denied = Vec::new();
    for probe in probes {
        if server.call(("ACL", "DRYRUN", user, probe.words))? != Value::Okay {
            denied.push(*probe);
        }
    }
    Ok(denied)
}

/// Builds an error that tells the operator which `ACL SETUSER` command grants the `denied` commands. Returns `None` if
/// `denied` is empty.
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
