//! The data files of every release load completely: each hold keeps its owner, token, count, request id, permits and
//! lease.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use testkit::{Server, on_every_server, root, unix_millis};

const YEAR_MS: i64 = 365 * 24 * 60 * 60 * 1_000;

/// The folders in `released/`, one for each release.
fn releases() -> Vec<PathBuf> {
    let folder = root().join("tests/server/compatibility/released");
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let releases: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty());
    releases
}

/// Checks that `server` has loaded every hold in the `holds.json` of the folder `release`, then renews and releases
/// each one.
fn check_holds(server: &Server, release: &Path) {
    let holds = fs::read(release.join("holds.json")).unwrap();
    let holds: Vec<(String, String, i64)> = serde_json::from_slice(&holds).unwrap();
    let keys: BTreeSet<&String> = holds.iter().map(|(key, ..)| key).collect();
    assert_eq!(server.snapshot().len(), keys.len(), "{}", release.display());

    for (key, owner, token) in &holds {
        let hold = format!("{}: {key} of {owner}", release.display());
        let info = server.call(("LOCK.INFO", key));
        assert_eq!(info.field("layout"), "module", "{hold}");
        let mut grants = info.field("grants").items().iter();
        let grant = grants
            .find(|grant| grant.field("owner") == owner.as_str())
            .expect(&hold);
        assert_eq!(grant.field("token").as_int(), *token, "{hold}");
        let lease = unix_millis() + grant.field("ttl").as_int() - token / 1_000;
        assert!((lease - 100 * YEAR_MS).abs() < 60_000, "{hold}: {lease}");

        assert!(
            server.call(("LOCK.ACQUIRE", key, "other", 1_000)).is_nil(),
            "{hold}"
        );
        // A journal has none of the holder's writes, so the server refuses further guarded ones.
        let guarded = server.call(("LOCK.GUARD", key, token, "EXISTS", key));
        assert_eq!(guarded == 1, !release.ends_with("journal"), "{hold}");
        let options = match (key.as_str(), owner.as_str()) {
            ("with-id", _) => "REQID r:1",
            ("read", "bob") => "SHARED REQID x",
            ("several", "carol") => {
                assert_eq!(grant.field("permits").as_int(), 3, "{hold}");
                assert_eq!(info.field("permits").as_int(), 4, "{hold}");
                let request = format!("LOCK.ACQUIRE {key} other 1000 LIMIT 5 PERMITS 2");
                assert!(server.call(request).is_nil(), "{hold}");
                continue;
            }
            _ => continue,
        };
        assert_eq!(
            server.call(format!("LOCK.ACQUIRE {key} {owner} 1000 {options}")),
            *token,
            "{hold}"
        );
    }
    for (key, owner, token) in &holds {
        assert_eq!(
            server.call(("LOCK.RENEW", key, owner, 600_000, "TOKEN", token)),
            1,
            "{key}"
        );
        assert_eq!(
            server.call(("LOCK.RELEASE", key, owner, "TOKEN", token)),
            1,
            "{key}"
        );
    }
    assert_eq!(server.dbsize(), 0, "{}", release.display());
}

on_every_server! {
    fn rdb_written_by_each_earlier_version_loads_with_all_its_locks(flavour) {
        for release in releases() {
            let stopped = Server::start(flavour).kill();
            fs::copy(release.join("dump.rdb"), stopped.dir().join("dump.rdb")).unwrap();
            check_holds(&stopped.start(), &release);
        }
    }

    fn journal_written_by_each_earlier_version_loads_with_all_its_locks(flavour) needs(own_config) {
        let mut folders: Vec<PathBuf> = releases().iter().map(|release| release.join("journal")).collect();
        folders.retain(|folder| folder.is_dir());
        assert!(!folders.is_empty());
        for folder in folders {
            let server = Server::build(flavour).without_follower().start();
            let journal = server.dir().join(format!("redis-lock-{}.journal", server.port()));
            let stopped = server.kill();
            fs::copy(folder.join("redis-lock-PORT.journal"), journal).unwrap();
            check_holds(&stopped.start(), &folder);
        }
    }

    fn aof_written_by_each_earlier_version_loads_with_all_its_locks(flavour) {
        for release in releases() {
            let stopped = Server::build(flavour).aof().start().kill();
            let folder = stopped.dir().join("appendonlydir");
            for file in fs::read_dir(release.join("appendonlydir")).unwrap() {
                let file = file.unwrap();
                fs::copy(file.path(), folder.join(file.file_name())).unwrap();
            }
            check_holds(&stopped.start(), &release);
        }
    }
}
