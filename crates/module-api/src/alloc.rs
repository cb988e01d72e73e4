//! A global allocator that uses the server's allocator, and supports types of any alignment.

use redis_module::alloc::RedisAlloc;
use std::alloc::{GlobalAlloc, Layout};
use std::ptr;

/// The largest alignment that `RedisAlloc` is trusted to provide: two words, as is usual for `malloc`.
const SERVER_ALIGN: usize = 2 * size_of::<usize>();

/// A global allocator backed by the server's. Some types need more alignment than the server provides. For those it
/// over-allocates, and stores the original pointer just before the aligned block.
pub struct ServerAlloc;

/// The layout to request from the server for an over-aligned allocation.
fn padded(layout: Layout) -> Option<Layout> {
    let size = layout.size().checked_add(layout.align())?;
    Layout::from_size_align(size, SERVER_ALIGN).ok()
}

// SAFETY: every returned block has the requested size and alignment, and is freed with the pointer and layout that the
// server allocated.
unsafe impl GlobalAlloc for ServerAlloc {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= SERVER_ALIGN {
            // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
            return unsafe { RedisAlloc.alloc(layout) };
        }
        let Some(padded) = padded(layout) else {
            return ptr::null_mut();
        };
        // SAFETY: the size is not zero. `given` is between `SERVER_ALIGN` and `align` bytes past `all`, so the original
        // pointer fits before it, and the requested size fits after it.
        unsafe {
            let all = RedisAlloc.alloc(padded);
            if all.is_null() {
                return all;
            }
            let address = all.addr();
            let given = all.add(layout.align() - (address & (layout.align() - 1)));
            given
                .sub(size_of::<*mut u8>())
                .cast::<*mut u8>()
                .write_unaligned(all);
            given
        }
    }

    unsafe fn dealloc(&self, given: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`. For an over-aligned block, `alloc` stored
        // the original pointer just before `given`.
        unsafe {
            if layout.align() <= SERVER_ALIGN {
                RedisAlloc.dealloc(given, layout);
            } else if let Some(padded) = padded(layout) {
                RedisAlloc.dealloc(
                    given
                        .sub(size_of::<*mut u8>())
                        .cast::<*mut u8>()
                        .read_unaligned(),
                    padded,
                );
            }
        }
    }
}
