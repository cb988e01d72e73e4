//! Reads a damaged journal, writes it back, and checks that the second start finds the same holds and no damage.

use journal::{Disk, Outlook, Store, Table};
use lock::time::UnixMillis;
use std::cell::RefCell;
use std::io;

const LKJ1: &[u8] = include_bytes!("../../crates/journal/fixtures/lkj1.journal");
const LKJ2: &[u8] = include_bytes!("../../crates/journal/fixtures/lkj2.journal");
const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

struct Memory(RefCell<Vec<u8>>);

impl Disk for Memory {
    fn size(&self) -> Option<usize> {
        Some(self.0.borrow().len())
    }

    fn read(&self, bytes: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(&mut self.0.borrow().as_slice(), bytes)
    }

    fn create(&self) -> io::Result<()> {
        unreachable!("the file exists")
    }

    fn write(&self, at: usize, bytes: &[u8]) -> io::Result<()> {
        let mut file = self.0.borrow_mut();
        let end = at + bytes.len();
        if file.len() < end {
            file.resize(end, 0);
        }
        file[at..end].copy_from_slice(bytes);
        Ok(())
    }

    fn truncate(&self, len: usize) -> io::Result<()> {
        self.0.borrow_mut().truncate(len);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Random bytes never have a right checksum. So the input is also read as edits of a whole file: each sets a byte,
/// copies a piece, or changes the length.
fn edited(whole: &[u8], data: &[u8]) -> Vec<u8> {
    let mut file = whole.to_vec();
    for edit in data.as_chunks::<4>().0 {
        let at = usize::from(u16::from_le_bytes([edit[1], edit[2]])) % (2 * whole.len());
        let from = usize::from(edit[3]) * 64 % whole.len();
        let bytes = match edit[0] % 3 {
            0 => &edit[3..],
            1 => &whole[from..whole.len().min(from + 64 * usize::from(edit[0]))],
            _ => {
                file.resize(at, 0);
                continue;
            }
        };
        file.resize(file.len().max(at + bytes.len()), 0);
        file[at..at + bytes.len()].copy_from_slice(bytes);
    }
    file
}

fn start(file: Vec<u8>) -> (Store<Memory>, Vec<String>, bool) {
    let (table, restart) = Table::read(&file, 1, NOW);
    let store = Store::new(Memory(file.into()), table, Outlook::default());
    let (mut holds, mut at, mut buffer) = (Vec::new(), 0, Vec::new());
    let mut tombstones = 0;
    while let Some((hold, next)) = store.next_hold(at, &mut buffer) {
        holds.push(format!("{hold:?}"));
        tombstones += usize::from(hold.is_released());
        at = next;
    }
    assert_eq!(holds.len() - tombstones, store.status().holds);
    assert!(restart.pause_ms <= 60_000);
    (store, holds, restart.is_damaged)
}

pub(crate) fn read(data: &[u8]) {
    for file in [data.to_vec(), edited(LKJ1, data), edited(LKJ2, data)] {
        let (store, holds, _) = start(file);
        if store.close(NOW) {
            let (_, again, is_damaged) = start(store.disk().0.take());
            assert_eq!((again, is_damaged), (holds, false));
        }
    }
}
