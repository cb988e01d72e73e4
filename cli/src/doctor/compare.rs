//! Compares the clocks, versions and settings of servers that share locks.

use super::member::Member;
use crate::text::duration;

/// Reports each member whose clock is too far from that of an earlier member. Returns `true` if none is reported.
pub(super) fn clocks(members: &mut [Member]) -> bool {
    let mut earlier = Vec::new();
    let mut agree = true;
    for member in members {
        let Some(clock) = member.clock else {
            continue;
        };
        let skew = |(node, other): &(String, _)| Some((node.clone(), clock.skew(*other)?));
        if let Some((node, ms)) = earlier.iter().find_map(skew) {
            agree = false;
            member.report.problems.push(format!(
                "Its clock is {} from that of {node}, so they disagree on when a lease ends. Synchronise the clocks \
                 by NTP.",
                duration(ms)
            ));
        }
        earlier.push((member.report.node.clone(), clock));
    }
    agree
}

/// Reports differing module and server versions. Mixed versions work together, so this only warns.
pub(super) fn versions(members: &mut [Member]) {
    let Some((first, others)) = members.split_first_mut() else {
        return;
    };
    let server = |member: &Member| {
        let versions = [
            member.field("valkey_version"),
            member.field("redis_version"),
        ];
        let known = versions.into_iter().find(|version| !version.is_empty());
        known.map(str::to_owned)
    };
    let node = &first.report.node;
    for member in others {
        if let Some((own, other)) = member.release().zip(first.release())
            && own != other
        {
            let age = if own < other { "older" } else { "newer" };
            let warning = format!("Its module is {age} than that of {node}. Finish the upgrade.");
            member.report.warnings.push(warning);
        }
        if let Some((own, other)) = server(member).zip(server(first))
            && own != other
        {
            let warning = format!("Its server has version {own}, and {node} has {other}.");
            member.report.warnings.push(warning);
        }
    }
}

/// Reports each server whose setting `name` is lower than the required value. That value is the highest one among
/// `members`, or `usual` if they all have 0. Returns `true` if no server needs a change.
pub(super) fn raise(members: &mut [Member], name: &'static str, usual: u64, why: &str) -> bool {
    let highest = members
        .iter()
        .filter_map(|member| member.number(name))
        .max();
    let wanted = highest.filter(|value| *value > 0).unwrap_or(usual);
    let mut are_equal = true;
    for member in members {
        if member.number(name).is_some_and(|value| value < wanted) {
            member.demand(why, &[(name, wanted)]);
            are_equal = false;
        }
    }
    are_equal
}
