//! One lock on servers that replicate as Redis does. `Failover`, `Quiet` and `Fence` are the code that ships.
//!
//! The model assumes what the quiet time assumes: no replica returns to an older primary, and nobody renews while two
//! primaries accept writes.

use crate::failover::{
    Failover, MAX_CLOCK_OFFSET_MS, NewPrimary, OldPrimary, Position, Proof, ReplicationId, Timing,
};
use crate::fence::{Fence, Token};
use crate::quiet::Quiet;
use crate::time::{Now, SteadyMillis, UnixMicros};

pub(super) const TTL: u64 = 12_000;
pub(super) const LAG: u64 = 2_000;
/// A little more than a quiet time.
pub(super) const QUIET: u64 = TTL + LAG + 200;
const CRON: u64 = 1_000;

/// Server 0 is the first primary.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub(super) servers: usize,
    pub(super) clocks_ahead: [u64; 5],
    /// A server without `lock.max-ttl`. No client acquires there.
    pub(super) unprotected: Option<usize>,
}

/// The first number is the server, except in `Wait`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Milliseconds pass, and replication goes on.
    Wait(u64),
    Acquire(usize),
    Renew(usize),
    Release(usize),
    Promote(usize),
    Follow(usize, usize),
    /// Both in one transaction.
    AcquireAndFollow(usize, usize),
    /// Cuts a replica off from its primary, until it syncs or follows.
    Cut(usize),
    Sync(usize),
    Freeze(usize),
    Thaw(usize),
    Save(usize),
    /// Restarts as a replica, from the last backup.
    Restore(usize),
    /// Restarts as a primary, from the last backup.
    Restart(usize),
    Fetch(usize),
    /// Presents the proof that was fetched last.
    Present(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    TwoHolders,
    TokenFell,
}

#[derive(Clone, Copy)]
struct Hold {
    token: Token,
    until: u64,
}

/// What is replicated. Histories are numbered in the order of their promotions.
#[derive(Clone, Copy, Default)]
struct Data {
    history: u64,
    offset: u64,
    lock: Option<Hold>,
}

impl Data {
    fn position(self) -> Position {
        Position {
            id: ReplicationId::parse(&format!("{:040}", self.history)).expect("40 digits"),
            offset: self.offset,
        }
    }

    fn write(&mut self, lock: Option<Hold>) {
        self.lock = lock;
        self.offset += 1;
    }
}

#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact by itself")]
struct Server {
    is_primary: bool,
    follows: Option<usize>,
    is_cut: bool,
    is_frozen: bool,
    data: Data,
    inherited: Data,
    backup: Data,
    newest_history: u64,
    acked_at: [Option<u64>; 5],
    /// As counted last, which can be before a freeze.
    has_majority: bool,
    failover: Failover,
    quiet: Quiet,
    fence: Fence,
}

pub(super) struct World {
    layout: Layout,
    servers: Vec<Server>,
    time: u64,
    histories: u64,
    /// What the last client to be granted the lock believes, in true time.
    holder: Option<Hold>,
    proof: Option<Proof>,
    pub(super) accepted_proofs: u64,
}

impl World {
    pub(super) fn new(layout: Layout) -> Self {
        let mut world = Self {
            layout,
            servers: vec![Server::default(); layout.servers],
            time: 1_000_000,
            histories: 0,
            holder: None,
            proof: None,
            accepted_proofs: 0,
        };
        world.servers[0].is_primary = true;
        for replica in 1..layout.servers {
            world.follow(replica, 0, false);
        }
        world
    }

