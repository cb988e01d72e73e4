//! Resource usage per ACL user, for enforcing limits.

use foldhash::HashMap;
use std::cell::Cell;
use std::rc::Rc;

/// An ACL user and the resources that its clients use.
#[derive(Debug)]
pub struct User {
    name: Box<[u8]>,
    /// The number of queue entries that this user's requests occupy. A multi-key request has one for each lock.
    pub(super) queue_entries: Cell<usize>,
    /// The number of `WATCHDOG` leases, summed over this user's connections.
    pub(super) watches: Cell<usize>,
    /// How many renewals the watchdog makes per 1,000 seconds for all of this user's leases together, weighted by
    /// their permits.
    pub(super) weighted_renewals_per_1000_s: Cell<u64>,
}

impl User {
    /// The name in the ACL.
    pub fn name(&self) -> &[u8] {
        &self.name
    }
}

/// The ACL users that have waiters or `WATCHDOG` leases, by name. Unused entries stay until another user is added.
#[derive(Debug, Default)]
pub struct Users {
    by_name: HashMap<Box<[u8]>, Rc<User>>,
}

impl Users {
    /// Returns the user with this name, creating the entry if needed.
    pub fn get_or_insert(&mut self, name: &[u8]) -> Rc<User> {
        if let Some(user) = self.by_name.get(name) {
            return Rc::clone(user);
        }
        // This is the only place where the table grows, so drop unused entries here.
        self.by_name.retain(|_, user| Rc::strong_count(user) > 1);
        let user = Rc::new(User {
            name: name.into(),
            queue_entries: Cell::new(0),
            watches: Cell::new(0),
            weighted_renewals_per_1000_s: Cell::new(0),
        });
        self.by_name.insert(name.into(), Rc::clone(&user));
        user
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_forgotten_unless_still_referenced() {
        let mut users = Users::default();
        let stays = users.get_or_insert(b"stays");
        stays.queue_entries.set(2);
        for number in 0..100_u8 {
            users.get_or_insert(&[number]);
        }
        assert_eq!(users.by_name.len(), 2);
        assert_eq!(users.get_or_insert(b"stays").queue_entries.get(), 2);
    }
}
