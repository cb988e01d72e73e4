//! This file compiles only if `acquire` leaves an application 18 levels of `async fn` under the
//! default `recursion_limit`. One more level inside the package would break applications that use
//! all of them. The number depends on the compiler: 18 is that of Rust 1.100.

use redis_lock_client::{Lock, Locks};

macro_rules! nest {
    ($last:ident) => {
        async fn $last(locks: &Locks) -> bool {
            Lock::new("k").acquire(locks).await.is_ok()
        }
    };
    ($outer:ident $inner:ident $($rest:ident)*) => {
        async fn $outer(locks: &Locks) -> bool {
            $inner(locks).await
        }
        nest!($inner $($rest)*);
    };
}

nest!(f1 f2 f3 f4 f5 f6 f7 f8 f9 f10 f11 f12 f13 f14 f15 f16 f17 f18);

#[test]
fn acquire_compiles_in_deeply_nested_functions() {
    const fn size_of_future<'a, F>(_: &impl Fn(&'a Locks) -> F) -> usize {
        size_of::<F>()
    }
    // A constant makes the compiler lay out the whole future before it has cached any part of it.
    const _: usize = size_of_future(&f1);
}
