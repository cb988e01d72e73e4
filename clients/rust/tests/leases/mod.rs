//! Runs the lease table in `clients/conformance` on tokio's paused clock. It is compiled as a unit
//! test because it replaces the adapter, which is private.

mod application;
mod backlog;
mod first_lease;
mod guard;
mod releaser;
mod server;

use std::collections::HashMap;
use std::panic::catch_unwind;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use serde_json::{Value as Json, json};
use tokio::task::{LocalSet, yield_now};
use tokio::time::{Instant, advance, sleep, sleep_until};

use crate::Locks;
use crate::runtime::locked;
use crate::transport::{Coordinators, Session};
use application::Application;
use server::{Request, Server};

const MS: Duration = Duration::from_millis(1);

#[test]
fn every_case_holds() {
    let table = table();
    let cases = table["cases"].as_array().unwrap();
    assert!(!cases.is_empty());
    let fails = |case: &&Json| {
        println!("{}", case["name"]);
        catch_unwind(|| check(&table, case)).is_err()
    };
    let failed: Vec<_> = cases
        .iter()
        .filter(fails)
        .map(|case| &case["name"])
        .collect();
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn a_wait_is_released_after_a_probe_finds_no_quorum() {
    let case = json!({
        "quorum": true,
        "settings": {"ttl": 60000},
        "steps": [
            {"do": "call", "call": "acquire"},
            {"do": "request", "request": "LOCK.QACQUIRE k o:id1 60000"},
            {"do": "answer", "reply": null},
            {"do": "request", "request": "LOCK.QACQUIRE k o:id2 60000 BLOCK 0"},
            {"do": "rules", "rules": [
                {"request": "LOCK.QINFO k", "reply": ["state", "unknown"]},
                {"request": "LOCK.QRELEASE k o:id2", "reply": -1},
                {"request": "LOCK.QACQUIRE k o:id3 60000", "reply": [8, 59000]},
            ]},
            {"do": "returned", "call": "acquire", "result": "8", "max": 1200},
            {"do": "pass", "ms": 5000},
            {"do": "rules", "rules": []},
            {"do": "request", "request": "LOCK.QRELEASE k o:id2", "max": 600},
        ],
    });
    check(&table(), &case);
}

fn table() -> Json {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../conformance/leases.json");
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

fn check(table: &Json, case: &Json) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, run(table, case));
}

async fn run(table: &Json, case: &Json) {
    let server = Server::default();
    locked(&server.0).refuses_subscriptions = case["subscription"] == "refused";
    locked(&server.0).info = (case["info"] != true).then(|| table["info"].clone());
    let session = if case["quorum"] == true {
        let count = case["coordinators"].as_u64().unwrap_or(1);
        let coordinators = (1..=count).map(|number| Server(server.0.clone(), number));
        Session::quorum(Coordinators::new(coordinators))
    } else {
        Session::new(server.clone())
    };
    let mut settings = table["settings"].clone();
    for (name, value) in case["settings"].as_object().into_iter().flatten() {
        settings[name] = value.clone();
    }
    let mut runner = Runner {
        application: Application::new(Locks::with(session), &settings, &case["keys"]),
        server,
        times: HashMap::from([("start".to_owned(), Instant::now())]),
        taken: Vec::new(),
    };
    let opening = table["openings"][text(case, "opening")].as_array();
    for step in opening
        .into_iter()
        .chain(case["steps"].as_array())
        .flatten()
    {
        runner.take(step).await;
    }
    let left = locked(&runner.server.0).requests.pop_front();
    assert_eq!(left.map(|request| request.text), None, "left over");
}

struct Runner {
    application: Rc<Application>,
    server: Server,
    times: HashMap<String, Instant>,
    /// The requests that steps have expected so far, each with the name of its step.
    taken: Vec<(String, Request)>,
}

