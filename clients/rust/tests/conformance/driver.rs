//! The program through which the conformance suite drives this package.
//! `clients/conformance/README.md` describes its requests and answers.

mod churn;
mod events;
mod memory;
mod several;

use std::collections::HashMap;
use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use redis::aio::MultiplexedConnection;
use redis::cluster::ClusterClient;
use redis::sentinel::{SentinelClient, SentinelServerType};
use redis::{
    Client, ConnectionAddr, ConnectionInfo, IntoConnectionInfo, RedisConnectionInfo, RedisError,
    TlsCertificates, cmd,
};
use redis_lock_client::testing::MemoryServer;
use redis_lock_client::{Error as LockError, Lock, LockGuard, LockInfo, Locks};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, stdin};
use tokio::runtime::Builder;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, OnceCell};

type Outcome = Result<Value, LockError>;

struct Application {
    locks: Locks,
    client: Client,
    /// The server behind `locks` if the driver connected with the kind `memory`.
    memory: MemoryServer,
    /// A separate connection for the commands that the application itself sends.
    connection: OnceCell<MultiplexedConnection>,
    /// The result of each `inspect`, by the id of that request.
    inspections: Mutex<HashMap<u64, LockInfo>>,
    listeners: events::Listeners,
}

/// A request about a held lock. If the request creates another guard, the second field delivers the
/// later requests for that guard.
struct Order(Value, Option<Orders>);

type Orders = UnboundedReceiver<Order>;

/// Uses a single-threaded runtime, so that a request can block all of it. Scenarios with a random
/// seed get several workers instead, to provoke races.
fn main() -> Result<(), Box<dyn Error>> {
    let mut first = String::new();
    std::io::stdin().read_line(&mut first)?;
    let mut runtime = Builder::new_current_thread();
    if serde_json::from_str::<Value>(&first).is_ok_and(|connect| connect["seed"].is_u64()) {
        runtime = Builder::new_multi_thread();
        runtime.worker_threads(4);
    }
    runtime.enable_all().build()?.block_on(serve(first))
}

async fn serve(first: String) -> Result<(), Box<dyn Error>> {
    log::set_logger(&StandardError).expect("the only logger");
    log::set_max_level(log::LevelFilter::Warn);
    let mut lines = BufReader::new(first.as_bytes().chain(stdin())).lines();
    let mut application: Option<Arc<Application>> = None;
    // Each acquisition runs in its own task. This map forwards later requests about its lock to
    // that task.
    let mut tasks: HashMap<u64, UnboundedSender<Order>> = HashMap::new();
    while let Some(line) = lines.next_line().await? {
        let request: Value = serde_json::from_str(&line)?;
        match text(&request, "op") {
            "connect" => application = connect(&request).await.map(Arc::new),
            "disconnect" => {
                application = None;
                answer(&request, Ok(json!({"ok": true})));
            }
            "exit" => {
                application.ok_or("not connected")?.locks.close().await;
                return Ok(());
            }
            "cancel" => {
                answer(&request, Ok(json!({"ok": true})));
                // Sending fails if the task has ended, and then there is nothing to cancel.
                let _ = tasks[&number(&request, "acquire")].send(Order(request, None));
            }
            operation @ ("release" | "lost" | "held" | "release_many" | "extend" | "export"
            | "reenter" | "guard" | "cancel_release") => {
                let field = if operation == "release_many" {
                    "locks"
                } else {
                    "lock"
                };
                let later = (operation == "reenter").then(|| {
                    let (sender, later) = unbounded_channel();
                    tasks.insert(number(&request, "id"), sender);
                    later
                });
                if let Err(ended) = tasks[&number(&request, field)].send(Order(request, later)) {
                    answer_without_guard(&ended.0.0, false);
                }
            }
            _ => {
                let application = application.clone().ok_or("not connected")?;
                let (sender, later) = unbounded_channel();
                tasks.insert(number(&request, "id"), sender);
                tokio::spawn(async move {
                    answer(&request, perform(&application, &request, later).await);
                });
            }
        }
    }
    std::process::exit(0);
}

