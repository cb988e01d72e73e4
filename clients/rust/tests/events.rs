//! Tests of listeners that are particular to Rust: drops, panics, runtimes and OpenTelemetry. The
//! conformance suite tests the rules that all packages share.

mod server;

use std::assert_matches;
use std::pin::pin;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use opentelemetry::context::FutureExt as _;
use opentelemetry::trace::{TraceContextExt, Tracer, TracerProvider};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};
use redis_lock_client::testing::MemoryServer;
use redis_lock_client::{Error, Event, HoldOutcome, Lock, Locks, MultiLock};
use server::{Server, wait_until};
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

type Outcome = Result<(), Box<dyn std::error::Error>>;

const SECOND: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(20);

/// Receives each event as a line of text. The line ends with "elsewhere" if the listener ran on
/// another thread than the test's.
struct Recorder(Receiver<String>);

impl Recorder {
    fn on(locks: &Locks) -> Self {
        let (sender, lines) = channel();
        let test = thread::current().id();
        locks.add_listener(move |event| {
            let mut line = match event {
                Event::Acquisition(wait) => format!("{} {}", wait.key, wait.outcome.as_str()),
                Event::Hold(hold) => {
                    let cause = hold.cause.map(|cause| format!(": {cause}"));
                    let (key, outcome) = (hold.key, hold.outcome.as_str());
                    format!("{key} {outcome}{}", cause.unwrap_or_default())
                }
                _ => unreachable!(),
            };
            if thread::current().id() != test {
                line += " elsewhere";
            }
            let _ = sender.send(line);
        });
        Self(lines)
    }

    /// Checks that the next events match these patterns, and that no further event has arrived.
    #[track_caller]
    fn expect(&self, patterns: &[&str]) {
        for pattern in patterns {
            let line = self.0.recv_timeout(PATIENCE).expect(pattern);
            let whole = regex_lite::Regex::new(&format!("^{pattern}$")).unwrap();
            assert!(whole.is_match(&line), "{line}");
        }
        assert_eq!(self.0.try_recv().ok(), None);
    }
}

/// Adds a listener that blocks on every loss until the returned sender is dropped. The returned
/// receiver gets a message each time the listener is called with a loss.
fn block_on_losses(locks: &Locks) -> (Sender<()>, Receiver<()>) {
    let ((unblock, gate), (enter, entered)) = (channel(), channel());
    let gate = Mutex::new(gate);
    locks.add_listener(move |event| {
        if matches!(event, Event::Hold(hold) if hold.outcome == HoldOutcome::Lost) {
            let _ = enter.send(());
            let _ = gate.lock().unwrap().recv_timeout(3 * PATIENCE);
        }
    });
    (unblock, entered)
}

