//! Runs the reply table of `clients/conformance` on the adapter of `MemoryServer`, which is private.

use std::collections::HashMap;
use std::time::Duration;

use redis::{RedisResult, Value, cmd};
use serde_json::{Value as Json, json};

use super::MemoryServer;
use crate::adapter::Adapter;

#[tokio::test(start_paused = true)]
async fn every_case_holds() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../conformance/replies.json");
    let table: Json = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let cases = table["cases"].as_array().unwrap();
    assert!(!cases.is_empty());
    for case in cases {
        println!("{}", case["name"]);
        let (server, mut tokens) = (MemoryServer::new(), HashMap::new());
        for step in case["steps"].as_array().unwrap() {
            let request = step["request"].as_str().unwrap_or_default();
            if let Some(time) = step["pass"].as_u64() {
                tokio::time::sleep(Duration::from_millis(time)).await;
            } else if let Some(key) = request.strip_prefix("LOCK.INFO ") {
                assert_eq!(inspect(&server, key).await, step["info"], "{step}");
            } else {
                for number in 1..=step["times"].as_u64().unwrap_or(1) {
                    let request = request.replace('#', &number.to_string());
                    let reply = send(&server, &request, &tokens).await;
                    check(step, reply, &mut tokens);
                }
            }
        }
    }
}

async fn inspect(server: &MemoryServer, key: &str) -> Json {
    let info = server.locks().inspect(key).await.unwrap();
    let mut holders: Vec<_> = info.holders.iter().map(|holder| &holder.owner).collect();
    holders.sort();
    json!({"holders": holders, "shared": info.is_shared, "waiters": info.waiters})
}

async fn send(
    server: &MemoryServer,
    request: &str,
    tokens: &HashMap<String, i64>,
) -> RedisResult<Value> {
    let mut words = request.split(' ');
    let mut command = cmd(words.next().unwrap());
    for word in words {
        command.arg(tokens.get(word).map_or(word.to_owned(), i64::to_string));
    }
    server.0.send(&command).await
}

fn check(step: &Json, reply: RedisResult<Value>, tokens: &mut HashMap<String, i64>) {
    match (reply, &step["reply"]) {
        (Err(error), _) => assert_eq!(json!(error.code().unwrap()), step["error"], "{step}"),
        (Ok(Value::Int(token)), Json::String(name)) => {
            let highest = tokens.values().copied().max().unwrap_or(0);
            match tokens.insert(name.clone(), token) {
                Some(known) => assert_eq!(token, known, "{step}"),
                None => assert!(token > highest, "{step}: {token}"),
            }
        }
        (Ok(Value::Int(number)), expected) => assert_eq!(*expected, number, "{step}"),
        (Ok(Value::Nil), Json::Null) if step["error"].is_null() => {}
        (Ok(other), _) => panic!("{step}: {other:?}"),
    }
}
