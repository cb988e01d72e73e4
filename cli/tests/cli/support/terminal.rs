//! Runs commands in a real terminal, using tmux.

use tempfile::TempDir;
use testkit::{cli, deadline, wait_at_most};

/// A private tmux server with one session.
pub(crate) struct Terminal {
    dir: TempDir,
}

impl Terminal {
    /// Starts a command. When it exits, the terminal stays open and prints `ended with STATUS`.
    pub(crate) fn start(arguments: &[&str]) -> Self {
        Self::with_width(150, arguments)
    }

    pub(crate) fn with_width(width: u16, arguments: &[&str]) -> Self {
        let width = width.to_string();
        let terminal = Self {
            dir: tempfile::tempdir().unwrap(),
        };
        let shell = "trap : INT; \"$@\"; echo \"ended with $?\"; read -r line";
        let mut command = vec!["-u", "-f", "/dev/null", "new-session", "-d"];
        command.extend(["-x", &width, "-y", "30", "sh", "-c", shell, "sh"]);
        command.extend(arguments);
        terminal.tmux(&command);
        terminal
    }

    fn tmux(&self, arguments: &[&str]) -> String {
        let output = cli::command("tmux")
            .arg("-S")
            .arg(self.dir.path().join("socket"))
            .args(arguments)
            .env_remove("TMUX")
            .env("LC_ALL", "C.UTF-8")
            .output()
            .expect("tmux, which `make servers` installs");
        let problem = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "tmux {arguments:?}: {problem}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub(crate) fn press(&self, key: &str) {
        self.tmux(&["send-keys", key]);
    }

    pub(crate) fn screen(&self) -> String {
        self.tmux(&["capture-pane", "-p"])
    }

    /// Waits until the screen's content satisfies `is_right`.
    pub(crate) fn wait_until(&self, what: &str, mut is_right: impl FnMut(&str) -> bool) {
        let mut last = String::new();
        let done = wait_at_most(deadline(), || {
            last = self.screen();
            is_right(&last).then_some(())
        });
        assert!(done.is_some(), "the screen does not show {what}:\n{last}");
    }

    /// Waits until one line contains all `parts`, in order.
    pub(crate) fn wait_for_line(&self, parts: &[&str]) {
        self.wait_until(&format!("{parts:?}"), |screen| has_line(screen, parts));
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Ignore errors: the tmux server may have exited already.
        let _ = cli::command("tmux")
            .arg("-S")
            .arg(self.dir.path().join("socket"))
            .arg("kill-server")
            .output();
    }
}

/// Whether one line of `text` contains all `parts`, in order.
pub(crate) fn has_line(text: &str, parts: &[&str]) -> bool {
    text.lines().any(|line| {
        let rest = parts
            .iter()
            .try_fold(line, |rest, part| Some(rest.split_once(part)?.1));
        rest.is_some()
    })
}
