//! Parses a file of CHAP names and secrets.
//!
//! ```text
//!   # role     name     secret
//!   initiator  node-1   a secret of twelve characters or more
//!   target     disk     another one
//! ```
//!
//! `initiator` lines hold the initiators' credentials, and a target accepts any of them. An
//! initiator uses the line named in its URL, or the sole line if there is just one. A `target` line
//! holds the target's credentials. If it is present, an initiator rejects any target that fails to
//! authenticate.
//!
//! The initiator and the target use the same format, so one secrets file works for both. The parser
//! trims whitespace from a secret and removes a trailing comment (whitespace followed by `#`). It
//! also strips surrounding quotes. A `#` inside quotes does not start a comment.

use crate::iscsi::chap::{Credentials, Secret};
use crate::text;

/// Maximum number of initiators in a secrets file. This equals the target's session limit.
const INITIATORS_MAX: usize = 64;

/// Maximum file size in bytes, enough for the longest name and secret on every line.
pub const FILE_BYTES_MAX: u64 = 64 * 1024;

/// Names and secrets.
#[derive(Clone, Debug, Default)]
pub struct Keyring {
    /// The initiators' credentials.
    pub initiators: Vec<Credentials>,
    /// The target's credentials.
    pub target: Option<Credentials>,
}

/// An error in a secrets file. Never includes text that may be a secret.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct KeyringError {
    /// The line number, starting at 1.
    pub line: usize,
    /// A description of the problem.
    pub why: String,
}

impl Keyring {
    /// Parses a file with any line endings, which [`text::decode`] decodes.
    ///
    /// # Errors
    /// [`KeyringError`].
    pub fn parse_bytes(bytes: &[u8]) -> Result<Self, KeyringError> {
        let text = text::decode(bytes).map_err(|why| KeyringError {
            line: 1,
            why: format!("{why}; save it as UTF-8"),
        })?;
        Self::parse(&text.replace("\r\n", "\n").replace('\r', "\n"))
    }

    /// Reads the text of a file.
    ///
    /// # Errors
    /// [`KeyringError`].
    pub fn parse(text: &str) -> Result<Self, KeyringError> {
        let mut keyring = Self::default();
        for (at, line) in text.lines().enumerate() {
            keyring
                .parse_line(line.trim())
                .map_err(|why| KeyringError { line: at + 1, why })?;
        }
        let same = keyring.target.as_ref().is_some_and(|target| {
            keyring
                .initiators
                .iter()
                .any(|one| one.secret.is_same(&target.secret))
        });
        if same {
            return Err(KeyringError {
                line: text.lines().count(),
                why: "the target must not share a secret with an initiator".to_owned(),
            });
        }
        Ok(keyring)
    }

    fn parse_line(&mut self, line: &str) -> Result<(), String> {
        if line.is_empty() || line.starts_with('#') {
            return Ok(());
        }
        let (role, rest) = split_first_word(line);
        let (name, secret) = split_first_word(rest);
        let (name, secret) = (unquote(name), unquote(secret));
        if name.is_empty() || secret.is_empty() {
            return Err("expected `initiator` or `target`, a name and a secret".to_owned());
        }
        if [name, secret]
            .iter()
            .any(|it| it.contains(char::REPLACEMENT_CHARACTER))
        {
            return Err("the file is neither UTF-8 nor UTF-16; save it as UTF-8".to_owned());
        }
        if name.len() > 255 || secret.len() > 255 {
            return Err("a name or a secret must be at most 255 bytes".to_owned());
        }
        let credentials = Credentials {
            name: name.to_owned(),
            secret: Secret::new(secret.as_bytes()),
        };
        match role {
            "initiator" if self.initiators.len() >= INITIATORS_MAX => {
                Err(format!("more than {INITIATORS_MAX} initiators"))
            }
            "initiator" if self.initiators.iter().any(|one| one.name == name) => {
                Err(format!("the initiator {name} has two secrets"))
            }
            "initiator" => {
                self.initiators.push(credentials);
                Ok(())
            }
            "target" if self.target.is_some() => Err("more than one `target` line".to_owned()),
            "target" => {
                self.target = Some(credentials);
                Ok(())
            }
            _ => Err("a line must begin with `initiator` or `target`".to_owned()),
        }
    }

    /// Returns the credentials for `user`. If `user` is `None`, returns those of the keyring's only
    /// initiator.
    ///
    /// # Errors
    /// Fails if there is no unique match.
    pub fn choose(&self, user: Option<&str>) -> Result<&Credentials, String> {
        match (user, self.initiators.as_slice()) {
            (Some(user), all) => all
                .iter()
                .find(|one| one.name == user)
                .ok_or_else(|| format!("there is no secret for the initiator {user}")),
            (None, [one]) => Ok(one),
            (None, []) => Err("there is no `initiator` line".to_owned()),
            (None, _) => Err(
                "there are several initiators; select one in the URL with iscsi://NAME@…"
                    .to_owned(),
            ),
        }
    }

    /// Returns whether any secret is too short to be safe against eavesdropping.
    #[must_use]
    pub fn has_short_secret(&self) -> bool {
        self.initiators
            .iter()
            .chain(&self.target)
            .any(|one| one.secret.is_short())
    }
}

