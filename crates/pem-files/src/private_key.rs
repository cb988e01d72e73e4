//! Recognises the text of a private key, which users put where a file's path belongs. The coordinator and the CLI must
//! not quote such a value in a message.

/// The cause that a message gives for a path that [`may_be_in`] has matched.
pub const TEXT_FOR_PATH: &str =
    "a file's path is needed, but this looks like the text of a key or certificate (not shown)";

/// Texts that occur at the start or end of a key.
const MARKS: [&str; 11] = [
    // PEM's first and last lines, and their dashes in base64.
    "-----BEGIN",
    "-----END",
    "KEY-----",
    "LS0tLS",
    // The version field in DER, and in base64 at each alignment. PKCS #1 and #8 have version 0, and SEC 1 has 1.
    "\x02\x01",
    "CAQAw",
    "CAQEE",
    "AgEAM",
    "AgEBB",
    "IBAAK",
    "IBADA",
];

/// The number of bytes that [`is_random_base64`] judges at once. It is below the 64 of a PEM line.
const WINDOW: usize = 40;

/// Whether `text` may contain a private key or a line of one: as PEM or DER, as PEM's base64 alone, or encoded in
/// base64 once more.
///
/// This is a guess, and a path with a long random name matches too. So use it only to word an error, never to refuse a
/// value.
pub fn may_be_in(text: &str) -> bool {
    let mut windows = text.as_bytes().windows(text.len().clamp(1, WINDOW));
    MARKS.iter().any(|mark| text.contains(mark)) || windows.any(is_random_base64)
}

/// Random base64 changes between upper case, lower case and digits at about 23 of 40 bytes, and words do so far less
/// often. Hexadecimal ids change as often, but have no letter after `f`.
fn is_random_base64(bytes: &[u8]) -> bool {
    let class = |byte: &u8| (byte.is_ascii_uppercase(), byte.is_ascii_lowercase());
    let changes = bytes
        .iter()
        .zip(bytes.iter().skip(1))
        .filter(|(one, next)| {
            one.is_ascii_alphanumeric() && next.is_ascii_alphanumeric() && class(one) != class(next)
        });
    let has_several = |letters: std::ops::RangeInclusive<u8>| {
        bytes.iter().filter(|byte| letters.contains(byte)).count() >= 5
    };
    changes.count() >= 16 && has_several(b'G'..=b'Z') && has_several(b'g'..=b'z')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_paths_are_not_taken_for_keys() {
        for path in [
            "",
            "client.key",
            "PRIVATE KEY.pem",
            "certs/-----/client.key\n",
            "/home/Alice/Projects/MyCompany/Certificates2024/Production/RedisLock/ClientKey",
            "/etc/ssl/private/3F9A1C7E5B2D8F4A6C0E9B1D7F3A5C8E2B4D6F0A.key",
            "/var/lib/kubelet/pods/7c9e6679-7425-40de-944b-e07fc1f90ae7/volumes/kubernetes.io~secret/TLS/tls.key",
            "/nix/store/b6gvzjyb2pg0kjfwrjmg1vfhh54ad73z-certs/etc/CA.crt",
            "/tmp/.tmpA3bX9z/.tmpQ1w2Er/missing.key",
            &"/a/deep/folder".repeat(30),
        ] {
            assert!(!may_be_in(path), "{path}");
        }
    }

    #[test]
    fn nearly_every_line_of_random_base64_is_taken_for_a_key() {
        let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
        let mut random = fastrand::Rng::with_seed(1);
        let mut line = || -> String {
            let letters = (0..64).map(|_| char::from(alphabet[random.usize(..64)]));
            letters.collect()
        };
        let misses = (0..10_000).filter(|_| !may_be_in(&line())).count();
        assert!(misses <= 10, "{misses}");
    }

    #[test]
    fn the_start_of_a_key_is_recognised_however_early_it_is_cut() {
        // These are the headers that all keys of a kind share.
        for start in [
            "-----BEGIN",
            "LS0tLS1CRUdJTi",
            "0.\x02\x01\0",
            "MC4CAQAw",
            "MHcCAQEE",
            "MIGHAgEAM",
            "MIGkAgEBB",
            "MIIEpAIBAAK",
            "MIIEvQIBADA",
        ] {
            assert!(may_be_in(start), "{start}");
        }
    }
}
