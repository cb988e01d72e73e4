//! Whether a server would carry out what its Sentinels send. They ignore its replies, and wait for minutes.

use super::rights::{self, KILL, Probe, REWRITE};
use super::sentinels::CHANNEL;
use super::server::Server;
use crate::failure::{Failure, Result};
use crate::reply::{bytes, error};
use std::collections::BTreeSet;

/// The transaction that promotes a replica. The server discards all of it if it refuses one command.
pub(crate) const PROMOTION: [Probe; 4] = [
    Probe::new("exec", &["EXEC"]),
    Probe::new("slaveof", &["SLAVEOF", "NO", "ONE"]),
    REWRITE,
    KILL,
];

/// What else Sentinel sends in any failover.
pub(crate) const SUPERVISION: [Probe; 4] = [
    Probe::new("multi", &["MULTI"]),
    Probe::new("info", &["INFO"]),
    Probe::new("publish &__sentinel__:hello", &["PUBLISH", CHANNEL, "-"]),
    Probe::new("subscribe &__sentinel__:hello", &["SUBSCRIBE", CHANNEL]),
];

/// A command of the promotion that the server does not know by that name.
pub(crate) fn hidden_command(server: &mut Server) -> Result<Option<&'static str>> {
    // A server counts the arguments before it checks rights, so these need none, and do nothing.
    let probes: [&[&str]; 4] = [&["CONFIG"], &["SLAVEOF"], &["CLIENT"], &["EXEC", "-"]];
    for words in probes {
        let refusal = error(&server.send(words)?).unwrap_or_default();
        if refusal.starts_with("ERR unknown command") {
            return Ok(words.first().copied());
        }
    }
    Ok(None)
}

/// The rights that the Sentinels' users lack on a server. Fails if it does not tell.
pub(crate) fn lacks(server: &mut Server, needs: &[Probe]) -> Result<Vec<Failure>> {
    let mut lacks = Vec::new();
    for user in users(server)? {
        let denied = rights::denied_to(server, &user, needs)?;
        lacks.extend(rights::refusal(server, &user, &denied));
    }
    Ok(lacks)
}

/// No Sentinel shows its login, but it names its connections.
fn users(server: &mut Server) -> Result<BTreeSet<String>> {
    let clients = server.call(("CLIENT", "LIST"))?;
    let users: BTreeSet<String> = String::from_utf8_lossy(bytes(&clients).unwrap_or_default())
        .lines()
        .filter_map(|line| {
            let field = |name| line.split(' ').find_map(|field| field.strip_prefix(name));
            field("name=sentinel-").filter(|name| name.ends_with("-cmd"))?;
            field("user=").map(str::to_owned)
        })
        .collect();
    if users.is_empty() {
        let message = "no connection has a Sentinel's name. If this server has just started, try again in some \
                       seconds. Otherwise the Sentinels do not reach it, or their user lacks +client|setname";
        return Err(Failure::failed(message).context(&server.node));
    }
    Ok(users)
}
