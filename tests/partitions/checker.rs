//! A command-line front end for the history checker in `tests/system/faults`. `checker.py` compiles it.
//!
//! Each input line describes a hold, an interval in which a client definitely held a lock. It has four numbers: the
//! lock, the token, and the interval's start and end in nanoseconds. Each output line is a broken rule, with the
//! indexes of the holds involved.

#[path = "../system/faults"]
mod faults {
    // This program uses only part of these two modules.
    #[allow(dead_code)]
    mod check;
    #[allow(dead_code)]
    mod history;

    use history::{History, Kind, MS, Mode, NEVER, Op, Outcome};

    /// Converts an input line, an interval in which a lock was held, into two operations for the checker: an acquire
    /// that is granted at the start, and a release that is sent at the end and gets no reply.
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
