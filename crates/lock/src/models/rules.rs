//! Compares the acquire, renew and release decisions of [`crate::rules`] with a naive model, on random histories of one
//! exclusive lock.
//!
//! The rules work on a key's bytes and deadline. The model keeps the holder as a struct. It does not predict the value
//! of a new token, but checks that the token exceeds all earlier ones.

use crate::lease::{Deadline, Ttl};
use crate::record::{Owner, RequestId};
use crate::rules::{
    Acquire, AcquireDecision, ExclusiveHold, GrantWrite, LockState, Mode, RecordWrite,
    ReleaseDecision, RenewDecision, StateAfterRelease, acquire, release, renew,
};
use crate::time::{UnixMicros, UnixMillis};
use crate::token::{Token, TokenGenerator};
use proptest::prelude::*;

/// A key, as the server keeps it.
#[derive(Default)]
struct Keyspace {
    value: Option<(Vec<u8>, Option<Deadline>)>,
}

impl Keyspace {
    fn state(&self) -> LockState<'_> {
        self.value
            .as_ref()
            .map_or(LockState::Free, |(value, deadline)| {
                LockState::Exclusive(ExclusiveHold::of_string(value, *deadline))
            })
    }

    fn renew(&mut self, until: i64) {
        if let Some((_, deadline)) = &mut self.value {
            *deadline = Some(Deadline(until));
        }
    }

    fn put(&mut self, put: &RecordWrite) {
        self.value = Some((put.value.to_vec(), put.deadline));
    }

    fn expire(&mut self, now: UnixMillis) {
        self.value
            .take_if(|(_, deadline)| deadline.is_some_and(|deadline| deadline.has_expired(now)));
    }
}

/// The model's view of the lock's holder.
#[derive(Clone, Debug)]
struct Holder {
    owner: &'static str,
    /// `None` for a lock written by a plain `SET`.
    token: Option<Token>,
    holds: u64,
    request: Option<u8>,
    /// The last millisecond of the lease, or `None` if it never expires.
    until: Option<i64>,
}

#[derive(Clone, Debug)]
pub enum Op {
    Acquire {
        owner: &'static str,
        ttl: i64,
        request: Option<u8>,
        reentrant: bool,
    },
    Release {
        owner: &'static str,
        with_token: Option<bool>,
    },
    Renew {
        owner: &'static str,
        ttl: i64,
        with_token: Option<bool>,
    },
    /// `SET key owner PX ttl` by a client that knows nothing of this module.
    Set { owner: &'static str, ttl: i64 },
    /// `DEL key`.
    Delete,
    /// `PERSIST key`.
    Persist,
    /// The clock moves, in either direction.
    Clock(i64),
}

/// Maps arbitrary bytes to a valid operation, so that a fuzzer can generate histories.
impl From<[u8; 5]> for Op {
    fn from([kind, owner, ttl, request, flags]: [u8; 5]) -> Self {
        let owner = ["a", "b", "lk1:1:1:a"][usize::from(owner % 3)];
        let ttl = i64::from(ttl % 49) + 1;
        // `Some(true)` passes the lock's current token, if there is one. `Some(false)` passes a wrong token.
        let with_token = [None, Some(true), Some(false)][usize::from(flags % 3)];
        match kind % 19 {
            0..6 => Self::Acquire {
                owner,
                ttl,
                request: (request % 4 > 0).then_some(request % 4),
                reentrant: flags % 2 == 0,
            },
            6..10 => Self::Release { owner, with_token },
            10..12 => Self::Renew {
                owner,
                ttl,
                with_token,
            },
            12 => Self::Set {
                owner: if flags % 2 == 0 { "a" } else { "b" },
                ttl,
            },
            13 => Self::Delete,
            14 => Self::Persist,
            _ => Self::Clock(i64::from(request % 35) - 5),
        }
    }
}

/// Returns the `TOKEN` argument for an operation, and whether a hold with `token` should accept it.
fn named(with_token: Option<bool>, token: Option<Token>) -> (Option<Token>, bool) {
    match with_token {
        None => (None, true),
        Some(true) => (token.or(Token::new(7)), token.is_some()),
        Some(false) => (Token::new(3), false),
    }
}

/// The stored key and the model, which receive the same operations.
#[derive(Default)]
struct Pair {
    keyspace: Keyspace,
    generator: TokenGenerator,
    model: Option<Holder>,
    highest: u64,
    now: i64,
}

impl Pair {
    fn micros(&self) -> UnixMicros {
        UnixMicros(self.now.unsigned_abs() * 1_000)
    }