async fn perform(application: &Application, request: &Value, mut later: Orders) -> Outcome {
    let Application {
        locks,
        client,
        memory,
        connection,
        inspections,
        listeners,
    } = application;
    let key = text(request, "key");
    match text(request, "op") {
        "revoke" if request["listener"].is_u64() => memory.revoke(key),
        "occupy" | "revoke" | "set_reachable" | "held_keys" => {
            return Ok(memory::control(memory, request));
        }
        "observe" | "events" | "unobserve" => return Ok(listeners.control(locks, request)),
        "acquire" if request["keys"].is_array() => {
            return several::acquire(locks, request, later).await;
        }
        "acquire" => {
            let lock = lock(key, request);
            let acquisition = async {
                if request["try"] == true {
                    lock.try_acquire(locks).await
                } else {
                    lock.acquire(locks).await.map(Some)
                }
            };
            let guard = tokio::select! {
                outcome = acquisition => outcome?,
                _ = later.recv() => return Ok(json!({"error": "cancelled"})),
            };
            return Ok(guard.map_or(json!({"token": null}), |guard| keep(guard, later)));
        }
        "resume" => return Ok(keep(locks.resume(text(request, "handle")).await?, later)),
        "run" => return run(locks, request).await,
        "inspect" => {
            let info = locks.inspect(key).await?;
            let description = describe(&info);
            inspections.lock().await.insert(number(request, "id"), info);
            return Ok(description);
        }
        "force_release" => {
            let holder = inspections.lock().await[&number(request, "inspected")].holders[0].clone();
            return Ok(json!({"released": locks.force_release(&holder).await?}));
        }
        "hold_many" => {
            let mut guards = Vec::new();
            for index in 0..number(request, "count") {
                let key = format!("{}{index}", text(request, "prefix"));
                guards.push(lock(&key, request).acquire(locks).await?);
            }
            tokio::spawn(async move {
                if let Some(Order(request, _)) = later.recv().await {
                    answer(&request, Ok(json!({"held": release_all(guards).await})));
                }
            });
        }
        "churn" => return churn::run(locks, request).await,
        "contend" => return contend(locks, request).await,
        "nest" => nest(locks, request).await?,
        "get" => {
            let connection = connection
                .get_or_try_init(|| client.get_multiplexed_async_connection())
                .await?;
            cmd("GET")
                .arg(key)
                .exec_async(&mut connection.clone())
                .await?;
        }
        "listen" => {
            let mut subscription = client.get_async_pubsub().await?;
            subscription.subscribe(text(request, "channel")).await?;
            let message = subscription.on_message().next().await.expect("a message");
            return Ok(json!({"message": message.get_payload::<String>()?}));
        }
        "misconfigure" => {
            let set = if request["setting"] == "ttl" {
                Lock::ttl
            } else {
                Lock::keep
            };
            if let Err(panic) =
                std::panic::catch_unwind(|| set(Lock::new("k"), Duration::from_micros(1)))
            {
                return Ok(json!({"error": "other", "text": panic.downcast_ref::<&str>()}));
            }
        }
        "close" => locks.close().await,
        other => panic!("unknown request {other}"),
    }
    if request["listener"].is_u64() {
        return Ok(listeners.control(locks, request));
    }
    Ok(json!({"ok": true}))
}

fn keep(guard: LockGuard, orders: Orders) -> Value {
    let token = guard.token();
    tokio::spawn(hold(guard, orders));
    json!({"token": token})
}

/// Answers the requests about one lock, both while it is held and after its release or export.
async fn hold(guard: LockGuard, mut orders: Orders) {
    let Some(last) = lend(&guard, &mut orders).await else {
        return;
    };
    let was_held = if last["op"] == "export" {
        let handle = guard.export().await;
        let is_exported = handle.is_ok();
        answer(&last, handle.map(|handle| json!({"handle": handle})));
        is_exported
    } else if last["op"] == "cancel_release" {
        let limit = Duration::from_millis(number(&last, "ms"));
        let _ = tokio::time::timeout(limit, guard.release()).await;
        answer(&last, Ok(json!({"ok": true})));
        true
    } else {
        let was_held = guard.release().await.is_ok();
        answer(&last, Ok(json!({"held": was_held})));
        was_held
    };
    while let Some(Order(request, _)) = orders.recv().await {
        answer_without_guard(&request, was_held);
    }
}

/// Concurrently runs the requests that only borrow the guard. Returns the first request that must
/// consume the guard.
async fn lend(guard: &LockGuard, orders: &mut Orders) -> Option<Value> {
    let mut calls = FuturesUnordered::new();
    loop {
        let Order(request, later) = tokio::select! {
            biased;
            Some(()) = calls.next() => continue,
            order = orders.recv() => order?,
        };
        match text(&request, "op") {
            "release" | "cancel_release" => return Some(request),
            "export" if guard.hold_count() == 1 => return Some(request),
            "cancel" => {}
            _ => calls.push(async move { answer(&request, call(guard, &request, later).await) }),
        }
    }
}

