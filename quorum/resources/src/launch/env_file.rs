//! Reads a file of `NAME=VALUE` lines.
//!
//! Errors are shown to every user, so they give a line number and never any of the contents. Where
//! shells, systemd and Docker disagree about the end of a value, the line is refused.

use crate::kinds::Trouble;
use std::fs::{self, File};
use std::io::{self, Read};

/// Maximum size of the file, in bytes. It is below the kernel's limit for a single variable.
const BYTES_MAX: usize = 120 * 1024;

/// The variables that the cluster sets.
const RESERVED: [&str; 7] = [
    "NOTIFY_SOCKET",
    "QCTL_CLUSTER",
    "QCTL_FENCE",
    "QCTL_GROUP",
    "QCTL_INSTANCE",
    "QCTL_NODE",
    "QCTL_RESOURCE",
];

type Variable = (String, String);

/// Returns the variables in the order of the file.
pub(super) fn read(path: &str) -> Result<Vec<Variable>, Trouble> {
    let bytes = read_bytes(path).map_err(|why| Trouble(format!("cannot read {path}: {why}")))?;
    parse(&bytes).map_err(|(line, why)| Trouble(format!("{path}, line {line}: {why}")))
}

fn read_bytes(path: &str) -> io::Result<Vec<u8>> {
    // Opening a pipe or a device could block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?
        .take(BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > BYTES_MAX {
        return Err(io::Error::other(format!(
            "it is larger than {BYTES_MAX} bytes"
        )));
    }
    Ok(bytes)
}

fn parse(bytes: &[u8]) -> Result<Vec<Variable>, (usize, String)> {
    let text = scsi::text::decode(bytes).map_err(|why| (1, format!("{why}; save it as UTF-8")))?;
    let text = text.replace("\r\n", "\n");
    let mut lines = (1..).zip(text.split(['\n', '\r']));
    let mut variables = Vec::new();
    while let Some((number, line)) = lines.next() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        let following = lines.by_ref().map(|(_, line)| line);
        let (name, value) =
            parse_assignment(line, following).map_err(|why| (number, why.into()))?;
        if value.contains(char::REPLACEMENT_CHARACTER) {
            return Err((
                number,
                "unsupported encoding; save the file as UTF-8".into(),
            ));
        }
        variables.push((name, value));
    }
    Ok(variables)
}

fn parse_assignment<'a>(
    line: &'a str,
    following: impl Iterator<Item = &'a str>,
) -> Result<Variable, &'static str> {
    let (name, raw) = line.split_once('=').ok_or("expected NAME=VALUE")?;
    let name = match name.trim_end().split_once(char::is_whitespace) {
        Some(("export", name)) => name.trim_start(),
        Some(_) | None => name.trim_end(),
    };
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_';
    if !name.starts_with(is_letter) || !name.chars().all(|c| is_letter(c) || c.is_ascii_digit()) {
        return Err("a name can have only letters, digits and _, and cannot begin with a digit");
    }
    if RESERVED.contains(&name) {
        return Err("the cluster sets this variable; remove the line");
    }
    let mut characters = raw.trim_start().chars();
    let value = match characters.next() {
        Some(quote @ ('"' | '\'')) => parse_quoted(quote, characters.as_str(), following)?,
        Some('“' | '„' | '‘') => {
            return Err("replace the typographic quotes with straight ones");
        }
        _ if raw.contains(" #") || raw.contains("\t#") => {
            return Err("# may or may not begin a comment here; put the value in quotes");
        }
        _ if raw.ends_with('\\') => {
            return Err("\\ does not continue a line; put the value in single quotes");
        }
        _ => raw.trim().to_owned(),
    };
    Ok((name.to_owned(), value))
}

/// Reads a value from after its opening quote. The value may span several lines.
fn parse_quoted<'a>(
    quote: char,
    first: &'a str,
    following: impl Iterator<Item = &'a str>,
) -> Result<String, &'static str> {
    let mut value = String::new();
    'lines: for line in [first].into_iter().chain(following) {
        let mut characters = line.chars();
        while let Some(character) = characters.next() {
            let rest = characters.as_str();
            let is_escape = quote == '"' && character == '\\';
            if character == quote {
                let is_last = matches!(rest.trim_start().chars().next(), None | Some('#'));
                return is_last
                    .then_some(value)
                    .ok_or("unexpected text after the closing quote");
            } else if is_escape && rest.is_empty() {
                continue 'lines;
            } else if is_escape && rest.starts_with(['"', '\\', '$', '`']) {
                value.extend(characters.next());
            } else {
                value.push(character);
            }
        }
        value.push('\n');
    }
    Err("the closing quote is missing")
}

#[cfg(test)]
mod tests {
    use super::{parse, read};

    #[test]
    fn common_spellings_give_the_intended_value() {
        for (text, value) in [
            (&b"A=b c"[..], "b c"),
            (b"\xef\xbb\xbfA=b\r\n\x1a", "b"),
            (b"# caf\xe9\r; note\r\r  export\tA = b \r", "b"),
            (b"\xff\xfeA\0=\0b\0", "b"),
            (b"A=", ""),
            (b"A=$b#c=\\d'", "$b#c=\\d'"),
            (b"A=' b\\' # note", " b\\"),
            (br#"A="\"\\\$\n""#, r#""\$\n"#),
            (b"A=\"b\r\n# c\\\nd\"\n", "b\n# cd"),
        ] {
            assert_eq!(parse(text), Ok(vec![("A".into(), value.into())]));
        }
    }

    #[test]
    fn unclear_input_is_refused_with_its_line() {
        for (text, line, words) in [
            (&b"A='b\nc'\nsecret"[..], 3, "NAME=VALUE"),
            (b"1A=b", 1, "a name"),
            (b"=b", 1, "a name"),
            (b"A=b # c", 1, "comment"),
            (b"A=b\\\nc=d", 1, "continue"),
            (b"\nA='b\nB=c", 2, "is missing"),
            (b"A='b'c", 1, "after the closing"),
            (b"A=caf\xe9", 1, "UTF-8"),
            (b"A\0=\0", 1, "byte order mark"),
            ("A=“b”".as_bytes(), 1, "typographic"),
            (b"QCTL_FENCE=1", 1, "the cluster sets"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(
                error.0 == line && error.1.contains(words),
                "{words}: {error:?}"
            );
        }
        assert!(
            read("/dev/zero")
                .unwrap_err()
                .0
                .contains("not a regular file")
        );
    }
}
