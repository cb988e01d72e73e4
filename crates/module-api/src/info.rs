//! Adds the module's section to `INFO`, and reads numbers from other sections.

use super::api::{OK, api};
use super::context::Context;
use super::module::Module;
use super::panic::guard;
use super::state::with_state;
use super::thread::Thread;
use redis_module::raw;
use std::ffi::{CStr, CString, c_int};
use std::ptr;

/// Registers the callback that adds the module's section to `INFO`.
pub(crate) fn register<M: Module>(ctx: Context<'_>) -> Result<(), String> {
    // SAFETY: this is the loading module's context, and the callback has the expected signature.
    if unsafe {
        api!(RedisModule_RegisterInfoFunc(
            ctx.as_raw(),
            Some(on_info::<M>)
        ))
    } == OK
    {
        Ok(())
    } else {
        Err("the server refused to add an INFO section".to_owned())
    }
}

/// The callback that adds the module's section to `INFO`.
unsafe extern "C" fn on_info<M: Module>(
    info: *mut raw::RedisModuleInfoCtx,
    for_crash_report: c_int,
) {
    // A crash report can run on any thread at any point, so the module's state is not safe to read.
    if for_crash_report != 0 {
        return Thread::park_all();
    }
    guard(|| {
        with_state::<M, _>(|shared| {
            // SAFETY: `info` is this callback's context. An empty name selects the module's name for the section.
            if unsafe { api!(RedisModule_InfoAddSection(info, c"".as_ptr())) } != OK {
                // The client asked for other sections only.
                return;
            }
            if let Ok(version) = CString::new(M::VERSION) {
                // SAFETY: `info` is valid, and both strings are NUL-terminated.
                unsafe {
                    api!(RedisModule_InfoAddFieldCString(
                        info,
                        c"version".as_ptr(),
                        version.as_ptr()
                    ))
                };
            }
            for (name, value) in shared.module.info() {
                // SAFETY: `info` is valid, and `name` is NUL-terminated.
                unsafe {
                    api!(RedisModule_InfoAddFieldULongLong(
                        info,
                        name.as_ptr(),
                        value
                    ))
                };
            }
        });
    });
}

/// Reads numbers from a section of `INFO`; 0 for a field that is missing. It needs no context, so [`Module::info`] can
/// call it for the section of another module.
pub fn info_numbers<const N: usize>(section: &CStr, fields: [&CStr; N]) -> [u64; N] {
    // SAFETY: the context and the error output may be null, the names are NUL-terminated, and `data` is freed after its
    // last use.
    unsafe {
        let data = api!(RedisModule_GetServerInfo(ptr::null_mut(), section.as_ptr()));
        let numbers = fields.map(|field| {
            api!(RedisModule_ServerInfoGetFieldUnsigned(
                data,
                field.as_ptr(),
                ptr::null_mut()
            ))
        });
        api!(RedisModule_FreeServerInfo(ptr::null_mut(), data));
        numbers
    }
}

/// Like [`info_numbers`], but reads text, which is empty for a field that is missing.
pub fn info_texts<const N: usize>(section: &CStr, fields: [&CStr; N]) -> [String; N] {
    // SAFETY: the context may be null, and the names are NUL-terminated. Each text belongs to `data`, and is copied before
    // that is freed.
    unsafe {
        let data = api!(RedisModule_GetServerInfo(ptr::null_mut(), section.as_ptr()));
        let texts = fields.map(|field| {
            let text = api!(RedisModule_ServerInfoGetFieldC(data, field.as_ptr()));
            if text.is_null() {
                return String::new();
            }
            CStr::from_ptr(text).to_string_lossy().into_owned()
        });
        api!(RedisModule_FreeServerInfo(ptr::null_mut(), data));
        texts
    }
}
