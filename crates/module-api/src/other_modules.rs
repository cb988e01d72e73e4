//! Other modules in the same server: whether one is loaded, and its settings.
//!
//! Settings are shared through a function, not through `CONFIG`: operators may disable that command, and a password in
//! its arguments can end up in the slow log.

use super::api::{OK, api};
use super::context::Context;
use super::module::Module;
use super::panic::guard;
use super::state::with_state;
use super::string::{OwnedStr, Str};
use redis_module::raw;
use std::ffi::{CStr, c_char, c_void};
use std::marker::PhantomData;
use std::{mem, ptr};

/// The function through which other modules read and change a setting. It takes the setting's name and a new value, or
/// null to only read. It returns the current value, which the caller must copy at once, or null on error. Modules of
/// different releases call each other, so a changed signature needs a new export name.
type Access =
    unsafe extern "C" fn(*const c_char, *mut raw::RedisModuleString) -> *mut raw::RedisModuleString;

/// Whether the server has loaded a module of this name.
pub fn is_module_loaded(name: &CStr) -> bool {
    // SAFETY: the name ends with a NUL.
    unsafe { api!(RedisModule_IsModuleNameBusy(name.as_ptr())) != 0 }
}

/// The shared API name of the [`Access`] function. Only one module per server can export it.
const EXPORT: &CStr = c"redis-lock.shared-settings.1";

/// The settings of the module that has called [`Context::share_settings`].
pub struct SharedSettings<'c> {
    access: Access,
    life: PhantomData<Context<'c>>,
}

impl<'c> Context<'c> {
    /// Lets other modules read and change this module's settings. Returns false if another module already shares its
    /// own settings.
    pub fn share_settings<M: Module>(self) -> bool {
        let function = access::<M> as Access as *mut c_void;
        // SAFETY: the context is valid, and the name is static. The server removes the export when the module is
        // unloaded.
        unsafe {
            api!(RedisModule_ExportSharedAPI(
                self.as_raw(),
                EXPORT.as_ptr(),
                function
            )) == OK
        }
    }

    /// Returns the settings that another module shares, if there is such a module. After this call, the server refuses
    /// to unload that module before this one.
    pub fn shared_settings(self) -> Option<SharedSettings<'c>> {
        // SAFETY: the context is valid. The result is null, or the function that `share_settings` exported.
        let access = unsafe {
            let function = api!(RedisModule_GetSharedAPI(self.as_raw(), EXPORT.as_ptr()));
            mem::transmute::<*mut c_void, Option<Access>>(function)?
        };
        Some(SharedSettings {
            access,
            life: PhantomData,
        })
    }
}

impl SharedSettings<'_> {
    /// Reads a setting. `name` has no module prefix.
    pub fn get(&self, name: &CStr) -> Option<String> {
        self.call(name, None)
    }

    /// Changes a setting. False if the module refuses the value.
    pub fn set(&self, name: &CStr, value: &str) -> bool {
        self.call(name, Some(&OwnedStr::new(value.as_bytes())))
            .is_some()
    }

    fn call(&self, name: &CStr, value: Option<&OwnedStr>) -> Option<String> {
        let value = value.map_or(ptr::null_mut(), |value| value.as_str().as_raw());
        // SAFETY: the other module is loaded, the arguments outlive the call, and the result is copied at once.
        unsafe {
            let result = (self.access)(name.as_ptr(), value);
            (!result.is_null())
                .then(|| String::from_utf8_lossy(Str::from_raw(result).bytes()).into_owned())
        }
    }
}

/// This module's implementation of [`Access`].
unsafe extern "C" fn access<M: Module>(
    name: *const c_char,
    value: *mut raw::RedisModuleString,
) -> *mut raw::RedisModuleString {
    let result = guard(|| {
        // SAFETY: `SharedSettings::call` passes a name that ends with a NUL, and a live string or null.
        let (name, value) = unsafe {
            (
                CStr::from_ptr(name),
                (!value.is_null()).then(|| Str::from_raw(value)),
            )
        };
        let setting = M::SETTINGS.iter().find(|setting| setting.name == name)?;
        with_state::<M, _>(|shared| {
            if let Some(value) = value {
                setting.set(&mut shared.module, str::from_utf8(value.bytes()).ok()?)?;
            }
            let text = OwnedStr::new(setting.get(&mut shared.module).as_bytes());
            Some(shared.shown_setting.insert(text).as_str().as_raw())
        })?
    });
    result.flatten().unwrap_or(ptr::null_mut())
}
