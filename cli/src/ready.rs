//! `redis-lock ready`: the readiness check of a node of a quorum.

use crate::connect::Target;
use crate::failure::{Failure, Result, status};
use crate::output::print;
use crate::reply::info_field;
use crate::text::duration;
use redis::{Value, cmd};

pub(crate) fn run(target: &Target) -> Result<u8> {
    let mut server = target.connect()?;
    let info = server.call(cmd("INFO").arg(&["memory", "persistence", "replication", "lock"]))?;
    if let Some(cause) = obstacle(&info) {
        return Err(Failure::failed(format!(
            "{} does not vote: {cause}",
            server.node
        )));
    }
    print([format!("{} votes", server.node)])?;
    Ok(status::OK)
}

/// The server itself refuses votes in most of these states, before the module sees them.
fn obstacle(info: &Value) -> Option<String> {
    let text = |name| info_field(info, name);
    let number = |name| text(name).and_then(|text| text.parse::<i64>().ok());
    let memory = number("used_memory")
        .map(|used| used - number("mem_not_counted_for_evict").unwrap_or_default());
    let cause = match number("lock_quorum_votes_in_ms") {
        _ if text("loading") == Some("1") => "it is loading its data",
        _ if text("role") != Some("master") => "it is a replica",
        _ if text("aof_last_write_status") == Some("err") => "it cannot write its append-only file",
        _ if number("maxmemory").is_some_and(|max| max > 0 && memory > Some(max)) => {
            "it is out of memory"
        }
        None => "the redis-lock module is not loaded, or too old to tell",
        Some(0) => return None,
        Some(ms) => {
            return Some(format!(
                "it waits {} more for locks that it may have forgotten",
                duration(ms)
            ));
        }
    };
    Some(cause.to_owned())
}
