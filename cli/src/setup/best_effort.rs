//! Keeps `setup --best-effort` from weakening a strict deployment. One server without `lock.max-ttl` is enough for
//! that, since it would grant short leases early after its promotion.

use super::instance::Running;
use super::plan::Plan;
use super::settings::{MAX_TTL, Settings};
use crate::connect::in_parallel;
use crate::deployment::{Server, discovery};
use crate::failure::{Failure, Result};

/// Fails if the server's configuration, or any running server of the deployment, has `lock.max-ttl`. That is an error
/// rather than a problem of the plan, so that `--force` does not override it.
pub(super) fn check(saved_max_ttl: Option<u64>, running: &Running, plan: &mut Plan) -> Result<()> {
    let strict = if saved_max_ttl > Some(0) {
        Some("the server's configuration".to_owned())
    } else if running.settings.number(MAX_TTL) > Some(0) {
        Some(running.node().to_string())
    } else {
        strict_server(running)?
    };
    if let Some(place) = strict {
        return Err(Failure::failed(format!(
            "nothing was changed: {place} has {MAX_TTL}, and --best-effort would weaken a strict deployment. Leave \
             out that flag, or follow \"Leave the strict level\" in the manual's best-effort.md"
        )));
    }
    for primary in running.peers.iter().filter(|peer| peer.is_primary) {
        let is_known = primary
            .state
            .as_ref()
            .is_ok_and(|(info, settings)| !info.has_module() || settings.number(MAX_TTL).is_some());
        if !is_known {
            plan.refuse(format!(
                "Cannot tell whether the primary {} has {MAX_TTL}. If it has, --best-effort would weaken a strict \
                 deployment. Repeat this when the primary is up and accepts your credentials.",
                primary.node
            ));
        }
    }
    Ok(())
}

/// Finds a server with `lock.max-ttl`. A cluster's other shards count too, since their locks can move to this one.
fn strict_server(running: &Running) -> Result<Option<String>> {
    let mut servers = Vec::new();
    for entry in discovery::entries(&running.target)? {
        let groups = entry.all_groups()?.into_iter();
        servers.extend(groups.flat_map(|group| group.servers));
    }
    let strict = in_parallel(servers, |known| {
        let settings = Settings::read(&mut Server::new(known.node.clone()), &known.info.ok()?);
        (settings.number(MAX_TTL) > Some(0)).then(|| known.node.to_string())
    });
    Ok(strict.into_iter().flatten().next())
}
