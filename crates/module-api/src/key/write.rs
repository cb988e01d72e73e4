//! Write access to keys.
//!
//! Each write imitates the equivalent Redis command. It changes the key, replicates that command with absolute times,
//! invalidates `WATCH`, and queues keyspace notifications.

use super::{Kind, OpenKey, READ_WRITE};
use crate::api::api;
use crate::context::Context;
use crate::notifications::{EventClass, queue_event};
use crate::string::{Name, OwnedStr, constant};
use redis_module::raw;
use std::ffi::{CStr, c_void};
use std::fmt::NumBuffer;
use std::ops::{Deref, DerefMut};
use std::ptr;

/// The expiry value that means "no TTL".
const NEVER: i64 = raw::REDISMODULE_NO_EXPIRE as i64;

/// Formats a score so that the server parses it back exactly. Integers take a faster path.
fn score_text(score: f64) -> OwnedStr {
    #[expect(clippy::cast_possible_truncation, reason = "checked below")]
    let whole = score as i64;
    #[expect(clippy::cast_precision_loss, reason = "that is what is checked")]
    let is_exact = (whole as f64).to_bits() == score.to_bits();
    if is_exact {
        OwnedStr::new(whole.format_into(&mut NumBuffer::new()).as_bytes())
    } else {
        OwnedStr::new(format!("{score:e}").as_bytes())
    }
}

/// A key that is open for writing. Its keyspace notifications are sent after it is closed.
pub struct Key<'c>(OpenKey<'c>);

impl<'c> Key<'c> {
    /// Opens a key in `db`, which must be the selected database. Opening an expired key can delete it.
    pub fn new(ctx: Context<'c>, db: i32, name: Name<'c>) -> Self {
        Self(OpenKey::open(ctx, db, name, READ_WRITE))
    }

    /// Writes a string, like `SET key value [PXAT deadline]`. `bytes` must not be empty.
    pub fn set(&mut self, bytes: &[u8], deadline: Option<i64>) {
        let before = match self.kind() {
            Some(Kind::String) => self.deadline(),
            None => None,
            Some(_) => {
                // Unlink, so that a value with many members is freed in the background.
                // SAFETY: the handle is open for writing.
                unsafe { api!(RedisModule_UnlinkKey(self.view.raw)) };
                None
            }
        };
        self.fill(bytes);
        let (ctx, raw, key) = (self.ctx.as_raw(), self.view.raw, self.name().as_raw());
        if before != deadline {
            // SAFETY: the handle is open for writing and has a value.
            unsafe { api!(RedisModule_SetAbsExpire(raw, deadline.unwrap_or(NEVER))) };
        }
        let mut digits = NumBuffer::new();
        // The deadline is passed as text, which is cheaper than having the server format it.
        // SAFETY: the context and strings are valid. Each `s` in the format gets a server string, and each `b` a buffer
        // and its length.
        unsafe {
            match deadline.map(|at| at.format_into(&mut digits)) {
                Some(at) => api!(RedisModule_Replicate(
                    ctx,
                    c"SET".as_ptr(),
                    c"sbsb".as_ptr(),
                    key,
                    bytes.as_ptr(),
                    bytes.len(),
                    constant(b"PXAT").as_raw(),
                    at.as_ptr(),
                    at.len()
                )),
                None => api!(RedisModule_Replicate(
                    ctx,
                    c"SET".as_ptr(),
                    c"sb".as_ptr(),
                    key,
                    bytes.as_ptr(),
                    bytes.len()
                )),
            }
        };
        self.written(EventClass::String, c"set");
        if deadline.is_some() {
            self.queue_notification(EventClass::Generic, c"expire");
        }
    }

    /// Overwrites a string value in place, or creates it.
    ///
    /// This avoids `StringSet`, which replaces the value with a newly allocated one. If that value is short, the next
    /// read through `StringDMA` would reallocate it again.
    fn fill(&mut self, bytes: &[u8]) {
        let mut len = 0;
        // SAFETY: the handle is open for writing, and the key is a string or empty. The server returns an unshared
        // buffer of `len` bytes, and exactly that many are written. `bytes` cannot overlap it, because `self` is the
        // only open key and is borrowed mutably.
        unsafe {
            api!(RedisModule_StringTruncate(self.view.raw, bytes.len()));
            let start = api!(RedisModule_StringDMA(
                self.view.raw,
                &raw mut len,
                READ_WRITE
            ));
            assert!(
                !start.is_null() && len == bytes.len(),
                "no room for a value"
            );
            ptr::copy_nonoverlapping(bytes.as_ptr(), start.cast(), len);
        }
    }

    /// Sets the key's expiry to the Unix time `at`, in milliseconds, like `PEXPIREAT key at`.
    pub fn expire_at(&mut self, at: i64) {
        let mut digits = NumBuffer::new();
        let digits = at.format_into(&mut digits);
        // SAFETY: the handle is open for writing, and the name is valid. The format `sb` gets a server string, then a
        // buffer and its length.
        unsafe {
            api!(RedisModule_SetAbsExpire(self.view.raw, at));
            api!(RedisModule_Replicate(
                self.ctx.as_raw(),
                c"PEXPIREAT".as_ptr(),
                c"sb".as_ptr(),
                self.name().as_raw(),
                digits.as_ptr(),
                digits.len()
            ));
        }
        self.written(EventClass::Generic, c"expire");
    }

