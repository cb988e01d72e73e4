//! Reads the recommended ACL rules from the operating guide, so that tests use exactly those.

use std::fs;

use crate::root;

/// The ACL rules of `role` in the guide's section "Access". `on` selects the subsection: server, coordinator or Sentinel.
pub fn documented_rules(role: &str, on: &str) -> String {
    let page = fs::read_to_string(root().join("docs/operate/operations.md")).expect("the guide");
    let heading = format!("\n### On a {on}\n");
    let (_, rest) = page.split_once(&heading).expect("the subsection");
    let (section, _) = rest.split_once("\n#").expect("the next heading");
    let label = format!("\n**{role}**");
    let (_, rest) = section.split_once(&label).expect("the role");
    let (_, rest) = rest.split_once("\n```acl\n").expect("the role's block");
    let (rules, _) = rest.split_once("\n```").expect("the block's end");
    rules.to_owned()
}
