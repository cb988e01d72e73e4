//! Checks that the client packages and the documentation state the same version as `Cargo.toml`.

use std::fs;

use testkit::root;

/// Files that hard-code the version, each with the text that it must contain. `{}` stands for the version number.
const STATED: [(&str, &str); 12] = [
    ("CHANGELOG.md", "\n## {}\n"),
    ("README.md", "redis-lock_{}-1"),
    ("README.zh-CN.md", "redis-lock_{}-1"),
    ("docs/operate/install.md", "redis-lock_{}-1"),
    ("docs/zh-CN/install.md", "redis-lock_{}-1"),
    ("clients/go/api.go", "\nconst Version = \"{}\""),
    ("clients/java/README.md", "<version>{}</version>"),
    ("clients/java/pom.xml", "\n  <version>{}</version>"),
    ("clients/node/package.json", "\n  \"version\": \"{}\""),
    ("clients/python/pyproject.toml", "\nversion = \"{}\""),
    (
        "clients/python/redis_lock_client/__init__.py",
        "\n__version__ = \"{}\"",
    ),
    ("clients/rust/Cargo.toml", "\nversion = \"{}\""),
];

#[test]
fn packages_and_pages_have_the_version_of_the_modules() {
    for (path, form) in STATED {
        let wanted = form.replace("{}", env!("CARGO_PKG_VERSION"));
        let text = fs::read_to_string(root().join(path)).unwrap();
        assert!(text.contains(&wanted), "{path} lacks {wanted:?}");
    }
}
