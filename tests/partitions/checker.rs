//! Gives holds to the checker of `tests/system/faults`, and prints what it finds.
//!
//! Each line of the input is a hold: the number of its lock, its token, and the nanoseconds from which
//! and until which it was certainly held. Each line of the output is a broken rule, and the indices of
//! the holds that show it. `checker.py` compiles this file.

#[path = "../system/faults"]
mod faults {
    // The rest of these two serves the other tests.
    #[allow(dead_code)]
    mod check;
    #[allow(dead_code)]
    mod history;

    use history::{History, Kind, MS, Mode, NEVER, Op, Outcome};

    /// A grant that is known at once, and lasts until a release that is never answered.
    fn requests(owner: u32, line: &str) -> [Op; 2] {
        let numbers: Vec<u64> = line.split(' ').map(|word| word.parse().unwrap()).collect();
        let [key, token, since, until] = numbers.try_into().unwrap();
        let acquire = Op {
            owner,
            key: key.try_into().unwrap(),
            kind: Kind::Acquire {
                mode: Mode::Exclusive,
                is_reentrant: false,
                ttl: NEVER / MS / 2,
                block: None,
            },
            sent: since,
            returned: since,
            outcome: Outcome::Granted(token.try_into().unwrap()),
            is_for_dead: false,
        };
        let release = Op {
            kind: Kind::Release,
            sent: until,
            returned: NEVER,
            outcome: Outcome::Unknown,
            ..acquire
        };
        [acquire, release]
    }

    pub(super) fn report() {
        let holds = (0..).zip(std::io::stdin().lines());
        let history = History {
            ops: holds
                .flat_map(|(owner, line)| requests(owner, &line.unwrap()))
                .collect(),
            ..History::default()
        };
        for violation in check::check(&history) {
            let holds = violation.ops.iter().map(|op| format!(" {}", op.owner));
            println!("{:?}{}", violation.rule, holds.collect::<String>());
        }
    }
}

fn main() {
    faults::report();
}
