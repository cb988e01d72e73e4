//! Locks in a map: a [`Keyspace`] without a server, for models and fuzzers.

use super::keyspace::{Keyspace, LockEvent};
use super::lease::Deadline;
use super::name::Lock;
use super::permits::Permits;
use super::record::{Owner, OwnerBuf, RequestId, RequestIdBuf};
use super::refusal::Refusal;
use super::rules::{
    ExclusiveHold, GrantWrite, LockState, RecordWrite, Requester, Share, SharedLockView,
};
use super::time::UnixMillis;
use super::token::Token;
use super::watchdog::ClientId;
use std::collections::BTreeMap;

/// The value of a key.
#[derive(Clone, Debug)]
pub enum Value {
    /// A string and its expiry.
    Text(Vec<u8>, Option<Deadline>),
    Shares(Vec<ShareRow>),
}

/// The share of one owner.
#[derive(Clone, Debug)]
pub struct ShareRow {
    owner: OwnerBuf,
    token: Token,
    request_id: Option<RequestIdBuf>,
    deadline: Deadline,
    permits: Permits,
}

/// An in-memory keyspace that records its side effects for tests to inspect.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent switches for tests"
)]
pub struct MemoryKeyspace {
    pub keys: BTreeMap<(i32, Vec<u8>), Value>,
    /// The keyspace notifications emitted so far.
    pub events: Vec<LockEvent>,
    /// The published messages, as `(channel, message)`.
    pub published: Vec<(Vec<u8>, Vec<u8>)>,
    pub disconnected: Vec<ClientId>,
    pub refuses_writes: bool,
    pub is_out_of_memory: bool,
    pub has_append_only_file: bool,
    /// Makes every ACL check on a lock fail.
    pub acl_denies_all: bool,
    /// The cluster redirections of the keys that another node now serves.
    pub redirections: BTreeMap<Vec<u8>, Refusal>,
    /// The last token of each lock, kept after release to assert that tokens rise.
    last_tokens: BTreeMap<(i32, Vec<u8>), Token>,
}

impl MemoryKeyspace {
    /// Deletes expired keys and shares. Setting the clock back does not restore them.
    pub fn expire(&mut self, now: UnixMillis) {
        self.keys.retain(|_, value| match value {
            Value::Text(_, deadline) => deadline.is_none_or(|deadline| !deadline.has_expired(now)),
            Value::Shares(rows) => {
                rows.retain(|row| !row.deadline.has_expired(now));
                !rows.is_empty()
            }
        });
    }

    fn get(&mut self, lock: Lock<'_>) -> Option<&mut Value> {
        self.keys.get_mut(&(lock.db, lock.key.to_vec()))
    }

    fn set(&mut self, lock: Lock<'_>, value: Value) {
        self.keys.insert((lock.db, lock.key.to_vec()), value);
    }
}

