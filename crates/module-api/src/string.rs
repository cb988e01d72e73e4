//! Wrappers for `RedisModuleString`.

use super::api::api;
use super::main_thread::MainThread;
use redis_module::raw;
use std::cell::RefCell;
use std::marker::PhantomData;
use std::ptr;

/// A borrowed server string, such as an argument or a key name.
#[derive(Clone, Copy)]
pub struct Str<'a> {
    raw: *mut raw::RedisModuleString,
    life: PhantomData<&'a [u8]>,
}

impl<'a> Str<'a> {
    /// # Safety
    /// `raw` must be a server string that is neither freed nor changed during `'a`.
    pub(crate) unsafe fn from_raw(raw: *mut raw::RedisModuleString) -> Self {
        Self {
            raw,
            life: PhantomData,
        }
    }

    pub(crate) fn as_raw(self) -> *mut raw::RedisModuleString {
        self.raw
    }

    /// Compares by pointer, not by content.
    pub(crate) fn is(self, other: Self) -> bool {
        ptr::eq(self.raw, other.raw)
    }

    /// Returns an owned reference to the string, which can outlive `'a`.
    pub(crate) fn hold(self) -> OwnedStr {
        // SAFETY: the string is valid. With a null context, the result is not freed automatically.
        OwnedStr(unsafe { api!(RedisModule_HoldString(ptr::null_mut(), self.raw)) })
    }

    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        let mut len = 0;
        // SAFETY: `from_raw` requires the string to stay valid and unchanged for `'a`, and the server returns a pointer
        // to `len` bytes.
        unsafe {
            let start = api!(RedisModule_StringPtrLen(self.raw, &raw mut len));
            std::slice::from_raw_parts(start.cast::<u8>(), len)
        }
    }
}

impl<'a> From<Str<'a>> for &'a [u8] {
    fn from(string: Str<'a>) -> Self {
        string.bytes()
    }
}

/// An owned server string, freed on drop.
pub struct OwnedStr(*mut raw::RedisModuleString);

impl OwnedStr {
    /// A copy of `bytes`.
    pub fn new(bytes: &[u8]) -> Self {
        // SAFETY: the server copies `bytes.len()` bytes from a slice of that length. With a null context, the result is
        // not freed automatically.
        Self(unsafe {
            api!(RedisModule_CreateString(
                ptr::null_mut(),
                bytes.as_ptr().cast(),
                bytes.len()
            ))
        })
    }

    /// # Safety
    /// The caller must own `raw`, and no context may free it automatically.
    pub(crate) unsafe fn from_raw(raw: *mut raw::RedisModuleString) -> Self {
        Self(raw)
    }

    pub fn as_str(&self) -> Str<'_> {
        // SAFETY: the string lives as long as `self`, and nothing here changes it.
        unsafe { Str::from_raw(self.0) }
    }
}

/// Static bytes, and the cached server string for them.
type Constant = (&'static [u8], OwnedStr);

/// The strings that [`constant`] has made.
static CONSTANTS: MainThread<RefCell<Vec<Constant>>> = MainThread(RefCell::new(Vec::new()));

/// Returns a cached server string for `bytes`, creating it on first use.
pub(crate) fn constant(bytes: &'static [u8]) -> Str<'static> {
    let mut made = CONSTANTS.0.borrow_mut();
    // Compare addresses, which is faster than comparing bytes.
    let known = made.iter().find(|(known, _)| ptr::eq(*known, bytes));
    let known = known.map(|(_, string)| string.0);
    let raw = known.unwrap_or_else(|| {
        let string = OwnedStr::new(bytes);
        let raw = string.0;
        made.push((bytes, string));
        raw
    });
    // SAFETY: the string is freed only by `free_constants` as the module is unloaded, and is not used after that.
    unsafe { Str::from_raw(raw) }
}

/// Frees the strings that `constant` has cached. Called before the server unloads the module.
pub(crate) fn free_constants() {
    CONSTANTS.0.take();
}

/// A key name, either borrowed or owned.
pub enum Name<'a> {
    Borrowed(Str<'a>, &'a [u8]),
    Owned(OwnedStr),
}

impl<'a> Name<'a> {
    /// Borrows `name`, and caches its byte slice.
    pub fn borrowed(name: Str<'a>) -> Self {
        Self::Borrowed(name, name.bytes())
    }

    pub(crate) fn as_str(&self) -> Str<'_> {
        match self {
            Self::Borrowed(name, _) => *name,
            Self::Owned(name) => name.as_str(),
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Borrowed(_, bytes) => bytes,
            Self::Owned(name) => name.as_str().bytes(),
        }
    }
}

impl Clone for OwnedStr {
    fn clone(&self) -> Self {
        self.as_str().hold()
    }
}

impl Drop for OwnedStr {
    fn drop(&mut self) {
        // SAFETY: we own one reference to the string. No context tracks that reference, and it is released only here.
        unsafe { api!(RedisModule_FreeString(ptr::null_mut(), self.0)) }
    }
}
