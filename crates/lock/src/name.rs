//! The names of locks.

use smallvec::SmallVec;
use std::rc::Rc;

/// Identifies a lock by database number and key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lock<'a> {
    pub db: i32,
    pub key: &'a [u8],
}

/// An owned [`Lock`]. Clones share the bytes of the key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LockName {
    pub db: i32,
    pub key: Rc<[u8]>,
}

/// The locks of one request: nearly always one.
pub type LockNames = SmallVec<LockName, 1>;

impl LockName {
    pub fn as_lock(&self) -> Lock<'_> {
        Lock {
            db: self.db,
            key: &self.key,
        }
    }
}

impl From<Lock<'_>> for LockName {
    fn from(lock: Lock<'_>) -> Self {
        Self {
            db: lock.db,
            key: Rc::from(lock.key),
        }
    }
}