impl Runner {
    async fn take(&mut self, step: &Json) {
        let now = Instant::now();
        let from = step["from"].as_str().map_or(now, |name| self.times[name]);
        let at = |field: &str, default| {
            from + MS
                * step[field]
                    .as_u64()
                    .map_or(default, |ms| ms.try_into().unwrap())
        };
        self.times.insert(text(step, "name").to_owned(), now);
        let call = text(step, "call");
        match text(step, "do") {
            "call" => self.application.call(call, at("ms", 0) - from),
            "request" => self.request(step, from, at("min", 0), at("max", 10)).await,
            "answer" => {
                let is_meant = |name: &str| step["to"].as_str().is_none_or(|to| to == name);
                let (_, request) = self
                    .taken
                    .iter_mut()
                    .rfind(|(name, _)| is_meant(name))
                    .unwrap();
                request.answer(step);
            }
            "rules" => locked(&self.server.0)
                .rules
                .clone_from(step["rules"].as_array().unwrap()),
            "message" => locked(&self.server.0).publish(text(step, "text")),
            "unsubscribe" => locked(&self.server.0).subscriber = None,
            "pass" => sleep_until(at("ms", 0)).await,
            // Advance the clock without yielding, so that no timer fires before the next step.
            "jump" => {
                advance(at("ms", 0) - now).now_or_never();
                return;
            }
            "returned" => {
                let result = || self.application.results.borrow().get(call).cloned();
                let call = poll_until(at("max", 10), step, result).await;
                assert!(
                    text(step, "result")
                        .split('|')
                        .any(|one| one == call.result)
                        && call.error.contains(text(step, "cause"))
                        && call.time <= at("max", 10),
                    "{step}: {call:?}"
                );
            }
            "pending" => assert_eq!(self.application.results.borrow().get(call), None, "{step}"),
            "held" => self.check(step, step["held"] == true, step["told"].as_bool()),
            "lost" => {
                if !step["ms"].is_null() {
                    sleep_until(at("ms", 0) - 3 * MS).await;
                    settle().await;
                    self.check(step, true, Some(false));
                }
                sleep_until(at("ms", 0) + 2 * MS).await;
                settle().await;
                self.check(step, false, Some(true));
                let cause = self.application.loss_cause().unwrap();
                assert!(cause.contains(text(step, "cause")), "{step}: {cause}");
            }
            other => panic!("unknown step {other}"),
        }
        settle().await;
    }

    async fn request(&mut self, step: &Json, from: Instant, min: Instant, max: Instant) {
        let request = poll_until(max, step, || locked(&self.server.0).requests.pop_front()).await;
        let (words, sent) = (&request.text, request.sent);
        // Unless the step gives `from` or `min`, the request may have been sent during an earlier
        // step.
        let is_early = sent < min && (min > from || !step["from"].is_null());
        assert!(
            request.matches(step) && !is_early && sent <= max,
            "{step}: {words} after {:?}",
            sent - from
        );
        if let Some(coordinator) = step["coordinator"].as_u64() {
            assert_eq!(request.coordinator, coordinator, "{step}");
        }
        if let Some(ends) = step["ends"].as_u64().map(Duration::from_millis) {
            let length = words.split(' ').nth(3).unwrap().parse().unwrap();
            let end = sent + Duration::from_millis(length) - from;
            assert!(
                (ends..=ends + 2 * MS).contains(&end),
                "{step}: ends after {end:?}"
            );
        }
        let name = text(step, "name").to_owned();
        self.times.insert(name.clone(), sent);
        self.taken.push((name, request));
    }

    fn check(&self, step: &Json, is_held: bool, is_told: Option<bool>) {
        // Read this flag first, because asking whether the lock is held can itself trigger the
        // notice of a loss.
        let was_told = self.application.is_told.get();
        assert_eq!(self.application.is_held(), [is_held; 3], "held: {step}");
        assert_eq!(was_told, is_told.unwrap_or(was_told), "told: {step}");
    }
}

async fn poll_until<T>(end: Instant, step: &Json, look: impl Fn() -> Option<T>) -> T {
    loop {
        if let Some(found) = look() {
            settle().await;
            return found;
        }
        assert!(Instant::now() <= end, "it did not happen: {step}");
        sleep(MS).await;
    }
}

/// Yields repeatedly so that ready tasks can run, while no time passes.
async fn settle() {
    for _ in 0..20 {
        yield_now().await;
    }
}

fn text<'a>(object: &'a Json, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}