    /// Applies one operation to both the key and the model.
    fn act(&mut self, op: &Op) -> Result<(), TestCaseError> {
        let now = self.now;
        self.keyspace.expire(UnixMillis(now));
        self.model
            .take_if(|holder| holder.until.is_some_and(|until| now > until));
        match *op {
            Op::Acquire {
                owner,
                ttl,
                request,
                reentrant,
            } => self.acquire(owner, ttl, request, reentrant)?,
            Op::Release { owner, with_token } => self.release(owner, with_token)?,
            Op::Renew {
                owner,
                ttl,
                with_token,
            } => self.renew(owner, ttl, with_token)?,
            Op::Set { owner, ttl } => {
                let deadline = Some(Deadline(now + ttl));
                self.keyspace.value = Some((owner.as_bytes().to_vec(), deadline));
                self.model = Some(Holder {
                    owner,
                    token: None,
                    holds: 1,
                    request: None,
                    until: Some(now + ttl),
                });
            }
            Op::Delete => {
                self.keyspace.value = None;
                self.model = None;
            }
            Op::Persist => {
                if let Some((_, deadline)) = &mut self.keyspace.value {
                    *deadline = None;
                }
                if let Some(holder) = &mut self.model {
                    holder.until = None;
                }
            }
            Op::Clock(step) => self.now += step,
        }
        Ok(())
    }

    fn acquire(
        &mut self,
        owner: &'static str,
        ttl: i64,
        request: Option<u8>,
        reentrant: bool,
    ) -> Result<(), TestCaseError> {
        let until = self.now + ttl;
        let request_bytes = request.map(|id| [id]);
        let asked = Acquire {
            owner: Owner::new(owner.as_bytes()).expect("in range"),
            ttl: Ttl::from_millis(ttl).expect("in range"),
            request_id: request_bytes
                .as_ref()
                .map(|id| RequestId::new(id).expect("in range")),
            mode: Mode::Exclusive { reentrant },
            replayed_token: None,
        };
        let micros = self.micros();
        let decision = acquire(
            &self.keyspace.state(),
            &asked,
            false,
            micros,
            &mut self.generator,
        );
        match &mut self.model {
            None => {
                let AcquireDecision::Granted(token, GrantWrite::Record(put)) = decision else {
                    return Err(TestCaseError::fail(format!("{decision:?} of a free lock")));
                };
                prop_assert!(token.get() > self.highest);
                self.highest = token.get();
                self.keyspace.put(&put);
                self.model = Some(Holder {
                    owner,
                    token: Some(token),
                    holds: 1,
                    request,
                    until: Some(until),
                });
            }
            Some(holder) if holder.owner != owner || holder.token.is_none() => {
                prop_assert_eq!(decision, AcquireDecision::Busy);
            }
            Some(holder) if request.is_some() && request == holder.request => {
                let renewed = holder
                    .until
                    .is_some_and(|current| current < until)
                    .then_some(until);
                let repeated = holder
                    .token
                    .map(|token| AcquireDecision::Repeated(token, renewed.map(Deadline)));
                prop_assert_eq!(Some(decision), repeated);
                if let Some(until) = renewed {
                    self.keyspace.renew(until);
                    holder.until = Some(until);
                }
            }
            Some(_) if !reentrant => prop_assert_eq!(decision, AcquireDecision::Busy),
            Some(holder) => {
                let AcquireDecision::Reentered(token, put) = decision else {
                    return Err(TestCaseError::fail(format!("{decision:?} of a re-entry")));
                };
                prop_assert_eq!(Some(token), holder.token);
                self.keyspace.put(&put);
                holder.holds += 1;
                holder.request = request.or(holder.request);
                holder.until = holder.until.map(|current| current.max(until));
            }
        }
        Ok(())
    }

