//! Receives the messages of one Pub/Sub channel, in RESP2 and RESP3.

use super::node::Node;
use crate::failure::Result;
use crate::reply::text;
use redis::{Value, cmd};

pub(crate) struct Subscription {
    node: Node,
    stream: redis::Connection,
    channel: &'static str,
}

impl Subscription {
    pub(super) fn start(
        node: Node,
        stream: redis::Connection,
        channel: &'static str,
    ) -> Result<Self> {
        let mut subscription = Self {
            node,
            stream,
            channel,
        };
        subscription.messages_so_far()?;
        Ok(subscription)
    }

    /// Waits for the next message.
    pub(crate) fn next_message(&mut self) -> Result<String> {
        Ok(text(&self.receive()?).unwrap_or_default())
    }

    /// Returns the unread messages. Subscribes again for that, since the confirmation comes after all of them.
    pub(crate) fn messages_so_far(&mut self) -> Result<Vec<String>> {
        // With RESP3, the confirmation is a push. A normal request would skip it, and wait for a reply that never comes.
        self.stream
            .send_packed_command(&cmd("SUBSCRIBE").arg(self.channel).get_packed_command())
            .map_err(|error| self.node.failure(error))?;
        let mut messages = Vec::new();
        while let Some(message) = text(&self.receive()?) {
            messages.push(message);
        }
        Ok(messages)
    }

    /// Returns the last element of the next push: a message's text, or a confirmation's number.
    fn receive(&mut self) -> Result<Value> {
        let push = self.stream.recv_response().and_then(Value::extract_error);
        Ok(match push.map_err(|error| self.node.failure(error))? {
            Value::Push { mut data, .. } | Value::Array(mut data) => data.pop(),
            _ => None,
        }
        .unwrap_or(Value::Nil))
    }
}