    /// Sets a field of a hash, like `HSET key field value`.
    pub fn set_field(&mut self, field: &[u8], value: &[u8]) {
        let (field, value) = (OwnedStr::new(field), OwnedStr::new(value));
        let (field, value) = (field.as_str().as_raw(), value.as_str().as_raw());
        // SAFETY: the handle is open for writing, and all strings are valid. The `HashSet` arguments end with a null
        // pointer, and the format `sss` gets three strings.
        unsafe {
            api!(RedisModule_HashSet(
                self.view.raw,
                raw::REDISMODULE_HASH_NONE.cast_signed(),
                field,
                value,
                ptr::null_mut::<c_void>()
            ));
            api!(RedisModule_Replicate(
                self.ctx.as_raw(),
                c"HSET".as_ptr(),
                c"sss".as_ptr(),
                self.name().as_raw(),
                field,
                value
            ));
        }
        self.written(EventClass::Hash, c"hset");
    }

    /// Adds or updates sorted set members, like `ZADD key score member ...`.
    pub fn add_members<M: AsRef<[u8]>>(&mut self, members: &[(f64, M)]) {
        let mut words: Vec<OwnedStr> = Vec::with_capacity(2 * members.len());
        let mut previous = None;
        for &(score, ref member) in members {
            // The permits of a share have one score, so they can share its string.
            let is_same = previous.replace(score.to_bits()) == Some(score.to_bits());
            let shared = words.iter().nth_back(1).filter(|_| is_same).cloned();
            words.push(shared.unwrap_or_else(|| score_text(score)));
            let member = OwnedStr::new(member.as_ref());
            // SAFETY: the handle is open for writing; the member is valid, and null stands for no options.
            unsafe {
                api!(RedisModule_ZsetAdd(
                    self.view.raw,
                    score,
                    member.as_str().as_raw(),
                    ptr::null_mut()
                ));
            }
            words.push(member);
        }
        self.replicate(c"ZADD", &words);
        self.written(EventClass::SortedSet, c"zadd");
    }

    /// Removes members of a sorted set, like `ZREM key member ...`. Unlike `ZREM`, it sends no `del` notification if
    /// the set becomes empty.
    pub fn remove_members<M: AsRef<[u8]>>(&mut self, members: &[M]) {
        let words = members.iter().map(|member| OwnedStr::new(member.as_ref()));
        let words: Vec<OwnedStr> = words.collect();
        for word in &words {
            // SAFETY: the handle is open for writing, the member is valid, and the output pointer may be null.
            unsafe {
                api!(RedisModule_ZsetRem(
                    self.view.raw,
                    word.as_str().as_raw(),
                    ptr::null_mut()
                ));
            }
        }
        self.replicate(c"ZREM", &words);
        self.written(EventClass::SortedSet, c"zrem");
    }

    /// Deletes the key, like `DEL key`.
    pub fn delete(&mut self) {
        // SAFETY: the handle is open for writing, and the format `s` gets the key's name, which is valid.
        unsafe {
            api!(RedisModule_DeleteKey(self.view.raw));
            api!(RedisModule_Replicate(
                self.ctx.as_raw(),
                c"DEL".as_ptr(),
                c"s".as_ptr(),
                self.name().as_raw()
            ));
        }
        self.written(EventClass::Generic, c"del");
    }

    /// Queues a module-specific keyspace notification for this key. It is sent after the notifications of earlier
    /// writes.
    pub fn notify(&self, event: &'static CStr) {
        self.queue_notification(EventClass::Module, event);
    }

    fn queue_notification(&self, class: EventClass, event: &'static CStr) {
        queue_event(self.db, self.name(), class, event);
    }

    /// Replicates `command key words...`.
    fn replicate(&self, command: &CStr, words: &[OwnedStr]) {
        let mut words: Vec<_> = words.iter().map(|word| word.as_str().as_raw()).collect();
        // SAFETY: the context, name and words are valid. The format `sv` gets a server string, then an array of them
        // and its length.
        unsafe {
            api!(RedisModule_Replicate(
                self.ctx.as_raw(),
                command.as_ptr(),
                c"sv".as_ptr(),
                self.name().as_raw(),
                words.as_mut_ptr(),
                words.len()
            ));
        }
    }

    /// Finishes a write: signals the key as modified, and queues its keyspace notification.
    fn written(&self, class: EventClass, event: &'static CStr) {
        // SAFETY: context and name are valid.
        unsafe {
            api!(RedisModule_SignalModifiedKey(
                self.ctx.as_raw(),
                self.name().as_raw()
            ));
        }
        self.queue_notification(class, event);
    }
}

impl<'c> Deref for Key<'c> {
    type Target = OpenKey<'c>;

    fn deref(&self) -> &OpenKey<'c> {
        &self.0
    }
}

impl DerefMut for Key<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
