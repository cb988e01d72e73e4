//! Keeps the servers that run the pages' examples from connecting to the hosts that the examples name.

use testkit::Words;

/// The commands and settings that make a server connect to another, or read settings that the test cannot see.
const REACHING_OUT: [&str; 7] = [
    "failover",
    "include",
    "meet",
    "migrate",
    "replicaof",
    "sentinel",
    "slaveof",
];

fn is_list_of_nodes(word: &str) -> bool {
    word.eq_ignore_ascii_case("quorum.nodes")
}

fn reaches_out(word: &str) -> bool {
    is_list_of_nodes(word) || REACHING_OUT.contains(&word.to_ascii_lowercase().as_str())
}

/// The value with which a test server can have a page's setting. Each node of a quorum becomes a closed port on
/// loopback. Any other setting that makes a server connect is an error.
pub(crate) fn setting(name: &str, value: &str) -> Result<String, String> {
    if is_list_of_nodes(name) {
        let nodes = value.split([',', ' ', '"']).filter(|node| !node.is_empty());
        let replace = |(number, node): (u8, &str)| match node.rsplit_once(':') {
            Some((_, port)) if port.parse::<u16>().is_ok() => Ok(format!("127.0.0.{number}:1")),
            _ => Err(format!("{node} has no port")),
        };
        let nodes: Result<Vec<_>, _> = (1..).zip(nodes).map(replace).collect();
        return Ok(nodes?.join(","));
    }
    if reaches_out(name) {
        return Err(format!("{name} {value} could make the server connect"));
    }
    Ok(value.to_owned())
}

/// Refuses a session's command that could make the server connect to another.
pub(crate) fn check_command(command: &Words) -> Result<(), String> {
    let mut words = command.0.iter().map(|word| String::from_utf8_lossy(word));
    match words.find(|word| reaches_out(word)) {
        Some(word) => Err(format!("{word} could make the server connect")),
        None => Ok(()),
    }
}

#[test]
fn hosts_in_example_settings_are_replaced_by_loopback_or_refused() {
    let hosts = "\"192.168.0.1:7000, a.example:6379 [fd00::1]:2\"";
    let nodes = setting("quorum.nodes", hosts);
    assert_eq!(nodes.unwrap(), "127.0.0.1:1,127.0.0.2:1,127.0.0.3:1");
    assert_eq!(setting("appendonly", "yes").unwrap(), "yes");
    for (name, value) in [
        ("quorum.nodes", "a.example"),
        ("replicaof", "10.0.0.2 6379"),
        ("SLAVEOF", "primary 6379"),
        ("include", "other.conf"),
    ] {
        assert!(setting(name, value).is_err(), "{name}");
    }
}

#[test]
fn example_command_that_connects_to_another_host_is_refused() {
    let check = |command| check_command(&crate::transcript::split(command));
    assert_eq!(check("CONFIG SET quorum.password secret"), Ok(()));
    for command in [
        "CONFIG SET quorum.user a quorum.nodes a:1",
        "REPLICAOF primary 6379",
        "CLUSTER MEET 10.0.0.2 6379",
        "migrate other 6379 k 0 1000",
    ] {
        assert!(check(command).is_err(), "{command}");
    }
}

#[test]
fn example_command_line_is_refused_unless_it_names_only_test_servers() {
    let check = |line: &str| testkit::cli::check_addresses(line, &["127.0.0.1:7".to_owned()]);
    for line in [
        "redis-lock show order:17",
        "redis-lock run -w 60 job:backup -- ./backup --full",
        "redis-lock failover --url redis://127.0.0.1:7 --to 127.0.0.1:7",
    ] {
        assert_eq!(check(line), Ok(()), "{line}");
    }
    for line in [
        "redis-lock list -h cache",
        "redis-lock list -hcache",
        "redis-lock list -p 6379",
        "redis-lock list --url=cache",
        "redis-lock list -u redis://127.0.0.1:7,redis://cache",
        "redis-lock failover --to 10.0.0.2:6379",
        "redis-lock top cache:6379",
        "redis-lock-top --once 'rediss://cache'",
        "redis-lock-top --once cache",
    ] {
        assert!(check(line).is_err(), "{line}");
    }
}
