//! Rewrites the PEM files of [`certify`](crate::certify) in other forms that OpenSSL reads, and generates keys
//! that no message may quote.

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

/// A new private key, in the forms that users give by mistake.
pub struct PrivateKey {
    pub pem: String,
    /// The PEM text in base64, as in a Kubernetes secret.
    encoded: String,
}

impl PrivateKey {
    /// Generates the shortest kind of key, a short one, and one of many lines.
    pub fn of_each_kind() -> [Self; 3] {
        let kinds = [
            "ed25519",
            "ec -pkeyopt ec_paramgen_curve:P-256",
            "rsa -pkeyopt rsa_keygen_bits:1024",
        ];
        kinds.map(|kind| {
            let file = tempfile::NamedTempFile::new().unwrap();
            let openssl = |command: &str| {
                let output = Command::new("openssl")
                    .args(command.split(' '))
                    .arg(file.path())
                    .output()
                    .unwrap();
                assert!(output.status.success(), "{output:?}");
                String::from_utf8(output.stdout).unwrap()
            };
            openssl(&format!("genpkey -algorithm {kind} -out"));
            let pem = fs::read_to_string(file.path()).unwrap();
            Self {
                pem,
                encoded: openssl("base64 -A -in"),
            }
        })
    }

    fn body(&self) -> Vec<&str> {
        self.pem
            .lines()
            .filter(|line| !line.starts_with('-'))
            .collect()
    }

    /// The texts that may stand in place of the key's path.
    pub fn texts(&self) -> [String; 6] {
        [
            self.pem.clone(),
            self.pem.replace('\n', " "),
            self.pem.replace('\n', "\\n"),
            self.body().join("\n"),
            self.body().concat(),
            self.encoded.clone(),
        ]
    }

    /// The contents of key files that the PEM parser refuses.
    pub fn damaged_files(&self) -> [String; 5] {
        [
            self.pem.replace('\n', " "),
            self.pem.replace('\n', "\\n"),
            self.pem.replace('\n', ""),
            self.pem[..self.pem.len() - 30].to_owned(),
            self.pem.replacen("\nM", "\n!", 1),
        ]
    }

    /// Panics if `output` has a piece of the key, as text or as a list of decimal bytes.
    #[track_caller]
    pub fn assert_not_in(&self, output: &str) {
        let numbers = output.split(|char: char| !char.is_ascii_digit());
        let bytes: Vec<u8> = numbers.filter_map(|number| number.parse().ok()).collect();
        let decoded = String::from_utf8_lossy(&bytes);
        for line in self.body().into_iter().chain([self.encoded.trim_end()]) {
            for piece in line.as_bytes().as_chunks::<8>().0 {
                let piece = String::from_utf8_lossy(piece);
                assert!(
                    !output.contains(&*piece) && !decoded.contains(&*piece),
                    "the key is in {output}"
                );
            }
        }
    }
}
