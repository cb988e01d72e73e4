//! The requests that control a `MemoryServer`.

use std::panic::{AssertUnwindSafe, catch_unwind};

use redis_lock_client::testing::MemoryServer;
use serde_json::{Value, json};

use crate::text;

pub(crate) fn control(server: &MemoryServer, request: &Value) -> Value {
    let call = AssertUnwindSafe(|| {
        match text(request, "op") {
            "occupy" => server.occupy(text(request, "key")),
            "revoke" => server.revoke(text(request, "key")),
            "set_reachable" => server.set_reachable(request["reachable"] == true),
            _ => return json!({"keys": server.held_keys()}),
        }
        json!({"ok": true})
    });
    catch_unwind(call)
        .unwrap_or_else(|panic| json!({"error": "other", "text": panic.downcast_ref::<String>()}))
}
