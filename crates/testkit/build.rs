//! Generates two things from `tools/servers.toml`: the table of server versions, and the macro that declares one test
//! per version.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs};

use toml::de::DeTable;

const LIST: &str = "../../tools/servers.toml";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={LIST}");
    let text = fs::read_to_string(LIST)?;
    let list = DeTable::parse(&text).map_err(|error| error.to_string())?;
    let mut servers: Vec<_> = list.get_ref().iter().collect();
    servers.sort_by_key(|(name, _)| name.span().start);

    let mut table = String::new();
    let mut every = String::new();
    let mut groups: BTreeMap<String, String> = BTreeMap::new();
    for (name, entry) in servers {
        let name = name.get_ref();
        let role = entry
            .get_ref()
            .get("role")
            .and_then(|role| role.get_ref().as_str());
        let role = role.ok_or_else(|| format!("{name} has no role"))?;
        writeln!(table, "({name:?}, {role:?}),")?;

        let id = name.replace(['-', '.'], "_");
        let (series, _) = id
            .rsplit_once('_')
            .ok_or_else(|| format!("{name} has no version"))?;
        let test = test(&id, &format!("named({name:?})"), role == "optional");
        groups.entry(series.to_owned()).or_default().push_str(&test);
        if role != "unsupported" {
            every.push_str(&test);
        }
    }
    groups.insert("every".to_owned(), every);
    let by_path = test("by_path", "by_path().expect(\"REDIS_LOCK_SERVER\")", true);
    groups.insert("by_path".to_owned(), by_path);

    let mut rules = String::new();
    for (group, tests) in groups {
        writeln!(rules, "({group}) => {{ {tests} }};")?;
    }
    let code = format!(
        "const LISTED: &[(&str, &str)] = &[{table}];
        #[doc(hidden)] #[macro_export] macro_rules! tests_on {{ {rules} }}"
    );
    Ok(fs::write(
        Path::new(&env::var("OUT_DIR")?).join("servers.rs"),
        code,
    )?)
}

/// Returns the source code of a `#[test]` function that calls the test body, `BODY`, with one server version.
fn test(name: &str, constructor: &str, is_optional: bool) -> String {
    let ignore = if is_optional {
        "#[ignore = \"runs when the server is named\"]"
    } else {
        ""
    };
    format!("#[test] {ignore} fn {name}() {{ BODY($crate::Flavour::{constructor}); }}\n")
}
