//! Implements the engine's `Caller` and `Client` traits for the server's clients.

use super::error::Error;
use super::locks::Locks;
use super::reply::{QUEUED, grant};
use lock::delivery::WaitResult;
use lock::engine::Caller;
use lock::queue::Client;
use lock::refusal::Refusal;
use lock::watchdog::ClientId;
use module_api::{Blocked, Context, Handle, Reply, Unblockable};

/// The client that sent the current command.
pub(crate) struct CommandCaller<'c> {
    ctx: Context<'c>,
    /// Whether the reply must include the owner, because the server generated it.
    returns_owner: bool,
}

impl<'c> CommandCaller<'c> {
    pub(crate) fn new(ctx: Context<'c>, returns_owner: bool) -> Self {
        Self { ctx, returns_owner }
    }
}

impl Caller for CommandCaller<'_> {
    type Client = BlockedClient;

    fn client_id(&self) -> ClientId {
        ClientId(self.ctx.client_id())
    }

    fn with_user_name<R>(&self, look: impl FnOnce(&[u8]) -> R) -> R {
        self.ctx.with_user(look)
    }

    fn is_user_in_acl(&self, user: &[u8]) -> bool {
        self.ctx.is_in_acl(user)
    }

    fn may_publish(&self, user: &[u8], channel: &[u8]) -> bool {
        self.ctx.may_publish(user, channel)
    }

    fn may_block(&self) -> bool {
        self.ctx.may_block()
    }

    fn block(&self) -> Result<BlockedClient, Refusal> {
        match Blocked::new(self.ctx) {
            Ok(client) => Ok(BlockedClient {
                client,
                returns_owner: self.returns_owner,
            }),
            Err(Unblockable::Subscribed) => Err(Refusal::Subscribed),
            Err(Unblockable::AlreadyBlocked) => Err(Refusal::AlreadyBlocked),
        }
    }
}

/// A client that is blocked while it waits for a lock.
#[derive(Debug)]
pub(crate) struct BlockedClient {
    client: Blocked<Locks>,
    /// Whether the reply must include the generated owner.
    returns_owner: bool,
}

impl BlockedClient {
    /// Frees the handle of a client that has disconnected or was unblocked.
    pub(crate) fn free_handle(self) {
        self.client.release();
    }
}

impl Client for BlockedClient {
    type Handle = Handle;

    fn handle(&self) -> Handle {
        self.client.handle()
    }

    fn reply(self, answer: WaitResult) {
        self.client.reply(PendingReply {
            result: answer,
            returns_owner: self.returns_owner,
        });
    }
}

/// A pending reply to a blocked client.
pub(crate) struct PendingReply {
    pub(crate) result: WaitResult,
    /// Whether the reply must include the generated owner.
    returns_owner: bool,
}

impl PendingReply {
    /// Builds the reply, and marks a grant as delivered.
    pub(crate) fn build_and_mark_delivered(&self) -> Result<Reply, Error> {
        match &self.result {
            WaitResult::Granted(granted) => {
                granted.mark_delivered();
                let owner = self.returns_owner.then(|| granted.owner.as_owner());
                Ok(grant(granted.token, owner))
            }
            WaitResult::NotGranted => Ok(Reply::Nil),
            WaitResult::Queued => Ok(QUEUED),
            WaitResult::Refused(refusal) => Err(refusal.clone().into()),
        }
    }
}