#[tokio::test]
async fn closing_waits_for_the_event_of_a_dropped_guard() -> Outcome {
    let locks = MemoryServer::new().locks();
    locks.add_listener(|_| thread::sleep(SECOND / 50));
    let events = Recorder::on(&locks);
    let outer = Lock::new("k").acquire(&locks).await?;
    drop((outer.reenter()?, outer));
    locks.close().await;
    let lines: Vec<_> = events.0.try_iter().collect();
    assert_eq!(lines, ["k granted", "k released elsewhere"]);
    assert!(Lock::new("k").acquire(&locks).await.is_err());
    events.expect(&["k error"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_release_that_is_cancelled_or_never_confirmed_has_one_event() -> Outcome {
    let server = MemoryServer::new();
    let locks = server.locks();
    let events = Recorder::on(&locks);
    let guard = Lock::new("k").acquire(&locks).await?;
    assert!(guard.release().now_or_never().is_none());
    sleep(SECOND).await;
    events.expect(&["k granted", "k released elsewhere"]);

    // The lease expires after 30 s, while the release in the background goes on for 35 s.
    let guard = Lock::new("k").acquire(&locks).await?;
    sleep(5 * SECOND).await;
    server.set_reachable(false);
    drop(guard);
    sleep(26 * SECOND).await;
    events.expect(&["k granted", "k lost: .*lease expired.* elsewhere"]);
    sleep(60 * SECOND).await;
    events.expect(&[]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn closing_waits_for_events_on_a_paused_clock() -> Outcome {
    let locks = MemoryServer::new().locks();
    locks.add_listener(|_| thread::sleep(SECOND / 50));
    let events = Recorder::on(&locks);
    drop(Lock::new("k").acquire(&locks).await?);
    locks.close().await;
    let lines: Vec<_> = events.0.try_iter().collect();
    assert_eq!(lines, ["k granted", "k released elsewhere"]);
    Ok(())
}

#[test]
fn closing_needs_no_blocking_thread() -> Outcome {
    // No system has room for such a stack, so `spawn_blocking` would panic as at the thread limit.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_stack_size(usize::MAX / 4)
        .build()?;
    runtime.block_on(async {
        let locks = MemoryServer::new().locks();
        locks.add_listener(|_| thread::sleep(SECOND / 50));
        let events = Recorder::on(&locks);
        drop(Lock::new("k").acquire(&locks).await?);
        locks.close().await;
        events.expect(&["k granted", "k released elsewhere"]);
        Ok(())
    })
}

/// With this many at once, tasks send most of the releases, which thus finish without their callers.
#[tokio::test(start_paused = true)]
async fn releases_that_are_cancelled_after_they_took_effect_are_no_losses() -> Outcome {
    let locks = MemoryServer::new().locks();
    let mut releases = Vec::new();
    let events = Recorder::on(&locks);
    for _ in 0..100 {
        let guard = Lock::new("k").shared().acquire(&locks).await?;
        releases.push(Box::pin(guard.release()));
    }
    events.expect(&["k granted"; 100]);
    for release in &mut releases {
        assert!(release.now_or_never().is_none());
    }
    sleep(SECOND).await;
    drop(releases);
    locks.close().await;
    events.expect(&["k released elsewhere"; 100]);
    Ok(())
}

#[tokio::test]
async fn a_release_reports_a_loss_or_a_refusal_on_the_caller() -> Outcome {
    let server = Server::start();
    let client = redis::Client::open(server.url())?;
    let locks = Locks::new(client.clone(), client.get_connection_manager().await?);
    let events = Recorder::on(&locks);
    let guard = Lock::new("k").acquire(&locks).await?;
    server.call::<()>(&["DEL", "k"]);
    assert_matches!(guard.release().await, Err(Error::Lost));
    events.expect(&["k granted", "k lost: the server no longer has it"]);

    let guard = Lock::new("k").acquire(&locks).await?;
    server.call::<()>(&["ACL", "SETUSER", "default", "-lock.release"]);
    assert_matches!(guard.release().await, Err(Error::Redis(_)));
    events.expect(&["k granted", "k abandoned: .*no permissions.*command"]);
    Ok(())
}

/// On a multi-threaded runtime, a call yields once between its grant and its return.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_grant_that_the_caller_never_got_is_cancelled() {
    let server = MemoryServer::new();
    let (locks, lock) = (server.locks(), Lock::new("k").ttl(SECOND * 3 / 2));
    let events = Recorder::on(&locks);
    {
        let mut call = pin!(lock.acquire(&locks));
        while server.held_keys().is_empty() {
            assert!(call.as_mut().now_or_never().is_none());
        }
    }
    locks.close().await;
    assert!(server.held_keys().is_empty());
    events.expect(&["k cancelled"]);
}

#[tokio::test]
async fn no_listener_runs_during_unwinding() -> Outcome {
    let server = MemoryServer::new();
    let locks = server.locks();
    let events = Recorder::on(&locks);
    server.occupy("b");
    let task = tokio::spawn(async move {
        let lock = MultiLock::new(["a", "b"]);
        tokio::select! {
            _ = lock.acquire_all(&locks) => {}
            () = async {
                while locks.inspect("b").await.unwrap().waiters != Some(1) {}
                panic!("the application fails");
            } => {}
        }
    });
    assert!(task.await.unwrap_err().is_panic());
    wait_until("a is released", || server.held_keys() == ["b"]).await;
    events.expect(&["a granted", "b cancelled elsewhere", "a released elsewhere"]);
    Ok(())
}

#[test]
fn the_end_of_a_runtime_abandons_its_locks() -> Outcome {
    for mut builder in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        let runtime = builder.enable_time().build()?;
        let server = MemoryServer::new();
        let locks = server.locks();
        let events = Recorder::on(&locks);
        let kept = runtime.block_on(Lock::new("kept").acquire(&locks))?;
        let dropped = runtime.block_on(Lock::new("dropped").acquire(&locks))?;
        events.expect(&["kept granted", "dropped granted"]);
        server.set_reachable(false);
        drop((dropped, runtime));
        drop(kept);
        let mut lines = [(); 2].map(|()| events.0.recv_timeout(PATIENCE).unwrap());
        lines.sort();
        let expected = [
            "dropped abandoned: its release did not finish elsewhere",
            "kept abandoned: its runtime has ended elsewhere",
        ];
        assert_eq!(lines, expected);
    }
    Ok(())
}

#[tokio::test]
async fn a_loss_during_the_listener_of_the_grant_is_reported_after_the_grant() -> Outcome {
    let server = MemoryServer::new();
    let locks = server.locks();
    let revoker = locks.add_listener(move |event| {
        if let Event::Acquisition(wait) = event {
            server.revoke(wait.key);
        }
    });
    let events = Recorder::on(&locks);
    assert!(!Lock::new("k").acquire(&locks).await?.is_held());
    events.expect(&["k granted", "k lost: the server no longer has it elsewhere"]);
    assert!(!MemoryServer::new().locks().remove_listener(revoker));
    assert!(locks.remove_listener(revoker) && !locks.remove_listener(revoker));
    Ok(())
}

#[tokio::test]
async fn a_listener_on_the_background_thread_can_spawn_a_task_that_locks() -> Outcome {
    let server = MemoryServer::new();
    let (locks, own) = (server.locks(), server.locks());
    locks.add_listener(move |event| {
        if let Event::Hold(_) = event {
            let own = own.clone();
            tokio::spawn(async move { Lock::new("next").acquire(&own).await?.export().await });
        }
    });
    drop(Lock::new("k").acquire(&locks).await?);
    wait_until("the listener locks", || server.held_keys() == ["next"]).await;
    Ok(())
}

#[test]
fn a_blocked_listener_delays_neither_renewals_nor_the_end_of_the_runtime() -> Outcome {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build()?;
    let server = MemoryServer::new();
    let locks = server.locks();
    let (_unblock, entered) = block_on_losses(&locks);
    let began = std::time::Instant::now();
    runtime.block_on(async {
        let kept = Lock::new("kept").acquire(&locks).await?;
        let expiring = Lock::new("k").ttl(SECOND).fixed().acquire(&locks).await?;
        timeout(2 * SECOND, expiring.lost()).await?;
        entered.recv_timeout(PATIENCE)?;
        sleep(100 * SECOND).await;
        kept.release().await?;
        locks.close().await;
        Outcome::Ok(())
    })?;
    drop(runtime);
    assert!(began.elapsed() < PATIENCE);
    Ok(())
}

struct Warnings(Mutex<Vec<String>>);

static WARNINGS: Warnings = Warnings(Mutex::new(Vec::new()));

impl log::Log for Warnings {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        self.0.lock().unwrap().push(record.args().to_string());
    }

    fn flush(&self) {}
}

fn record_warnings() {
    // This fails if another test has set the same logger already.
    let _ = log::set_logger(&WARNINGS);
    log::set_max_level(log::LevelFilter::Warn);
}

fn logged(start: &str) -> usize {
    let warnings = WARNINGS.0.lock().unwrap();
    let matching = warnings.iter().filter(|line| line.starts_with(start));
    matching.count()
}

#[tokio::test]
async fn pending_events_are_bounded_and_failures_are_logged() -> Outcome {
    record_warnings();
    let server = MemoryServer::new();
    let locks = server.locks();
    let (unblock, entered) = block_on_losses(&locks);
    let lose_a_lock = async || {
        let _guard = Lock::new("k").acquire(&locks).await?;
        server.revoke("k");
        Outcome::Ok(())
    };
    let (mut losses, began) = (0, std::time::Instant::now());
    let until_one_is_dropped = async {
        while logged("lock events were dropped: ") == 0 {
            lose_a_lock().await?;
            losses += 1;
            if losses > 1100 {
                sleep(SECOND / 10).await;
            }
        }
        Outcome::Ok(())
    };
    timeout(PATIENCE, until_one_is_dropped).await??;
    assert!(began.elapsed() >= 5 * SECOND);
    lose_a_lock().await?;
    assert_eq!(logged("lock events were dropped: "), 1);
    drop(unblock);
    for _ in 1..losses {
        entered.recv_timeout(PATIENCE)?;
    }

    // This event is queued last, so every earlier event has been delivered when it arrives.
    locks.add_listener(|event| {
        if let Event::Hold(hold) = event {
            assert!(hold.key != "last", "failed\nfor {}", hold.key);
        }
    });
    drop(Lock::new("last").acquire(&locks).await?);
    let failure = r"a lock listener failed: failed\nfor last";
    wait_until("the panic is logged", || logged(failure) == 1).await;
    assert_eq!(entered.try_iter().count(), 0);
    Ok(())
}

#[derive(Clone, Debug, Default)]
struct InMemory(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for InMemory {
    fn export(&self, batch: Vec<SpanData>) -> impl Future<Output = OTelSdkResult> + Send {
        self.0.lock().unwrap().extend(batch);
        std::future::ready(Ok(()))
    }
}

#[tokio::test]
async fn each_wait_is_a_child_of_the_span_of_its_request() -> Outcome {
    let (exporter, locks) = (InMemory::default(), MemoryServer::new().locks());
    let provider = SdkTracerProvider::builder()
        .with_sampler(Sampler::AlwaysOn)
        .with_simple_exporter(exporter.clone())
        .build();
    let tracer = provider.tracer("shop");

    locks.add_listener(move |event| {
        if let Event::Acquisition(wait) = event {
            tracer
                .span_builder("lock wait")
                .with_start_time(SystemTime::now() - wait.waited)
                .with_attributes([KeyValue::new("outcome", wait.outcome.as_str())])
                .start(&tracer);
        }
    });

    // All requests share one thread and wait for each other, so their contexts could be confused.
    let requests = [(); 5].map(|()| {
        let context = Context::new().with_span(provider.tracer("shop").start("request"));
        let (id, locks) = (context.span().span_context().span_id(), locks.clone());
        let request = async move {
            let guard = Lock::new("order:17").acquire(&locks).await?;
            sleep(SECOND / 100).await;
            guard.release().await
        };
        (id, tokio::spawn(request.with_context(context)))
    });
    let mut parents = Vec::new();
    for (id, request) in requests {
        request.await??;
        parents.push(id);
    }

    let mut waits = exporter.0.lock().unwrap().clone();
    waits.retain(|span| span.name == "lock wait");
    assert_eq!(waits.len(), parents.len());
    for parent in parents {
        let wait = waits.iter().find(|wait| wait.parent_span_id == parent);
        assert_eq!(
            wait.unwrap().attributes,
            [KeyValue::new("outcome", "granted")]
        );
    }
    let last = &waits[4];
    assert!(last.end_time.duration_since(last.start_time)? >= SECOND / 25);
    Ok(())
}

#[test]
fn the_readme_shows_this_code() {
    let readme = include_str!("../README.md");
    let (_, rest) = readme.split_once("```rust,no_run\n").unwrap();
    let (example, _) = rest.split_once("```").unwrap();
    let tests = include_str!("events.rs").replace("\n    ", "\n");
    assert!(tests.contains(example), "not tested:\n{example}");
}
