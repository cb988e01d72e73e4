//! See `redis_lock_fuzz::journal`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| redis_lock_fuzz::journal(data));
