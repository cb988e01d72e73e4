//! Rewrites the PEM files of [`certify`](crate::certify) in other forms that OpenSSL reads.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Concatenates the files `parts` of `dir` into `name`, each saved as Windows' "UTF-8 with BOM".
pub fn save_with_byte_order_marks(dir: &Path, name: &str, parts: &[&str]) {
    let mut text = String::new();
    for part in parts {
        text.push('\u{feff}');
        text += &fs::read_to_string(dir.join(part))
            .unwrap()
            .replace('\n', "\r\n");
    }
    fs::write(dir.join(name), text).unwrap();
}

/// Protects copies of the file `key` of `dir` with a passphrase, in PKCS #8 and in the older format. Returns their names.
pub fn encrypt_key(dir: &Path, key: &str) -> [&'static str; 2] {
    [("pkcs8 -topk8", "pkcs8.key"), ("ec -aes128", "older.key")].map(|(command, name)| {
        let output = Command::new("openssl")
            .args(command.split(' '))
            .args(["-in", key, "-passout", "pass:test", "-out", name])
            .current_dir(dir)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        name
    })
}
