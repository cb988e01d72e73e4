//! The plan of `setup` or `remove`: the file edits to make, and the warnings and problems that the checks have found.

use super::edit::{self, Edit};
use super::instance::Running;
use super::options::Request;
use crate::config::Config;
use crate::failure::{Failure, Result, status};
use crate::output::print;
use crate::text::{printable, shown};

pub(super) const NEEDS_ROOT: &str =
    "run this command as root on the server's host, or as its user in its container.";

#[derive(Default)]
pub(super) struct Plan {
    /// The description of the edits, line by line.
    lines: Vec<String>,
    pub(super) edits: Vec<Edit>,
    /// Whether the edits write the server's current replication role to its configuration file.
    pub(super) saves_role: bool,
    /// The settings that an edit or an earlier finding already deals with. `drift::check` does not warn about them
    /// again.
    covered: Vec<String>,
    warnings: Vec<String>,
    /// Problems that would make the recommended restart unsafe. They block the plan unless `--force` is given.
    refusals: Vec<String>,
    /// Steps that the operator must take before the edits. They are not errors, so they make the command fail only with
    /// `--yes`.
    earlier_steps: Vec<String>,
    /// The operator's next step once the edits are made, such as a restart.
    pub(super) next_step: Option<String>,
    /// A warning that advises against the whole plan. It is printed last, even after the hint to add `--yes`.
    pub(super) objection: Option<String>,
}

impl Plan {
    pub(super) fn about(config: &Config, running: Option<&Running>) -> Self {
        let mut plan = Self::default();
        let file = shown(&config.path);
        plan.describe(match running {
            Some(running) => format!("{} runs with {file}.", running.node()),
            None => format!("The server of {file} is not running."),
        });
        for fault in &config.faults {
            plan.refuse(format!(
                "The configuration cannot be read as a whole: {fault}."
            ));
        }
        for included in config.with_hidden_files().files {
            if config.files.iter().all(|read| read.path != included.path) {
                plan.warn(format!(
                    "This plan leaves out {}, which the server reads through a wildcard for hidden files, so the \
                     server may not start. Replace that wildcard by an include line for each file, and run this \
                     command again.",
                    shown(&included.path)
                ));
            }
        }
        plan
    }

    pub(super) fn describe(&mut self, line: impl Into<String>) {
        self.lines.push(line.into());
    }

    /// Describes an edit by a heading and indented lines.
    pub(super) fn section(&mut self, heading: String, lines: impl IntoIterator<Item = String>) {
        self.lines.extend([String::new(), heading]);
        self.lines.extend(
            lines
                .into_iter()
                .map(|line| format!("    {line}").trim_end().to_owned()),
        );
    }

    pub(super) fn warn(&mut self, text: impl Into<String>) {
        let text = text.into();
        if !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }

    /// Warns that a check could not be made.
    pub(super) fn skip(&mut self, what: &str, cause: impl std::fmt::Display) {
        self.warn(format!("Cannot check {what}: {cause}"));
    }

    pub(super) fn refuse(&mut self, text: impl Into<String>) {
        self.refusals.push(text.into());
    }

    pub(super) fn has_refused(&self, text: &str) -> bool {
        self.refusals.iter().any(|refusal| refusal == text)
    }

    /// Excludes `setting` from `drift::check`, which compares the configuration with the running server.
    pub(super) fn cover(&mut self, setting: &str) {
        self.covered.push(setting.to_owned());
    }

    pub(super) fn covers(&self, setting: &str) -> bool {
        self.covered.iter().any(|name| name == setting)
    }

    pub(super) fn postpone(&mut self, earlier_step: impl Into<String>) {
        self.earlier_steps.push(earlier_step.into());
    }

    /// Prints the plan, and applies it if `--yes` was given. `confirm` runs after the edits. If it fails, the edits are
    /// undone.
    pub(super) fn carry_out(
        self,
        request: &Request,
        confirm: impl FnOnce() -> Result<()>,
    ) -> Result<u8> {
        self.show()?;
        let outcome = self.conclude(request, confirm);
        if let Some(objection) = &self.objection {
            print([String::new(), format!("WARNING: {objection}")])?;
        }
        outcome
    }

    fn conclude(&self, request: &Request, confirm: impl FnOnce() -> Result<()>) -> Result<u8> {
        let is_stopped = !self.refusals.is_empty() || request.yes && !self.earlier_steps.is_empty();
        if is_stopped && !request.force {
            return Err(Failure::failed(if self.refusals.is_empty() {
                "nothing was changed: another step comes first"
            } else {
                "nothing was changed. Fix each problem before any restart. If you know that one does not apply, add --force"
            }));
        }
        let next = self.next_step.iter().map(|step| printable(step));
        if self.edits.is_empty() {
            print(["Nothing to change.".to_owned()].into_iter().chain(next))?;
        } else if request.yes {
            let backups = edit::apply(&self.edits, confirm)?;
            let backups = backups
                .iter()
                .map(|path| format!("Backup: {}", shown(path)));
            print(
                backups
                    .chain(["The plan is applied.".to_owned()])
                    .chain(next),
            )?;
        } else if !self.earlier_steps.is_empty() {
            print(["Nothing was changed. The step under NOT YET comes first."])?;
        } else {
            let next = next.map(|step| format!("After that: {step}"));
            print(
                ["Nothing was changed. To apply the plan, add --yes.".to_owned()]
                    .into_iter()
                    .chain(next),
            )?;
        }
        Ok(status::OK)
    }

    fn show(&self) -> Result<()> {
        let mut lines = self.lines.clone();
        lines.push(String::new());
        for (label, findings) in [
            ("WARNING", &self.warnings),
            ("NOT YET", &self.earlier_steps),
            ("PROBLEM", &self.refusals),
        ] {
            lines.extend(findings.iter().map(|text| format!("{label}: {text}")));
        }
        Ok(print(lines.iter().map(|line| printable(line)))?)
    }
}
