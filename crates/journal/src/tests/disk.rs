//! A file in memory that can be slow, fail, and lose its power.

use crate::Disk;
use crate::image::PAGE;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, OnceLock};

#[derive(Default)]
pub(super) struct FakeDisk {
    /// What a killed process leaves.
    cached: Mutex<Option<Vec<u8>>>,
    synced: Mutex<Option<Vec<u8>>>,
    pub(super) is_full: AtomicBool,
    pub(super) writes: AtomicUsize,
    /// Runs before each change of the file.
    pub(super) on_change: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl FakeDisk {
    pub(super) fn with(bytes: Option<Vec<u8>>) -> Self {
        Self {
            cached: Mutex::new(bytes.clone()),
            synced: Mutex::new(bytes),
            ..Self::default()
        }
    }

    pub(super) fn cached(&self) -> MutexGuard<'_, Option<Vec<u8>>> {
        self.cached.lock().unwrap()
    }

    /// The file after a power cut: each page is either as it was synced, or as it is now.
    pub(super) fn after_power_cut(&self, rng: &mut fastrand::Rng) -> Option<Vec<u8>> {
        let mut file = self.synced.lock().unwrap().clone()?;
        let cached = self.cached().clone()?;
        for (old, new) in file.chunks_mut(PAGE).zip(cached.chunks(PAGE)) {
            if rng.bool() {
                old.copy_from_slice(new);
            }
        }
        Some(file)
    }

    fn begin(&self) -> io::Result<()> {
        if let Some(hook) = self.on_change.get() {
            hook();
        }
        if self.is_full.load(SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

impl Disk for FakeDisk {
    fn size(&self) -> Option<usize> {
        self.cached().as_ref().map(Vec::len)
    }

    fn read(&self, bytes: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(&mut self.cached().as_deref().unwrap_or_default(), bytes)
    }

    fn create(&self) -> io::Result<()> {
        self.begin()?;
        assert_eq!(self.cached().replace(Vec::new()), None);
        Ok(())
    }

    fn write(&self, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.begin()?;
        self.writes.fetch_add(1, SeqCst);
        if let Some(file) = &mut *self.cached() {
            file.resize(file.len().max(at + bytes.len()), 0);
            file[at..at + bytes.len()].copy_from_slice(bytes);
        }
        Ok(())
    }

    fn truncate(&self, len: usize) -> io::Result<()> {
        self.begin()?;
        self.cached().as_mut().unwrap().truncate(len);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.begin()?;
        self.synced.lock().unwrap().clone_from(&self.cached());
        Ok(())
    }
}
