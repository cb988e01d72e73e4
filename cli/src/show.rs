//! `redis-lock show`

use crate::connect::{Connection, Target, cluster};
use crate::failure::{Result, status};
use crate::inspect::slowlog::SlowLog;
use crate::inspect::{Lock, table, waiters_of};
use crate::key;
use crate::output::{columns, print, print_json};
use crate::reply::{list_field, number_field, text, text_field};
use crate::text::escape;
use clap::Args;
use redis::{Value, cmd};
use serde::Serialize;
use serde_json::json;
use std::ffi::OsString;

#[derive(Args)]
pub(crate) struct Options {
    /// The lock
    key: OsString,
    /// How many holders and waiters to show at most
    #[arg(long, value_name = "N", default_value_t = 100,
          value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
    /// The lock is held over a quorum, and the URLs are those of coordinators
    #[arg(long)]
    quorum: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(target: &Target, options: &Options) -> Result<u8> {
    let (mut server, key) = key::connect(target, &options.key, options.quorum)?;
    let key = key.as_slice();
    if options.quorum {
        return show_quorum(&mut server, key, options);
    }
    let arguments = (key, "COUNT", options.count);
    let info = cluster::route(&mut server, cmd("LOCK.INFO").arg(arguments))?;
    let queue = cluster::route(&mut server, cmd("LOCK.QUEUE").arg(arguments))?;
    let lock = Lock::new(&server.node, key, &info, waiters_of(&queue), Vec::new());
    let slowlog = SlowLog::read(&mut server, Some(key))?;
    if options.json {
        let mut fields = json!(lock);
        if let Some(fields) = fields.as_object_mut() {
            // A server cannot be asked for the watches of one key.
            fields.remove("watches");
            fields.insert("slowlog".to_owned(), json!(slowlog));
        }
        print_json(&fields)?;
    } else {
        print(table::details(&lock))?;
        print([""])?;
        print(slowlog.lines())?;
    }
    Ok(status::OK)
}

/// What one node of a quorum says of a lock, or what the majority says.
#[derive(Serialize)]
struct Vote {
    node: String,
    owners: Vec<String>,
    token: Option<i64>,
    ttl: Option<i64>,
    error: Option<String>,
}

impl Vote {
    fn new(reply: &Value) -> Self {
        Self {
            node: text_field(reply, "node").unwrap_or_else(|| "majority".to_owned()),
            owners: list_field(reply, "owners")
                .iter()
                .filter_map(text)
                .collect(),
            token: number_field(reply, "token"),
            ttl: number_field(reply, "ttl"),
            error: text_field(reply, "error"),
        }
    }

    fn row(&self) -> [String; 5] {
        [
            self.node.clone(),
            self.token
                .map(|token| token.to_string())
                .unwrap_or_default(),
            self.ttl.map(table::ttl).unwrap_or_default(),
            self.owners.join(", "),
            self.error.clone().unwrap_or_default(),
        ]
    }
}

fn show_quorum(server: &mut Connection, key: &[u8], options: &Options) -> Result<u8> {
    let info = server.call(cmd("LOCK.QINFO").arg(key))?;
    let key = escape(key);
    let state = text_field(&info, "state").unwrap_or_default();
    let majority = Vote::new(&info);
    let nodes: Vec<Vote> = list_field(&info, "nodes").iter().map(Vote::new).collect();
    if options.json {
        print_json(&json!({ "key": key, "state": state, "majority": majority, "nodes": nodes }))?;
    } else {
        print([
            format!("key    {key}"),
            format!("state  {state}"),
            String::new(),
        ])?;
        let rows = std::iter::once(&majority).chain(&nodes).map(Vote::row);
        print(columns(["NODE", "TOKEN", "TTL", "HOLDERS", "ERROR"], rows))?;
    }
    Ok(if state == "unknown" {
        status::UNREACHABLE
    } else {
        status::OK
    })
}
