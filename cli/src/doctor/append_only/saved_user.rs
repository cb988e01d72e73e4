//! Notices rights that the default user was given at run time only. A restart replays with the saved rights.

use super::host::Process;

const QUOTES: [char; 2] = ['"', '\''];

/// The file that leaves the default user without any command or without all keys, if it can be read.
pub(super) fn restricting_file(server: &Process, config_file: &str) -> Option<String> {
    let config = server.read_file(config_file)?;
    let acl_file = arguments(&config, "aclfile").last();
    let file = acl_file
        .map(|path| path.trim_matches(QUOTES))
        .filter(|path| !path.is_empty())
        .unwrap_or(config_file);
    restricts_default_user(&server.read_file(file)?).then(|| file.to_owned())
}

/// The rest of each line that begins with this directive.
fn arguments<'t>(text: &'t str, directive: &'t str) -> impl Iterator<Item = &'t str> {
    text.lines().filter_map(move |line| {
        let (name, rest) = line.trim().split_once(char::is_whitespace)?;
        let is_match = name.trim_matches(QUOTES).eq_ignore_ascii_case(directive);
        is_match.then_some(rest.trim())
    })
}

fn restricts_default_user(text: &str) -> bool {
    arguments(text, "user").any(|line| {
        let mut words = line
            .split_whitespace()
            .map(|word| word.trim_matches(['"', '\'', '(', ')']));
        if words.next() != Some("default") {
            return false;
        }
        let rules: Vec<String> = words.map(str::to_lowercase).collect();
        let has_keys = |rule: &String| rule.ends_with("~*") || rule == "allkeys";
        let has_commands = |rule: &String| rule.starts_with('+') || rule == "allcommands";
        !(rules.iter().any(has_keys) && rules.iter().any(has_commands))
    })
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
            ("user default off ~* &* +@all", false),
            ("user default on AllKeys 'allcommands'", false),
            ("# user default off\nuser Default off", false),
        ] {
            assert_eq!(restricts_default_user(text), is_restricted, "{text}");
        }
    }
}