impl Keyspace for MemoryKeyspace {
    fn prune_and_read_state(
        &mut self,
        lock: Lock<'_>,
        requester: Requester<'_>,
        now: UnixMillis,
    ) -> Result<LockState<'_>, Refusal> {
        if let Some(Value::Shares(rows)) = self.get(lock) {
            rows.retain(|row| !row.deadline.has_expired(now));
            if rows.is_empty() {
                self.delete(lock);
            }
        }
        let rows = match self.get(lock) {
            None => return Ok(LockState::Free),
            Some(Value::Text(text, deadline)) => {
                return Ok(LockState::Exclusive(ExclusiveHold::of_string(
                    text, *deadline,
                )));
            }
            Some(Value::Shares(rows)) => rows,
        };
        let Some(next_expiry) = rows.iter().map(|row| row.deadline).min() else {
            return Ok(LockState::Free);
        };
        let own = rows
            .iter()
            .find(|row| row.owner.as_owner() == requester.owner);
        Ok(LockState::Shared(SharedLockView {
            own_share: own.map(|row| Share {
                token: Some(row.token),
                deadline: row.deadline,
                permits: row.permits,
                has_same_request_id: requester.request_id.is_some()
                    && row.request_id.as_ref().map(RequestIdBuf::as_request_id)
                        == requester.request_id,
            }),
            permits_in_use: requester
                .needs_permit_count
                .then(|| rows.iter().map(|row| usize::from(row.permits.get())).sum()),
            next_expiry,
            highest_token: rows.iter().map(|row| row.token).max(),
        }))
    }

    fn check_type(&mut self, _: Lock<'_>) -> Result<(), Refusal> {
        Ok(())
    }

    fn is_string_key(&mut self, lock: Lock<'_>) -> bool {
        matches!(self.get(lock), Some(Value::Text(..)))
    }

    fn sharers(&mut self, lock: Lock<'_>, limit: usize, now: UnixMillis) -> Option<Vec<OwnerBuf>> {
        let Value::Shares(rows) = self.get(lock)? else {
            return None;
        };
        let lasting = rows.iter().filter(|row| !row.deadline.has_expired(now));
        let owners: Vec<OwnerBuf> = lasting.map(|row| row.owner.clone()).collect();
        (owners.len() <= limit).then_some(owners)
    }

    fn next_expiry(&mut self, lock: Lock<'_>, now: UnixMillis) -> Option<Deadline> {
        match self.get(lock)? {
            Value::Text(_, deadline) => *deadline,
            Value::Shares(rows) => {
                let deadlines = rows.iter().map(|row| row.deadline);
                deadlines
                    .filter(|deadline| !deadline.has_expired(now))
                    .min()
            }
        }
    }

    fn store_grant(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: Option<RequestId<'_>>,
        token: Token,
        write: &GrantWrite,
    ) {
        let last = self.last_tokens.insert((lock.db, lock.key.to_vec()), token);
        assert!(last < Some(token), "the tokens of a lock rise");
        match write {
            GrantWrite::Record(put) => self.put_record(lock, put),
            GrantWrite::Share(deadline, permits) => {
                let row = ShareRow {
                    owner: OwnerBuf::from(owner),
                    token,
                    request_id: request.map(RequestIdBuf::from),
                    deadline: *deadline,
                    permits: *permits,
                };
                match self.get(lock) {
                    Some(Value::Shares(rows)) => {
                        rows.retain(|other| other.owner != row.owner);
                        rows.push(row);
                    }
                    _ => self.set(lock, Value::Shares(vec![row])),
                }
            }
        }
    }

    fn put_record(&mut self, lock: Lock<'_>, put: &RecordWrite) {
        self.set(lock, Value::Text(put.value.to_vec(), put.deadline));
    }

    fn set_hash_count(&mut self, _lock: Lock<'_>, _owner: Owner<'_>, _holds: u64) {}

    fn set_lease_deadline(&mut self, lock: Lock<'_>, owner: Owner<'_>, until: Deadline) {
        match self.get(lock) {
            Some(Value::Text(_, deadline)) => *deadline = Some(until),
            Some(Value::Shares(rows)) => rows
                .iter_mut()
                .filter(|row| row.owner.as_owner() == owner)
                .for_each(|row| row.deadline = until),
            None => {}
        }
    }

    fn remove_share(&mut self, lock: Lock<'_>, owner: Owner<'_>) {
        if let Some(Value::Shares(rows)) = self.get(lock) {
            rows.retain(|row| row.owner.as_owner() != owner);
            if rows.is_empty() {
                self.delete(lock);
            }
        }
    }

    fn delete(&mut self, lock: Lock<'_>) {
        self.keys.remove(&(lock.db, lock.key.to_vec()));
    }

    fn report_watch_ended(&mut self, _lock: Lock<'_>, _owner: Owner<'_>, event: LockEvent) {
        self.events.push(event);
    }

    fn disconnect(&mut self, client: ClientId, _reason: &str) {
        self.disconnected.push(client);
    }

    fn emit_event(&mut self, _lock: Lock<'_>, event: LockEvent) {
        self.events.push(event);
    }

    fn has_append_only_file(&self) -> bool {
        self.has_append_only_file
    }

    fn publish(&mut self, channel: &[u8], message: &[u8]) {
        let message = (channel.to_vec(), message.to_vec());
        self.published.push(message);
    }

    fn accepts_writes(&mut self, _lock: Lock<'_>) -> bool {
        !self.refuses_writes
    }

    fn is_out_of_memory(&mut self, _lock: Lock<'_>) -> bool {
        self.is_out_of_memory
    }

    fn redirection(&mut self, lock: Lock<'_>) -> Option<Refusal> {
        self.redirections.get(lock.key).cloned()
    }

    fn is_user_enabled(&mut self, _user: &[u8]) -> bool {
        true
    }

    fn acl_allows(&mut self, _user: &[u8], _lock: Lock<'_>) -> bool {
        !self.acl_denies_all
    }
}
