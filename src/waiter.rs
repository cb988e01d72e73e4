//! Clients as the engine sees them: the one whose command runs, and those who are blocked.

use super::error::Error;
use super::locks::Locks;
use super::reply::{QUEUED, grant};
use lock::delivery::Answer;
use lock::engine::Caller;
use lock::queue::Client;
use lock::watchdog::ClientId;
use module_api::{Blocked, Context, Handle, Reply};

/// The client whose command runs.
pub(crate) struct Asker<'c> {
    ctx: Context<'c>,
    /// Whether a grant has to tell the owner too, because the server made it.
    tells_owner: bool,
}

impl<'c> Asker<'c> {
    /// The client of a command.
    pub(crate) fn new(ctx: Context<'c>, tells_owner: bool) -> Self {
        Self { ctx, tells_owner }
    }
}

impl Caller for Asker<'_> {
    type Client = Waiter;

    fn client_id(&self) -> ClientId {
        ClientId(self.ctx.client_id())
    }

    fn with_user<R>(&self, look: impl FnOnce(&[u8]) -> R) -> R {
        self.ctx.with_user(look)
    }

    fn is_in_acl(&self, user: &[u8]) -> bool {
        self.ctx.is_in_acl(user)
    }

    fn may_publish(&self, user: &[u8], channel: &[u8]) -> bool {
        self.ctx.may_publish(user, channel)
    }

    fn may_block(&self) -> bool {
        self.ctx.may_block()
    }

    fn block(&self) -> Option<Waiter> {
        Waiter::new(self.ctx, self.tells_owner)
    }
}

/// A client that is blocked until it has its answer.
#[derive(Debug)]
pub(crate) struct Waiter {
    client: Blocked<Locks>,
    /// As with an [`Asker`].
    tells_owner: bool,
}

impl Waiter {
    /// Blocks the client of a command. `None` when the server would not, and has told the client.
    pub(crate) fn new(ctx: Context<'_>, tells_owner: bool) -> Option<Self> {
        let client = Blocked::new(ctx)?;
        Some(Self {
            client,
            tells_owner,
        })
    }

    /// Lets a client go that is gone.
    pub(crate) fn release(self) {
        self.client.release();
    }
}

impl Client for Waiter {
    type Handle = Handle;

    fn handle(&self) -> Handle {
        self.client.handle()
    }

    fn answer(self, answer: Answer) {
        self.client.answer(Message {
            answer,
            tells_owner: self.tells_owner,
        });
    }
}

/// An answer on its way to a blocked client.
pub(crate) struct Message {
    pub(crate) answer: Answer,
    /// As with an [`Asker`].
    tells_owner: bool,
}

impl Message {
    /// What the client is told, which it is now.
    pub(crate) fn tell(&self) -> Result<Reply, Error> {
        match &self.answer {
            Answer::Granted(granted) => {
                granted.was_told();
                let owner = self.tells_owner.then(|| granted.owner.as_owner());
                Ok(grant(granted.token, owner))
            }
            Answer::InVain => Ok(Reply::Nil),
            Answer::Queued => Ok(QUEUED),
            Answer::Refused(refusal) => Err(refusal.clone().into()),
        }
    }
}
