//! A fake server that records requests and answers them as the test case directs.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use redis::{Arg, Cmd, RedisResult, Value};
use regex_lite::{Captures, Regex};
use serde_json::Value as Json;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::adapter::{Adapter, Connection, Dialer, Subscription};
use crate::runtime::locked;

pub(super) struct Request {
    pub(super) text: String,
    pub(super) sent: Instant,
    pub(super) coordinator: u64,
    reply: Option<oneshot::Sender<RedisResult<Value>>>,
}

impl Request {
    pub(super) fn matches(&self, step: &Json) -> bool {
        let pattern = format!("^(?:{})$", step["request"].as_str().unwrap());
        Regex::new(&pattern).unwrap().is_match(&self.text)
    }

    /// Replies to this request with the reply, error or broken connection that `step` specifies. If
    /// it specifies none, the request stays unanswered.
    pub(super) fn answer(&mut self, step: &Json) {
        let reply = match (step.get("reply"), step["error"].as_str()) {
            (Some(reply), _) => Ok(value(reply)),
            (_, Some(error)) => refusal(error),
            _ if step["broken"] == true => Err(io::Error::from(io::ErrorKind::BrokenPipe).into()),
            _ => return,
        };
        let _ = self.reply.take().expect("one answer").send(reply);
    }
}

fn value(reply: &Json) -> Value {
    match reply {
        Json::Null => Value::Nil,
        Json::Array(items) => Value::Array(items.iter().map(value).collect()),
        Json::String(text) => Value::BulkString(text.clone().into()),
        number => Value::Int(number.as_i64().unwrap()),
    }
}

fn refusal(text: &str) -> RedisResult<Value> {
    redis::parse_redis_value(format!("-{text}\r\n").as_bytes())?.extract_error()
}

#[derive(Default)]
pub(super) struct State {
    pub(super) refuses_subscriptions: bool,
    /// If this is set, every `LOCK.INFO` gets this reply and is not recorded.
    pub(super) info: Option<Json>,
    pub(super) rules: Vec<Json>,
    /// The requests that matched no rule and that no step has taken yet.
    pub(super) requests: VecDeque<Request>,
    pub(super) subscriber: Option<mpsc::UnboundedSender<String>>,
    ids: Vec<String>,
}

impl State {
    fn describe(&mut self, command: &Cmd) -> String {
        let words = command.args_iter().map(|word| match word {
            Arg::Simple(bytes) => str::from_utf8(bytes).unwrap(),
            _ => unreachable!("no cursor"),
        });
        let text = words.collect::<Vec<_>>().join(" ");
        let random = Regex::new("(redis-lock:)?[0-9a-f]{32}").unwrap();
        let name = |found: &Captures<'_>| {
            if found.get(1).is_some() {
                return "channel".to_owned();
            }
            let index = self.ids.iter().position(|id| *id == found[0]);
            let index = index.unwrap_or_else(|| {
                self.ids.push(found[0].to_owned());
                self.ids.len() - 1
            });
            format!("id{}", index + 1)
        };
        random.replace_all(&text, name).into_owned()
    }

    pub(super) fn publish(&self, text: &str) {
        let mut text = text.to_owned();
        for (index, id) in self.ids.iter().enumerate() {
            text = text.replace(&format!("id{}", index + 1), id);
        }
        let subscriber = self.subscriber.as_ref().expect("a subscription");
        subscriber.send(text).unwrap();
    }
}

/// The fake server's shared state, and its number when it acts as a coordinator.
#[derive(Clone, Default)]
pub(super) struct Server(pub(super) Arc<Mutex<State>>, pub(super) u64);

impl Adapter for Server {
    fn send<'a>(&'a self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>> {
        let (sender, reply) = oneshot::channel();
        let mut state = locked(&self.0);
        let mut request = Request {
            text: state.describe(command),
            sent: Instant::now(),
            coordinator: self.1,
            reply: Some(sender),
        };
        if let Some(info) = &state.info
            && request.text.starts_with("LOCK.INFO ")
        {
            return Box::pin(std::future::ready(Ok(value(info))));
        }
        match state.rules.iter().find(|rule| request.matches(rule)) {
            Some(rule) => request.answer(rule),
            None => state.requests.push_back(request),
        }
        Box::pin(async {
            match reply.await {
                Ok(reply) => reply,
                Err(_) => std::future::pending().await,
            }
        })
    }

    fn look_up_primary(&self) -> BoxFuture<'_, RedisResult<bool>> {
        Box::pin(async { Ok(false) })
    }

    fn subscribe<'a>(&'a self, _: &'a str) -> BoxFuture<'a, RedisResult<Subscription>> {
        Box::pin(async {
            let mut state = locked(&self.0);
            if state.refuses_subscriptions {
                refusal("NOPERM no permissions to access a channel")?;
            }
            let (sender, mut messages) = mpsc::unbounded_channel();
            state.subscriber = Some(sender);
            Ok(Subscription {
                messages: stream::poll_fn(move |context| messages.poll_recv(context)).boxed(),
                ping: Box::new(|| Box::pin(async { Ok(Value::Array(Vec::new())) })),
            })
        })
    }
}

impl Dialer for Server {
    fn dial(&self) -> BoxFuture<'static, RedisResult<Box<dyn Connection>>> {
        let connection: Box<dyn Connection> = Box::new(self.clone());
        Box::pin(async { Ok(connection) })
    }

    fn address(&self) -> String {
        "the script".into()
    }
}

impl Connection for Server {
    fn send<'a>(&'a mut self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>> {
        Adapter::send(self, command)
    }
}
