//! Tests in advance the credentials with which the servers will replicate after the failover.
//!
//! Without this check, a primary would find out that it cannot log in to its successor only after it has stepped down.

use super::checks::Checks;
use super::shard::Shard;
use crate::connect::{Address, Node};
use crate::deployment::Server;
use crate::deployment::rights::{self, PSYNC, REPLCONF};
use crate::failure::{Failure, Result, status};
use crate::reply::{bytes, field};

/// How a server connects to its primary.
struct Login {
    node: Node,
    user: String,
    password: String,
    uses_tls: bool,
}

pub(super) fn check(shard: &mut Shard, candidates: &[Address], checks: &mut Checks) -> Result<()> {
    let mut logins = Vec::new();
    for server in shard.servers() {
        match Login::read(server) {
            Ok(login) => logins.push(login),
            Err(failure) => checks.skip("the replication login", failure),
        }
    }
    let old = &shard.old.node;
    let is_at = |login: &Login, node: &Node| login.node.to_string() == node.to_string();
    for new in candidates.iter().map(|address| old.at(address)) {
        let successor = logins.iter().find(|login| is_at(login, &new));
        for login in &logins {
            // Test the other servers' replication credentials against the future primary, `new`. Test those of `new`
            // against `old`, since a later failover back will need them. They may be wrong even though `new` is
            // replicating now, because it may have connected before a password change.
            let primary = if is_at(login, &new) { old } else { &new };
            login.try_at(primary, checks)?;
            if !login.uses_tls && successor.is_some_and(|successor| successor.uses_tls) {
                checks.refuse(Failure::failed(format!(
                    "{} could not replicate from {new}: send it CONFIG SET tls-replication yes",
                    login.node
                )));
            }
        }
    }
    Ok(())
}

impl Login {
    fn read(server: &mut Server) -> Result<Self> {
        let names = ["masteruser", "masterauth", "tls-replication"];
        let settings = server.call(("CONFIG", "GET", names.as_slice()))?;
        let [user, password, tls] = names.map(|name| {
            let value = field(&settings, name).and_then(bytes).unwrap_or_default();
            String::from_utf8(value.to_vec())
                .map_err(|_| Failure::failed(format!("{}: {name} is not UTF-8", server.node)))
        });
        Ok(Self {
            node: server.node.clone(),
            user: user?,
            password: password?,
            uses_tls: tls? == "yes",
        })
    }

    fn try_at(&self, primary: &Node, checks: &mut Checks) -> Result<()> {
        let mut server = Server::new(primary.as_replica(&self.user, &self.password));
        let cause = match rights::lack(&mut server, &[REPLCONF, PSYNC]) {
            Ok(None) => return Ok(()),
            Err(failure) if failure.status != status::REFUSED => return Err(failure),
            _ if self.password.is_empty() => {
                "it has no masterauth. Set that, and any masteruser".to_owned()
            }
            Ok(Some(lack)) => lack.to_string(),
            Err(_) => "its masteruser and masterauth are refused there. Correct them".to_owned(),
        };
        checks.refuse(Failure::failed(format!(
            "{} could not replicate from {primary}: {cause}",
            self.node
        )));
        Ok(())
    }
}