async fn call(guard: &LockGuard, request: &Value, later: Option<Orders>) -> Outcome {
    Ok(match text(request, "op") {
        "lost" => {
            guard.lost().await;
            json!({"lost": true})
        }
        "held" => {
            std::thread::sleep(Duration::from_millis(number(request, "block")));
            let is_lost = futures_util::FutureExt::now_or_never(guard.lost()).is_some();
            json!({"held": !is_lost || guard.is_held() || guard.expires_at().is_some()})
        }
        "extend" => {
            guard
                .extend(Duration::from_millis(number(request, "ttl")))
                .await?;
            json!({"ok": true})
        }
        "reenter" => keep(guard.reenter()?, later.expect("its requests")),
        // Export a second guard, because even a refused export consumes its guard, and the scenario
        // still needs the original.
        "export" => json!({"handle": guard.reenter()?.export().await?}),
        "guard" => {
            let mut command = cmd(text(request, "command"));
            for field in ["keys", "args"] {
                for argument in request[field].as_array().into_iter().flatten() {
                    command.arg(argument.as_str().expect("a string"));
                }
            }
            json!({"reply": guard.guarded::<i64>(&command).await?})
        }
        other => panic!("unknown request {other}"),
    })
}

/// Answers a request that arrives after the guard was consumed. Rust does not allow such a call, so
/// the driver gives the answer itself.
fn answer_without_guard(request: &Value, was_held: bool) {
    match text(request, "op") {
        "lost" | "cancel" => {}
        "held" => answer(request, Ok(json!({"held": false}))),
        "release" => answer(request, Ok(json!({"held": was_held}))),
        _ => answer(request, Err(LockError::Lost)),
    }
}

async fn run(locks: &Locks, request: &Value) -> Outcome {
    lock(text(request, "key"), request)
        .run(locks, async |guard| {
            tokio::select! {
                biased;
                () = guard.lost() => return Err(LockError::Lost),
                () = tokio::time::sleep(Duration::from_millis(number(request, "work"))) => {}
            }
            if request["fail"] == true {
                return Err(LockError::Invalid("work failed"));
            }
            Ok(json!({"result": 42}))
        })
        .await
}

fn describe(info: &LockInfo) -> Value {
    let grants: Vec<_> = info
        .holders
        .iter()
        .map(|holder| {
            let ttl = holder.ttl.map(|ttl| ttl.as_millis());
            json!({"owner": holder.owner, "token": holder.token, "ttl": ttl})
        })
        .collect();
    let permits: Vec<_> = info.holders.iter().map(|holder| holder.permits).collect();
    let waiters = info.waiters.unwrap_or(0);
    json!({"locked": info.is_locked(), "waiters": waiters, "grants": grants, "permits": permits})
}

async fn contend(locks: &Locks, request: &Value) -> Outcome {
    let lock = Lock::new(text(request, "key"));
    let inside = AtomicU64::new(0);
    let workers = (0..number(request, "workers")).map(|_| async {
        let mut counts = Vec::new();
        for _ in 0..number(request, "rounds") {
            let guard = lock.acquire(locks).await?;
            counts.push(inside.fetch_add(1, Ordering::SeqCst) + 1);
            tokio::time::sleep(Duration::from_millis(5)).await;
            inside.fetch_sub(1, Ordering::SeqCst);
            guard.release().await?;
        }
        Ok::<_, LockError>(counts)
    });
    let counts = try_join_all(workers).await?.concat();
    Ok(json!({"entered": counts.len(), "most_inside": counts.iter().max()}))
}

async fn nest(locks: &Locks, request: &Value) -> Result<(), LockError> {
    let owner = format!("{}:{}", std::process::id(), request["id"]);
    let mut guards = Vec::new();
    let outcome = async {
        for key in request["keys"].as_array().expect("keys") {
            let lock = lock(key.as_str().expect("a key"), request).owner(&owner);
            guards.push(lock.acquire(locks).await?);
        }
        Ok(())
    }
    .await;
    release_all(guards).await;
    outcome
}

/// Releases all guards, and returns how many of their locks were held to the end.
async fn release_all(guards: Vec<LockGuard>) -> usize {
    let mut held = 0;
    for guard in guards {
        held += usize::from(guard.release().await.is_ok());
    }
    held
}

fn lock(key: &str, request: &Value) -> Lock {
    let duration = |field: &str| request[field].as_u64().map(Duration::from_millis);
    let mut lock = Lock::new(key);
    if let Some(ttl) = duration("ttl") {
        lock = lock.ttl(ttl);
    }
    if let Some(wait) = duration("wait") {
        lock = lock.wait(wait);
    }
    if let Some(timeout) = duration("failover_timeout") {
        lock = lock.failover_timeout(timeout);
    }
    if let Some(keep) = duration("keep") {
        lock = lock.keep(keep);
    }
    if let Some(time) = duration("hold_at_least") {
        lock = lock.hold_at_least(time);
    }
    if let Some(time) = duration("hold_at_most") {
        lock = lock.hold_at_most(time);
    }
    if request["renew"] == false {
        lock = lock.fixed();
    }
    if request["shared"] == true {
        lock = lock.shared();
    }
    if let Some(limit) = request["limit"].as_u64() {
        lock = lock.limit(limit.try_into().expect("limit"));
    }
    if let Some(permits) = request["permits"].as_u64() {
        lock = lock.permits(permits.try_into().expect("permits"));
    }
    lock
}

