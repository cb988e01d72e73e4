//! The driver's requests that add, read and remove listeners.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use redis_lock_client::{Event, HoldOutcome, ListenerId, Lock, Locks};
use serde_json::{Value, json};

use crate::{number, text};

type Recorded = Arc<Mutex<Vec<Value>>>;

/// Each listener with the events that it has recorded, by the id of the request that added it.
#[derive(Default)]
pub(crate) struct Listeners(Mutex<HashMap<u64, (ListenerId, Recorded)>>);

impl Listeners {
    pub(crate) fn control(&self, locks: &Locks, request: &Value) -> Value {
        let mut listeners = self.0.lock().expect("no panic");
        if request["op"] == "observe" {
            let recorded = Recorded::default();
            let id = add(locks, request, recorded.clone());
            listeners.insert(number(request, "id"), (id, recorded));
            return json!({"ok": true});
        }
        let (id, recorded) = &listeners[&number(request, "listener")];
        if request["op"] == "unobserve" {
            json!({"ok": locks.remove_listener(*id)})
        } else {
            json!({"events": *recorded.lock().expect("no panic")})
        }
    }
}

fn add(locks: &Locks, request: &Value, recorded: Recorded) -> ListenerId {
    match text(request, "does") {
        "record" => locks.add_listener(move |event| {
            recorded.lock().expect("no panic").push(describe(event));
        }),
        "slow" => {
            let pause = Duration::from_millis(number(request, "ms"));
            locks.add_listener(move |event| {
                if matches!(event, Event::Hold(hold) if hold.outcome == HoldOutcome::Lost) {
                    std::thread::sleep(pause);
                }
                recorded.lock().expect("no panic").push(describe(event));
            })
        }
        // Unlike `panic!`, this prints nothing, so only the package can put the text into the log.
        "throw" => locks
            .add_listener(|_| std::panic::resume_unwind(Box::new("listener failed on purpose"))),
        "lock" => {
            let (own, has_locked) = (locks.clone(), AtomicBool::new(false));
            locks.add_listener(move |event| {
                if let Event::Hold(hold) = event
                    && (hold.key, hold.outcome) == ("k", HoldOutcome::Released)
                    && !has_locked.swap(true, Ordering::Relaxed)
                {
                    let locks = own.clone();
                    tokio::spawn(async move {
                        Lock::new("listener").acquire(&locks).await?.release().await
                    });
                }
            })
        }
        "block" => locks.add_listener(|event| {
            if matches!(event, Event::Hold(hold) if hold.outcome == HoldOutcome::Lost) {
                loop {
                    std::thread::park();
                }
            }
        }),
        other => panic!("unknown listener {other}"),
    }
}

fn describe(event: Event<'_>) -> Value {
    match event {
        Event::Acquisition(event) => json!({
            "event": "acquisition",
            "key": event.key,
            "ms": event.waited.as_secs_f64() * 1000.0,
            "token": event.token,
            "outcome": event.outcome.as_str(),
            "cause": event.error.map(ToString::to_string),
        }),
        Event::Hold(event) => json!({
            "event": "hold",
            "key": event.key,
            "ms": event.held.as_secs_f64() * 1000.0,
            "token": event.token,
            "outcome": event.outcome.as_str(),
            "cause": event.cause,
        }),
        other => panic!("unknown event {other:?}"),
    }
}
