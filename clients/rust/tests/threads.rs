//! This test counts the threads of the process, so it must be the only test in its program.

#![cfg(target_os = "linux")]

use std::time::{Duration, Instant};

use redis_lock_client::Lock;
use redis_lock_client::testing::MemoryServer;

fn threads() -> usize {
    std::fs::read_dir("/proc/self/task").unwrap().count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_locks_share_one_thread_that_ends_with_the_last() {
    let before = threads();
    let mut guards = Vec::new();
    for _ in 0..100 {
        let locks = MemoryServer::new().locks();
        guards.push(Lock::new("k").acquire(&locks).await.unwrap());
    }
    assert_eq!(threads(), before + 1);
    for guard in guards {
        guard.release().await.unwrap();
    }
    let deadline = Instant::now() + Duration::from_secs(20);
    while threads() > before {
        assert!(Instant::now() < deadline, "the thread is left");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
