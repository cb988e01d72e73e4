//! Runs one fault scenario: drives the clients, injects the faults and checks the history.

use std::env;
use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::panic;
use std::thread;
use std::time::Instant;

use super::check::{Rule, Violation, check};
use super::driver::{Driver, Manners};
use super::history::{History, MS, Outcome};
use super::stage::Stage;
use testkit::random::Random;
use testkit::waiters::nobody_waits;
use testkit::{Flavour, Server};

/// The minimum number of requests in a run, unless `REDIS_LOCK_OPERATIONS` overrides it.
const OPERATIONS: usize = 2_000;

/// The number of requests after which a long run ends a round. The history is checked and cleared after each round.
const ROUND: usize = 100_000;

/// The minimum number of faults injected per round.
const FAULTS: usize = 2;

/// The header line of the file named by `REDIS_LOCK_RESULTS`.
pub(super) const COLUMNS: &str =
    "fault\tserver\toperations\tgrants\tfaults\tviolations\tended\tseconds\tseed\n";

/// A failure message lists at most this many rule violations, and this many unexpected replies.
const SHOWN: usize = 5;

/// The number of requests between two faults. Long runs use a larger gap, so that faults do not take up all the time.
pub(super) fn pace(flavour: Flavour) -> usize {
    (flavour.operations(OPERATIONS) / 200).max(300)
}

/// The results of a run.
#[derive(Default)]
struct Findings {
    operations: usize,
    grants: usize,
    faults: usize,
    /// An estimate of how many holds were cut short by clock jumps or server-wide faults, such as a crash without
    /// persistence. It counts the violations that the checker reports when it is not told of those faults.
    ended: usize,
    violations: Vec<Violation>,
    odd: Vec<String>,
}

/// Runs a scenario on a single new server.
pub(super) fn on_one(
    class: &str,
    flavour: Flavour,
    manners: Manners,
    mut fault: impl FnMut(&Server, &Stage) + Send,
) {
    let server = Server::start(flavour);
    let stage = Stage::new(&server);
    run(class, flavour, &stage, manners, |stage| {
        fault(&server, stage);
    });
    nobody_waits(&server);
}

/// Runs the clients, calls `fault` repeatedly, and checks the history. `fault` must leave the servers usable.
pub(super) fn run(
    class: &str,
    flavour: Flavour,
    stage: &Stage,
    manners: Manners,
    mut fault: impl FnMut(&Stage) + Send,
) {
    let (random, seed) = Random::with_seed();
    let start = Instant::now();
    let mut driver = Driver::new(stage, manners, random).expect("a driver");
    let mut findings = Findings::default();
    let wanted = flavour.operations(OPERATIONS);
    while findings.operations < wanted {
        let target = (wanted - findings.operations).min(ROUND);
        findings.faults += drive(&mut driver, stage, target, &mut fault);
        let (mut history, odd) = driver.drain();
        let (breaks, leaps) = stage.take_faults();
        history.breaks.extend(breaks);
        history.leaps = leaps;
        findings.add(history, odd, stage.waived);
        if !findings.violations.is_empty() || !findings.odd.is_empty() {
            break;
        }
    }
    findings.record(class, flavour, start, seed);
    findings.assert_none();
}

/// Runs the clients and injects faults, until at least `target` requests are recorded and `FAULTS` faults were
/// injected. Returns the number of faults.
fn drive(
    driver: &mut Driver<'_>,
    stage: &Stage,
    target: usize,
    fault: &mut (impl FnMut(&Stage) + Send),
) -> usize {
    stage.set_over(false);
    thread::scope(|scope| {
        let faults = scope.spawn(|| {
            let mut faults = 0;
            while faults < FAULTS || !stage.is_over() {
                stage.let_clients_work();
                fault(stage);
                faults += 1;
            }
            faults
        });
        while !faults.is_finished() {
            driver.turn();
            stage.set_over(driver.done() >= target);
        }
        let made = faults.join();
        made.unwrap_or_else(|panic| panic::resume_unwind(panic))
    })
}

impl Findings {
    fn add(&mut self, mut history: History, odd: Vec<String>, waived: &[Rule]) {
        self.operations += history.ops.len();
        let granted = |outcome| matches!(outcome, Outcome::Granted(_));
        self.grants += history.ops.iter().filter(|op| granted(op.outcome)).count();
        let violations = check(&history).into_iter();
        self.violations
            .extend(violations.filter(|it| !waived.contains(&it.rule)));
        self.odd.extend(odd);
        if self.violations.is_empty() {
            // For the statistics, estimate how many holds the faults cut short. Check the history again without its
            // server-wide faults and clock jumps, so that the checker reports holds that ended early as violations.
            history.breaks.retain(|of| of.key.is_some());
            history.leaps.clear();
            self.ended += check(&history).len();
        }
    }

    /// Appends a row to the file named by `REDIS_LOCK_RESULTS`, if set.
    fn record(&self, class: &str, flavour: Flavour, start: Instant, seed: u64) {
        let Ok(path) = env::var("REDIS_LOCK_RESULTS") else {
            return;
        };
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(path)
            .expect("the file that REDIS_LOCK_RESULTS names");
        let is_new = file.metadata().is_ok_and(|file| file.len() == 0);
        let header = if is_new { COLUMNS } else { "" };
        let row = format!(
            "{header}{class}\t{}\t{}\t{}\t{}\t{}\t{}\t{:.1}\t{seed}\n",
            flavour.name(),
            self.operations,
            self.grants,
            self.faults,
            self.violations.len() + self.odd.len(),
            self.ended,
            start.elapsed().as_secs_f64(),
        );
        file.write_all(row.as_bytes()).expect("a row of results");
    }

    fn assert_none(&self) {
        let count = self.violations.len() + self.odd.len();
        assert!(count == 0, "{}", describe(&self.violations, &self.odd));
        let (grants, operations) = (self.grants, self.operations);
        assert!(grants > operations / 20, "{grants} grants");
    }
}

/// The first violations and unexpected replies, for the message of a failure.
pub(super) fn describe(violations: &[Violation], odd: &[String]) -> String {
    let mut text = format!("{} violations\n", violations.len() + odd.len());
    for Violation { rule, ops } in violations.iter().take(SHOWN) {
        let _ = writeln!(text, "{rule:?}: {}", meaning(*rule));
        for op in ops {
            let (sent, returned) = (op.sent / MS, op.returned / MS);
            let _ = writeln!(text, "  {sent} ms to {returned} ms: {op:?}");
        }
    }
    for odd in odd.iter().take(SHOWN) {
        let _ = writeln!(text, "{odd}");
    }
    text
}

fn meaning(rule: Rule) -> &'static str {
    match rule {
        Rule::Overlap => "two hold the lock at the same time",
        Rule::OverLimit => "more hold the lock than may",
        Rule::Token => "the token is not the right one",
        Rule::Order => "the later request was granted first",
        Rule::Lost => "a hold was lost",
        Rule::Balance => "a hold was ended that there was not",
        Rule::Open => "a request never ended",
        Rule::Lease => "a lease is too long",
        Rule::Counter => "a guarded counter does not add up",
    }
}