fn text<'a>(request: &'a Value, field: &str) -> &'a str {
    request[field].as_str().unwrap_or_default()
}

fn number(request: &Value, field: &str) -> u64 {
    request[field].as_u64().unwrap_or_default()
}

fn answer(request: &Value, outcome: Outcome) {
    let mut answer = outcome.unwrap_or_else(|error| {
        let name = match error {
            LockError::Busy => "busy",
            LockError::Lost => "lost",
            LockError::Deadlock(_) => "deadlock",
            LockError::QueueFull(_) => "queue-full",
            LockError::Closed => "closed",
            _ => "other",
        };
        json!({"error": name, "text": error.to_string()})
    });
    answer["id"] = request["id"].clone();
    println!("{answer}");
}

struct StandardError;

impl log::Log for StandardError {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        eprintln!("{}", record.args());
    }

    fn flush(&self) {}
}

async fn connect(request: &Value) -> Option<Application> {
    let memory = MemoryServer::new();
    loop {
        match open(request, &memory).await {
            Ok((locks, client)) => {
                answer(request, Ok(json!({"ok": true})));
                return Some(Application {
                    locks,
                    client,
                    memory,
                    connection: OnceCell::new(),
                    inspections: Mutex::default(),
                    listeners: events::Listeners::default(),
                });
            }
            // Retry after a timeout. redis-rs allows only one second for connecting, which a busy
            // machine can exceed.
            Err(error) if error.downcast_ref().is_some_and(RedisError::is_timeout) => {}
            Err(error) => {
                answer(
                    request,
                    Ok(json!({"error": "other", "text": error.to_string()})),
                );
                return None;
            }
        }
    }
}

fn client(request: &Value, port: &Value) -> Result<Client, Box<dyn Error>> {
    let host = request["host"].as_str().ok_or("host")?.to_owned();
    let port = port.as_u64().ok_or("port")?.try_into()?;
    let password = request["password"].as_str();
    let certificates = match request["tls_ca"].as_str() {
        Some(file) => Some(TlsCertificates {
            client_tls: None,
            root_cert: Some(std::fs::read(file)?),
        }),
        None => None,
    };
    let address = match certificates {
        Some(_) => ConnectionAddr::TcpTls {
            host,
            port,
            insecure: false,
            tls_params: None,
        },
        None => ConnectionAddr::Tcp(host, port),
    };
    let mut settings = RedisConnectionInfo::default();
    if let Some(password) = password {
        settings = settings.set_password(password);
    }
    let server: ConnectionInfo = address.into_connection_info()?.set_redis_settings(settings);
    Ok(match certificates {
        Some(certificates) => Client::build_with_tls(server, certificates)?,
        None => Client::open(server)?,
    })
}

/// Creates the client and its connection with their default settings, as an application would.
async fn open(request: &Value, memory: &MemoryServer) -> Result<(Locks, Client), Box<dyn Error>> {
    if request["kind"] == "memory" {
        return Ok((memory.locks(), client(request, &request["port"])?));
    }
    if request["kind"] == "quorum" {
        let ports = request["ports"].as_array().ok_or("ports")?;
        let clients: Result<Vec<_>, _> = ports.iter().map(|port| client(request, port)).collect();
        return Ok((Locks::quorum(clients?), client(request, &ports[0])?));
    }
    let client = client(request, &request["port"])?;
    let server = client.get_connection_info().clone();
    if request["kind"] == "sentinel" {
        let mut client =
            SentinelClient::build(vec![server], "main", None, SentinelServerType::Master)?;
        let connection = client.get_async_connection().await?;
        let primary = client.async_get_client().await?;
        return Ok((Locks::new(Mutex::new(client), connection), primary));
    }
    let source = client.clone();
    let mut cluster = ClusterClient::builder([server]);
    if request["replica_reads"] == true {
        #[allow(deprecated, reason = "redis-rs 1.0 has no other way")]
        let reading = cluster.read_from_replicas();
        cluster = reading;
    }
    let locks = match (text(request, "kind"), text(request, "client")) {
        // A cluster has no connection manager, so the two client names select the two ways to
        // create `Locks` for a cluster.
        ("cluster", "manager") => Locks::cluster(cluster.build()?, source).await?,
        ("cluster", _) => Locks::new(source, cluster.build()?.get_async_connection().await?),
        (_, "manager") => Locks::new(source, client.get_connection_manager().await?),
        _ => Locks::new(source, client.get_multiplexed_async_connection().await?),
    };
    Ok((locks, client))
}
