//! `redlock` for Node, which is another process.

use super::TTL;
use super::many_clients::TIME;
use std::fs;
use std::path::Path;
use std::process::Command;

/// A version of `redlock` for Node.
pub(crate) struct Redlock {
    pub(crate) title: &'static str,
    package: &'static str,
    dir: &'static Path,
}

impl Redlock {
    /// Installs them outside of the sources, by the lock file. None without npm.
    pub(crate) fn install() -> Vec<Self> {
        let dir = Path::new(concat!(env!("CARGO_TARGET_TMPDIR"), "/rivals"));
        let sources = Path::new(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/benches/quorum/rivals"
        ));
        fs::create_dir_all(dir).expect("a folder");
        for file in ["package.json", "package-lock.json", "redlock.mjs"] {
            fs::copy(sources.join(file), dir.join(file)).expect("a copy");
        }
        let install = ["ci", "--no-audit", "--no-fund", "--ignore-scripts"];
        match Command::new("npm").args(install).current_dir(dir).output() {
            Ok(output) if output.status.success() => [
                ("redlock 5.0.0-beta.2 (Node)", "redlock"),
                ("redlock 4.2.0 (Node)", "redlock4"),
            ]
            .map(|(title, package)| Self {
                title,
                package,
                dir,
            })
            .into(),
            Ok(output) => panic!("npm ci: {}", String::from_utf8_lossy(&output.stderr)),
            Err(error) => {
                println!("  redlock for Node is left out: npm does not run: {error}");
                Vec::new()
            }
        }
    }

    /// The acquires per second of so many clients.
    pub(crate) fn rate(&self, ports: &[u16], connections: &str, clients: usize) -> f64 {
        let output = Command::new("node")
            .args(["redlock.mjs", self.package, connections])
            .args([
                clients.to_string(),
                TIME.as_millis().to_string(),
                TTL.to_string(),
            ])
            .args(ports.iter().map(u16::to_string))
            .current_dir(self.dir)
            .output()
            .expect("node");
        let (out, err) = (
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr),
        );
        assert!(output.status.success(), "{err}");
        out.trim().parse().expect("a number")
    }
}
