//! Tests that forked children do not repeat each other's ids. This file has one test, so that no
//! other thread holds a mutex at a fork.

#![cfg(unix)]

use std::collections::HashSet;
use std::io::{Write, pipe, read_to_string};
use std::panic::catch_unwind;

use redis_lock_client::Lock;
use redis_lock_client::testing::MemoryServer;
use regex_lite::Regex;

unsafe extern "C" {
    fn fork() -> i32;
    fn waitpid(process: i32, status: *mut i32, options: i32) -> i32;
    safe fn _exit(status: i32) -> !;
}

/// Takes a lock in a runtime of its own, and returns the id at the end of the owner.
#[tokio::main(flavor = "current_thread")]
async fn id_of_an_owner() -> String {
    let locks = MemoryServer::new().locks();
    let _guard = Lock::new("k").acquire(&locks).await.unwrap();
    let info = locks.inspect("k").await.unwrap();
    info.holders[0].owner.rsplit(':').next().unwrap().to_owned()
}

fn id_in_a_child() -> String {
    let (reader, mut writer) = pipe().unwrap();
    // SAFETY: the only other thread is the test runner's, which waits without a mutex.
    let child = unsafe { fork() };
    if child == 0 {
        let id = catch_unwind(id_of_an_owner).unwrap_or_default();
        _exit(writer.write_all(id.as_bytes()).is_err().into());
    }
    assert!(child > 0, "the fork failed");
    drop(writer);
    let id = read_to_string(reader).unwrap();
    // SAFETY: the status may be null.
    unsafe { waitpid(child, std::ptr::null_mut(), 0) };
    id
}

#[test]
fn forked_children_get_different_ids_of_the_usual_format() {
    // This seeds the generator that the children inherit.
    let parent = id_of_an_owner();
    let ids = [parent, id_in_a_child(), id_in_a_child(), id_of_an_owner()];

    let format = Regex::new("^[0-9a-f]{32}$").unwrap();
    assert!(ids.iter().all(|id| format.is_match(id)), "{ids:?}");
    assert_eq!(HashSet::from(ids.clone()).len(), ids.len(), "{ids:?}");
}