/// Strips surrounding quotes and a trailing comment.
fn unquote(text: &str) -> &str {
    for quote in ['"', '\''] {
        let quoted = text.strip_prefix(quote);
        let parts = quoted.and_then(|rest| rest.split_once(quote));
        if let Some((inside, behind)) = parts
            && without_comment(behind).is_empty()
        {
            return inside;
        }
    }
    without_comment(text)
}

/// Strips a comment, which starts with `#` after whitespace. A secret may start with or contain
/// `#`.
fn without_comment(text: &str) -> &str {
    let begins = |(at, _): &(usize, &str)| {
        let before = &text[..*at];
        let blank_before = before.ends_with(char::is_whitespace);
        let blank_behind = text[at + 1..].starts_with(char::is_whitespace);
        blank_before || (before.is_empty() && blank_behind)
    };
    let comment = text.match_indices('#').find(begins);
    let end = comment.map_or(text.len(), |(at, _)| at);
    text[..end].trim_end()
}

/// Splits off the first word.
fn split_first_word(line: &str) -> (&str, &str) {
    match line.split_once(char::is_whitespace) {
        Some((word, rest)) => (word, rest.trim_start()),
        None => (line, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_KEYRING: &str =
        "# both ways\ninitiator a first secret\n\n  initiator b\tsecond-secret\ntarget d third\n";

    #[test]
    fn a_file_names_initiators_and_a_target() {
        let keyring = Keyring::parse(SAMPLE_KEYRING).unwrap();
        assert_eq!(keyring.choose(Some("b")).unwrap().name, "b");
        let first = keyring.choose(Some("a")).unwrap();
        assert!(first.secret.is_same(&Secret::new(*b"first secret")));
        assert_eq!(keyring.target.as_ref().unwrap().name, "d");
        assert!(keyring.has_short_secret());
        assert!(keyring.choose(Some("c")).is_err());
        assert!(keyring.choose(None).unwrap_err().contains("several"));
        let one = Keyring::parse("initiator only aaaaaaaaaaaa").unwrap();
        assert_eq!(one.choose(None).unwrap().name, "only");
        assert!(!one.has_short_secret());
    }

    #[test]
    fn quotes_and_a_comment_are_not_part_of_a_secret() {
        for (line, wanted) in [
            ("plain-secret", "plain-secret"),
            ("\"in quotes\"", "in quotes"),
            ("'in quotes'  # why", "in quotes"),
            ("secret # since May", "secret"),
            ("a secret\t#comment", "a secret"),
            ("\"# inside\"", "# inside"),
            ("#secret#1", "#secret#1"),
            ("one\"quote", "one\"quote"),
            ("\"open", "\"open"),
            ("\"a\"b\"", "\"a\"b\""),
        ] {
            let keyring = Keyring::parse(&format!("initiator \"me\" {line}\n")).unwrap();
            let found = keyring.choose(Some("me")).unwrap();
            assert!(
                found.secret.is_same(&Secret::new(wanted.as_bytes())),
                "{line}"
            );
        }
        assert!(Keyring::parse("initiator me # to do\n").is_err());
    }

    #[test]
    fn a_file_is_read_however_an_editor_saved_it() {
        let units =
            |unit: fn(u16) -> [u8; 2]| SAMPLE_KEYRING.encode_utf16().flat_map(unit).collect();
        let little: Vec<u8> = units(u16::to_le_bytes);
        let big: Vec<u8> = units(u16::to_be_bytes);
        for bytes in [
            [b"\xef\xbb\xbf", SAMPLE_KEYRING.as_bytes()].concat(),
            [b"\xff\xfe", &little[..]].concat(),
            [b"\xfe\xff", &big[..]].concat(),
            SAMPLE_KEYRING.replace('\n', "\r\n").into_bytes(),
            SAMPLE_KEYRING.replace('\n', "\r").into_bytes(),
            [b"# Schl\xfcssel\n", SAMPLE_KEYRING.as_bytes()].concat(),
            [SAMPLE_KEYRING.trim_end().as_bytes(), b" # Schl\xfcssel\n"].concat(),
        ] {
            let keyring = Keyring::parse_bytes(&bytes).unwrap();
            let second = keyring.choose(Some("b")).unwrap();
            assert!(second.secret.is_same(&Secret::new(*b"second-secret")));
            assert_eq!(keyring.initiators.len(), 2);
        }
        for unmarked in [little, big] {
            let error = Keyring::parse_bytes(&unmarked).unwrap_err();
            assert!(error.why.contains("without a byte order mark"), "{error}");
        }
    }

    #[test]
    fn a_secret_in_a_legacy_encoding_is_refused_by_its_line() {
        let error = Keyring::parse_bytes(b"# one\r\ninitiator a hush\xfchush\r\n").unwrap_err();
        assert_eq!(error.line, 2);
        assert!(error.why.contains("UTF-8"), "{error}");
    }

    #[test]
    fn errors_name_the_line_and_omit_the_secret() {
        for (text, line, word) in [
            ("initiator a\n", 1, "a secret"),
            ("\nhost a hush\n", 2, "must begin with"),
            ("initiator a hush\ninitiator a hush2\n", 2, "two secrets"),
            ("target a hush\ntarget b hush2\n", 2, "more than one"),
            ("initiator a hush\ntarget b hush\n", 2, "must not share"),
        ] {
            let error = Keyring::parse(text).unwrap_err();
            assert_eq!(error.line, line, "{text}");
            let message = error.to_string();
            assert!(message.contains(word), "{message}");
            assert!(!message.contains("hush"), "{message}");
        }
    }
}
