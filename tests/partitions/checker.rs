//! A command-line front end for the history checker in `tests/system/faults`. `checker.py` compiles it.
//!
//! Each input line is a hold: the lock's number, the token, and the start and end in nanoseconds of the time when it
//! was definitely held. Each output line is a broken rule, with the indexes of the holds involved.

#[path = "../system/faults"]
mod faults {
    // This program uses only part of these two modules.
    #[allow(dead_code)]
    mod check;
    #[allow(dead_code)]
    mod history;

    use history::{History, Kind, MS, Mode, NEVER, Op, Outcome};

    /// Converts a hold into an instant grant at its start and an unanswered release at its end.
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
