//! Command arguments and module load arguments.

use super::string::Str;
use redis_module::raw;
use std::ffi::c_int;
use std::marker::PhantomData;
use std::ptr::NonNull;

pub type Arg<'a> = Str<'a>;

/// An iterator over the server's `argv`.
#[derive(Clone)]
pub struct Args<'a> {
    next: NonNull<*mut raw::RedisModuleString>,
    left: usize,
    life: PhantomData<&'a [*mut raw::RedisModuleString]>,
}

impl Args<'_> {
    /// Wraps a command's arguments, skipping the command name.
    ///
    /// # Safety
    /// `argv` and `argc` must come from the server's call of a command, and the result must not outlive that call.
    pub(crate) unsafe fn of_command(argv: *mut *mut raw::RedisModuleString, argc: c_int) -> Self {
        // SAFETY: the caller guarantees that `argv` and `argc` are valid.
        let mut args = unsafe { Self::of_load(argv, argc) };
        args.next();
        args
    }

    /// Wraps the module's load arguments.
    ///
    /// # Safety
    /// `argv` and `argc` must come from the server's call, and the result must not outlive that call.
    pub(crate) unsafe fn of_load(argv: *mut *mut raw::RedisModuleString, argc: c_int) -> Self {
        Self {
            next: NonNull::new(argv).unwrap_or(NonNull::dangling()),
            left: if argv.is_null() {
                0
            } else {
                usize::try_from(argc).unwrap_or(0)
            },
            life: PhantomData,
        }
    }
}

impl Args<'_> {
    /// The remaining arguments as a pointer and a count, for passing to the server.
    pub(crate) fn as_raw(&self) -> (*mut *mut raw::RedisModuleString, usize) {
        (self.next.as_ptr(), self.left)
    }
}

impl<'a> Iterator for Args<'a> {
    type Item = Arg<'a>;

    fn next(&mut self) -> Option<Arg<'a>> {
        self.left = self.left.checked_sub(1)?;
        // SAFETY: at least one argument remains, so `next` can be read and advanced by one. Arguments stay valid and
        // unchanged while their command runs.
        unsafe {
            let arg = Str::from_raw(self.next.read());
            self.next = self.next.add(1);
            Some(arg)
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Args<'_> {}
