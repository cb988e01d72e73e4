//! Compares the settings in `docs/contributing/test-deployments.md` with those that the Rust and Python test
//! deployments use. Hidden server settings are not checked, since `CONFIG GET *` omits them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use testkit::{Server, on_servers, root};

const PAGE: &str = "docs/contributing/test-deployments.md";

const RIGS: [&str; 11] = [
    "crates/testkit/src/builder.rs",
    "crates/testkit/src/cluster.rs",
    "crates/testkit/src/sentinel.rs",
    "tests/partitions",
    "tests/system/failover",
    "tests/system/faults",
    "tools/testkit/cluster.py",
    "tools/testkit/deployments.py",
    "tools/testkit/flavours.py",
    "tools/testkit/sentinel.py",
    "tools/testkit/server.py",
];

/// Sentinel's settings, which `CONFIG GET *` does not list.
const OF_SENTINEL: [&str; 8] = [
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
    "master-reboot-down-after-period",
    "INFO-PERIOD",
    "PING-PERIOD",
    "ASK-PERIOD",
    "PUBLISH-PERIOD",
];

fn sources(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries
            .flat_map(|it| sources(&it.unwrap().path()))
            .collect();
    }
    let is_source = path.extension().is_some_and(|it| it == "rs" || it == "py");
    Vec::from_iter((is_source && !path.ends_with("failover/settings.rs")).then(|| path.to_owned()))
}

/// Collects the words in a source file that could be names of settings. A word without `-` or `.`, such as `save`,
/// counts only at the start of a string literal, optionally after `CONFIG SET`.
fn candidates(source: &str) -> BTreeSet<&str> {
    let is_in_name = |char: char| char.is_ascii_alphanumeric() || "-.".contains(char);
    let is_comment = |line: &&str| line.starts_with("//") || line.starts_with('#');
    let mut words = BTreeSet::new();
    for line in source.lines().map(str::trim).filter(|it| !is_comment(it)) {
        let all = line.split(|char| !is_in_name(char));
        let compounds = all.filter(|word| word.contains(['-', '.']));
        let strings = line.split('"').skip(1).step_by(2);
        let first = strings.filter_map(|it| it.trim_start_matches("CONFIG SET ").split(' ').next());
        words.extend(compounds.chain(first).map(|it| it.trim_start_matches('-')));
    }
    words
}

on_servers! {
    [redis_8_8, valkey_9_1]

    fn test_deployments_page_lists_exactly_the_settings_that_tests_use(flavour) {
        let settings = Server::start(flavour).call("CONFIG GET *");
        let names = settings.items().iter().step_by(2).map(testkit::Reply::as_text);
        let known: BTreeSet<&str> = names.chain(OF_SENTINEL).collect();

        let page = fs::read_to_string(root().join(PAGE)).unwrap();
        let cells = page.lines().filter_map(|line| line.strip_prefix('|')?.split('|').next());
        let quoted = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
        let listed: BTreeSet<&str> = quoted.filter_map(|it| known.get(it.split(' ').next()?).copied()).collect();

        let (mut unused, mut missing) = (listed.clone(), Vec::new());
        for path in RIGS.iter().flat_map(|rig| sources(&root().join(rig))) {
            for name in candidates(&fs::read_to_string(&path).unwrap()).intersection(&known) {
                unused.remove(*name);
                if !listed.contains(name) {
                    missing.push(format!("{name} in {}", path.display()));
                }
            }
        }
        assert!(missing.is_empty(), "{PAGE} has to say why these hide no fault: {missing:#?}");
        assert!(unused.is_empty(), "{PAGE} lists what no rig sets: {unused:?}");
    }
}
