//! Compares the public API with `api.txt`.

mod source;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use regex_lite::Regex;
use source::files;

/// Extracts the public API from the source text: `pub` declarations, the members of public enums
/// and traits, and the traits that public types implement. It relies on rustfmt's layout, and on
/// the lint `unreachable_pub` to ensure that every `pub` item is exported. The usual tools for this
/// need a nightly compiler.
fn public_api() -> BTreeSet<String> {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let code: String = files(Path::new("src"))
        .iter()
        .map(|file| fs::read_to_string(file).unwrap())
        .collect();
    let code = Regex::new(r"(?m)^ *(//|#\[(allow|error|must_use)).*\n")
        .unwrap()
        .replace_all(&code, "");
    let block = Regex::new(r"(?m)^((?:#.*\n)*)(pub (?:struct|enum|trait) (\w+)[^{;(]*|impl[^{]*)(?:\(.*;|\{\n((?: .*\n|\n)*)\})").unwrap();
    let public =
        Regex::new(r"(?m)^    (?:#.*\n    )*pub (?:(?:async |const )?fn [^{]*|\w+: .*)").unwrap();
    let export = Regex::new(r"(?m)^pub use \w+::\{?([^;}]*)").unwrap();
    let is_variant_or_method = |line: &&str| !line.trim().is_empty();

    let names: Vec<_> = block
        .captures_iter(&code)
        .filter_map(|found| found.get(3))
        .map(|name| name.as_str())
        .collect();
    let root = fs::read_to_string("src/lib.rs").unwrap();
    let mut api = BTreeSet::new();
    for found in export.captures_iter(&root) {
        api.extend(
            found[1]
                .split(',')
                .map(|name| format!("pub use {}", name.trim())),
        );
    }
    for found in block.captures_iter(&code) {
        let (head, body) = (
            words(&found[2]),
            found.get(4).map_or("", |body| body.as_str()),
        );
        if head.starts_with("pub")
            || head.contains(" for ")
                && head
                    .split([' ', '<'])
                    .take_while(|word| *word != "where")
                    .any(|word| names.contains(&word))
        {
            api.insert(words(&format!("{} {head}", &found[1])));
        }
        let members: Vec<_> = if head.starts_with("pub enum") || head.starts_with("pub trait") {
            body.lines().filter(is_variant_or_method).collect()
        } else {
            public
                .find_iter(body)
                .map(|member| member.as_str())
                .collect()
        };
        api.extend(
            members
                .iter()
                .map(|member| format!("{head} {{ {} }}", words(member))),
        );
    }
    api
}

/// A program that follows the previous release's documentation must keep working, so the changelog
/// names each line of `api.txt` that is changed or removed.
#[test]
fn the_public_api_is_that_on_file() {
    let listed: BTreeSet<_> = include_str!("../api.txt")
        .lines()
        .map(String::from)
        .collect();
    let declared = public_api();
    for line in listed.difference(&declared) {
        println!("removed or changed: {line}");
    }
    for line in declared.difference(&listed) {
        println!("not in api.txt: {line}");
    }
    assert!(listed == declared, "the public API has changed");
}
