//! Detects a reload that would run stale code.
//!
//! A library can stay in memory after `MODULE UNLOAD`: musl never unloads libraries, and glibc may keep one that has
//! started a thread. `MODULE LOAD` of the same path then runs the old code, even if the file was replaced.

use std::ffi::{CStr, OsStr};
use std::fs;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::sync::OnceLock;

/// The device and inode numbers of the library file at its first load. No other file can get the same numbers while the
/// library is mapped, so comparing them at a later load shows whether the file was replaced.
static FILE: OnceLock<Option<(u64, u64)>> = OnceLock::new();

/// Fails if the library file was replaced since this code was first loaded.
pub(crate) fn check_is_current() -> Result<(), String> {
    let file = file_at_path();
    if *FILE.get_or_init(|| file) == file {
        return Ok(());
    }
    Err(
        "the file has been replaced, but the server still has the old code in memory. \
         Restart the server, or load a copy of the new file under another name"
            .to_owned(),
    )
}

fn file_at_path() -> Option<(u64, u64)> {
    let mut info = MaybeUninit::<libc::Dl_info>::zeroed();
    // SAFETY: `dladdr` only looks the address up and writes to `info`, for which all zeros are valid too.
    let info = unsafe {
        libc::dladdr((&raw const FILE).cast(), info.as_mut_ptr());
        info.assume_init()
    };
    // SAFETY: a name that is not null is a C string, which lives for as long as the library is in memory.
    let path = (!info.dli_fname.is_null()).then(|| unsafe { CStr::from_ptr(info.dli_fname) })?;
    let file = fs::metadata(OsStr::from_bytes(path.to_bytes())).ok()?;
    Some((file.dev(), file.ino()))
}
