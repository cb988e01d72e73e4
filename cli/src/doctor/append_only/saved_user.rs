//! Detects that the configuration or ACL file keeps the default user from writing. At a restart, the rights in those
//! files apply, even if the user has more rights on the running server.

use super::host::Process;

const QUOTES: [char; 2] = ['"', '\''];

/// Looks for a configuration or ACL file in which the default user lacks `SET` on some or all keys, and returns its
/// path. Nested includes and includes with wildcards are not read.
pub(super) fn restricting_file(server: &Process, config_file: &str) -> Option<String> {
    let read = |file: &str| server.read_file(file).unwrap_or_default();
    let paths = |file: &str, directive: &str| -> Vec<String> {
        let unquote = |path: &str| path.trim_matches(QUOTES).to_owned();
        arguments(&read(file), directive).map(unquote).collect()
    };
    let mut files = paths(config_file, "include");
    files.push(config_file.to_owned());
    let acl_file = files
        .iter()
        .rev()
        .find_map(|file| paths(file, "aclfile").pop());
    files.extend(acl_file);
    files
        .into_iter()
        .find(|file| restricts_default_user(&read(file)))
}

/// Returns the arguments of each line of the configuration `text` that begins with `directive`.
fn arguments<'t>(text: &'t str, directive: &'t str) -> impl Iterator<Item = &'t str> {
    text.lines().filter_map(move |line| {
        let (name, rest) = line.trim().split_once(char::is_whitespace)?;
        let is_match = name.trim_matches(QUOTES).eq_ignore_ascii_case(directive);
        is_match.then_some(rest.trim())
    })
}

fn restricts_default_user(text: &str) -> bool {
    arguments(text, "user").any(|line| {
        let line = line.replace(QUOTES, "");
        let (name, rules) = line.split_once(char::is_whitespace).unwrap_or((&line, ""));
        name == "default" && !may_allow_set(&rules.to_lowercase())
    })
}

/// Whether ACL `rules` may allow `SET` on every key. Errs towards `true` if there are selectors,
/// since a denial in one selector does not affect the other rules.
fn may_allow_set(rules: &str) -> bool {
    let has_selectors = rules.contains('(');
    let (mut has_keys, mut has_command) = (false, false);
    for rule in rules.split_whitespace() {
        match rule.trim_matches(['(', ')']) {
            "~*" | "%rw~*" | "%wr~*" | "%w~*" | "allkeys" => has_keys = true,
            "+@all" | "+@write" | "+@string" | "+@slow" | "+set" | "allcommands" => {
                has_command = true;
            }
            "-@all" | "-@write" | "-@string" | "-@slow" | "-set" | "nocommands" => {
                has_command &= has_selectors;
            }
            _ => {}
        }
    }
    has_keys && has_command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_for_the_default_user_counts() {
        for (text, is_restricted) in [
            ("user default off", true),
            (" USER\t\"default\" off resetchannels ~* -@all", true),
            ("user default on nopass ~app:* +@all", true),
            ("user default off ~* +ping", true),
            ("user default off %R~* +@all", true),
            ("user default off ~* +@all -@write", true),
            ("user default off ~* +@all (~a -@all +get)", false),
            ("user default off ~* &* +@all", false),
            ("user default on AllKeys 'allcommands'", false),
            ("# user default off\nuser Default off", false),
        ] {
            assert_eq!(restricts_default_user(text), is_restricted, "{text}");
        }
    }
}
