//! The section of a module in `INFO`.

use super::api::{OK, api};
use super::context::Context;
use super::module::Module;
use super::panic::guard;
use super::state::with_state;
use redis_module::raw;
use std::ffi::{CStr, CString, c_int};
use std::ptr;

/// Adds the section to the server's `INFO`.
pub(crate) fn register<M: Module>(ctx: Context<'_>) -> Result<(), String> {
    // SAFETY: the context is that of the module being loaded, and the callback has the signature
    // that the server calls it with.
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

/// The server puts its `INFO` together.
unsafe extern "C" fn on_info<M: Module>(
    info: *mut raw::RedisModuleInfoCtx,
    for_crash_report: c_int,
) {
    // A crash can happen on any thread and in the middle of anything: nothing is safe to look at.
    if for_crash_report != 0 {
        return;
    }
    guard(|| {
        with_state::<M, _>(|shared| {
            // SAFETY: the context is the one passed for this purpose. Without a name the section
            // has that of the module.
            if unsafe { api!(RedisModule_InfoAddSection(info, c"".as_ptr())) } != OK {
                // The client asked for other sections only.
                return;
            }
            if let Ok(version) = CString::new(M::VERSION) {
                // SAFETY: as above, and both texts end with a NUL.
                unsafe {
                    api!(RedisModule_InfoAddFieldCString(
                        info,
                        c"version".as_ptr(),
                        version.as_ptr()
                    ))
                };
            }
            for (name, value) in shared.module.info() {
                // SAFETY: as above, and the name ends with a NUL.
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
    // SAFETY: the context and the place for an error may be null, names end with a NUL, and the data is freed last.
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