    fn release(
        &mut self,
        owner: &'static str,
        with_token: Option<bool>,
    ) -> Result<(), TestCaseError> {
        let held = self.model.as_ref().and_then(|holder| holder.token);
        let (token, matches) = named(with_token, held);
        let asked = Owner::new(owner.as_bytes()).expect("in range");
        let decision = release(&self.keyspace.state(), asked, token);
        match &mut self.model {
            None => prop_assert_eq!(decision, ReleaseDecision::NoLock),
            Some(holder) if holder.owner != owner || !matches => {
                prop_assert_eq!(decision, ReleaseDecision::NotYours);
            }
            Some(holder) if holder.holds > 1 => {
                let ReleaseDecision::Ended(_, StateAfterRelease::Record(put)) = decision else {
                    return Err(TestCaseError::fail(format!(
                        "{decision:?} of an inner hold"
                    )));
                };
                self.keyspace.put(&put);
                holder.holds -= 1;
            }
            Some(holder) => {
                prop_assert_eq!(
                    decision,
                    ReleaseDecision::Ended(holder.token, StateAfterRelease::Free)
                );
                self.keyspace.value = None;
                self.model = None;
            }
        }
        Ok(())
    }

    fn renew(
        &mut self,
        owner: &'static str,
        ttl: i64,
        with_token: Option<bool>,
    ) -> Result<(), TestCaseError> {
        let until = self.now + ttl;
        let held = self.model.as_ref().and_then(|holder| holder.token);
        let (token, matches) = named(with_token, held);
        let asked = Owner::new(owner.as_bytes()).expect("in range");
        let ttl = Ttl::from_millis(ttl).expect("in range");
        let decision = renew(&self.keyspace.state(), asked, token, ttl, self.micros());
        match &mut self.model {
            None => prop_assert_eq!(decision, RenewDecision::NoLock),
            Some(holder) if holder.owner != owner || !matches => {
                prop_assert_eq!(decision, RenewDecision::NotYours);
            }
            Some(holder) => {
                prop_assert_eq!(
                    decision,
                    RenewDecision::Until(holder.token, Deadline(until))
                );
                if let Some((_, deadline)) = &mut self.keyspace.value {
                    *deadline = Some(Deadline(until));
                }
                holder.until = Some(until);
            }
        }
        Ok(())
    }

    /// Asserts that the stored lock matches the model.
    fn compare(&self) -> Result<(), TestCaseError> {
        let hold = match self.keyspace.state() {
            LockState::Exclusive(hold) => Some(hold),
            _ => None,
        };
        prop_assert_eq!(
            hold.as_ref()
                .map(|hold| (&*hold.owner, hold.hold_count, hold.token(), hold.deadline)),
            self.model.as_ref().map(|holder| (
                holder.owner.as_bytes(),
                holder.holds,
                holder.token,
                holder.until.map(Deadline),
            )),
        );
        Ok(())
    }
}

/// Checks that the rules and the model agree after every step of `history`.
pub fn check(history: impl IntoIterator<Item = Op>) -> Result<(), TestCaseError> {
    let mut pair = Pair {
        now: 1_000_000,
        ..Pair::default()
    };
    for op in history {
        pair.act(&op)?;
        pair.compare()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn rules_match_the_model_on_random_histories(
            history in prop::collection::vec(any::<[u8; 5]>().prop_map(Op::from), 1..80),
        ) {
            check(history)?;
        }
    }
}