    pub(super) fn step(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Wait(ms) => self.wait(ms),
            Step::Acquire(at) => self.acquire(at)?,
            Step::Renew(at) => self.renew(at),
            Step::Release(at) => self.release(at),
            Step::Promote(at) => self.promote(at),
            Step::Follow(at, primary) => self.follow(at, primary, false),
            Step::AcquireAndFollow(at, primary) => {
                let offset = self.servers[at].data.offset;
                self.acquire(at)?;
                if at != primary {
                    self.servers[at].data.offset = offset;
                    self.follow(at, primary, true);
                }
            }
            Step::Cut(at) => self.servers[at].is_cut = true,
            Step::Sync(at) => {
                self.servers[at].is_cut = false;
                self.sync(at);
            }
            Step::Freeze(at) => self.servers[at].is_frozen = true,
            Step::Thaw(at) => self.thaw(at),
            Step::Save(at) => self.servers[at].backup = self.servers[at].data,
            Step::Restore(at) => self.restore(at),
            Step::Restart(at) => {
                self.restore(at);
                self.begin_history(at);
            }
            Step::Fetch(at) => self.fetch(at),
            Step::Present(at) => self.present(at),
        }
        Ok(())
    }

    fn wall_ms(&self, at: usize) -> u64 {
        self.time + self.layout.clocks_ahead[at]
    }

    fn now(&self, at: usize) -> Now {
        Now {
            wall: UnixMicros(self.wall_ms(at) * 1_000),
            steady: SteadyMillis(self.time).as_micros(),
        }
    }

    fn wait(&mut self, ms: u64) {
        let end = self.time + ms;
        while self.time < end {
            self.time = end.min(self.time + CRON);
            for at in 0..self.layout.servers {
                self.sync(at);
                self.count_replicas(at);
            }
        }
    }

    fn count_replicas(&mut self, at: usize) {
        let server = &mut self.servers[at];
        if server.is_primary && !server.is_frozen {
            let acks = server.acked_at.iter().flatten();
            let good = acks.filter(|time| self.time - **time <= LAG).count();
            server.has_majority = good >= self.layout.servers / 2;
            self.cron(at);
        }
    }

    /// After a long freeze the count of replicas is stale for a moment. The lag allows for a short one.
    fn thaw(&mut self, at: usize) {
        self.servers[at].is_frozen = false;
        if self.servers[at].quiet.is_looking_around(self.now(at)) {
            self.cron(at);
        } else {
            self.count_replicas(at);
        }
    }

    fn cron(&mut self, at: usize) {
        let now = self.now(at);
        let server = &mut self.servers[at];
        server.quiet.heartbeat(true, now);
        if server.has_majority {
            if server.quiet.is_suspended() {
                server.quiet.resume(now.steady.as_millis());
            }
            server.failover.saw_majority(server.quiet, now);
        }
    }

    fn accepts_writes(&self, at: usize) -> bool {
        self.servers[at].has_majority && !self.servers[at].is_frozen
    }

    fn is_quiet(&self, at: usize) -> bool {
        self.servers[at].quiet.left(self.now(at)) > 0
    }

    fn lock(&self, at: usize) -> Option<Token> {
        let lock = self.servers[at].data.lock?;
        (self.wall_ms(at) < lock.until).then_some(lock.token)
    }

    fn acquire(&mut self, at: usize) -> Result<(), Violation> {
        let may_grant = self.accepts_writes(at) && !self.is_quiet(at);
        if !may_grant || self.lock(at).is_some() || self.layout.unprotected == Some(at) {
            return Ok(());
        }
        let wall = self.now(at).wall;
        let token = self.servers[at].fence.mint(wall).expect("a token");
        match self.holder {
            Some(last) if last.until > self.time + MAX_CLOCK_OFFSET_MS => {
                Err(Violation::TwoHolders)
            }
            Some(last) if last.token >= token => Err(Violation::TokenFell),
            _ => {
                self.lease(at, token, TTL);
                Ok(())
            }
        }
    }

    fn lease(&mut self, at: usize, token: Token, ttl: u64) {
        let hold = |from| Hold {
            token,
            until: from + ttl,
        };
        let stored = (ttl > 0).then(|| hold(self.wall_ms(at)));
        self.servers[at].data.write(stored);
        self.holder = Some(hold(self.time));
    }

    /// The holder's token, if this server would take a request with it.
    fn held_token(&self, at: usize) -> Option<Token> {
        let holder = self.holder.filter(|hold| self.time < hold.until)?;
        self.lock(at)
            .filter(|token| *token == holder.token && self.accepts_writes(at))
    }

    fn renew(&mut self, at: usize) {
        let writers = self.servers.iter().filter(|server| server.has_majority);
        if writers.count() == 1
            && let Some(token) = self.held_token(at)
        {
            self.lease(at, token, TTL);
        }
    }

    fn release(&mut self, at: usize) {
        if let Some(token) = self.held_token(at) {
            self.lease(at, token, 0);
        }
    }

    fn promote(&mut self, at: usize) {
        if !self.servers[at].is_primary {
            self.begin_history(at);
            let timing = Timing {
                quiet_ms: TTL + LAG,
                lag_ms: LAG,
                needed_replicas: self.layout.servers as u64 / 2,
            };
            let now = self.now(at);
            self.servers[at].failover.promoted(timing, now);
        }
    }

    fn begin_history(&mut self, at: usize) {
        self.histories += 1;
        let server = &mut self.servers[at];
        server.is_primary = true;
        server.follows = None;
        server.inherited = server.data;
        server.data.history = self.histories;
        server.newest_history = self.histories;
        if self.layout.unprotected != Some(at) {
            server.quiet.begin_suspended(TTL + LAG);
        }
    }

    fn follow(&mut self, at: usize, primary: usize, is_in_transaction: bool) {
        if at == primary {
            return;
        }
        let is_quiet = self.is_quiet(at);
        let server = &mut self.servers[at];
        if server.follows.replace(primary) != Some(primary) {
            server.failover.demoted(OldPrimary {
                end: server.data.position(),
                highest_token: server.fence.highest(),
                is_quiet,
                has_max_ttl: self.layout.unprotected != Some(at),
                is_in_transaction,
            });
        }
        server.is_primary = false;
        server.is_cut = false;
        server.has_majority = false;
        server.acked_at = Default::default();
        server.quiet = Quiet::default();
        self.sync(at);
    }

    /// A replica catches up with the server that it follows, which may be a replica too.
    fn sync(&mut self, at: usize) {
        let Some(from) = self.servers[at].follows else {
            return;
        };
        let [replica, source] = self
            .servers
            .get_disjoint_mut([at, from])
            .expect("two servers");
        let is_reachable = !(replica.is_cut || replica.is_frozen || source.is_frozen);
        if !is_reachable || source.data.history < replica.newest_history {
            return;
        }
        replica.data = source.data;
        replica.newest_history = source.data.history;
        replica.failover.synced();
        if source.is_primary {
            source.acked_at[at] = Some(self.time);
            self.count_replicas(from);
        }
    }

    fn restore(&mut self, at: usize) {
        let server = &mut self.servers[at];
        *server = Server {
            data: server.backup,
            backup: server.backup,
            newest_history: server.newest_history,
            ..Server::default()
        };
    }

    /// A real server notices its successor sooner, unless it is still loading that server's data.
    fn fetch(&mut self, at: usize) {
        let now = self.now(at);
        let server = &mut self.servers[at];
        server.failover.follows(server.data.position().id, now);
        self.proof = server.failover.proof(now).ok().or(self.proof);
    }

    fn present(&mut self, at: usize) {
        let Some(proof) = self.proof.filter(|_| self.is_quiet(at)) else {
            return;
        };
        let now = self.now(at);
        let server = &mut self.servers[at];
        let new = NewPrimary {
            id: server.data.position().id,
            inherited: server.inherited.position(),
            quiet: server.quiet,
        };
        if server
            .failover
            .accept(&proof, new, &mut server.fence, now)
            .is_ok()
        {
            server.quiet.end();
            self.accepted_proofs += 1;
        }
    }
}
