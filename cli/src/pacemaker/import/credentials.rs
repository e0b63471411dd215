//! Finds credentials that a configuration file would show, because it hides a parameter only if
//! [`is_password_name`] recognises its name.

use super::cib::parse_flag;
use quorum_core::views::is_password_name;

/// Further words that mark a name as that of a credential.
const NAME_WORDS: [&str; 8] = [
    "bindpw",
    "community",
    "cookie",
    "pin",
    "psk",
    "pw",
    "pwd",
    "rootpw",
];

/// Endings that mark a name as that of a credential, when its separators are removed.
const NAME_ENDINGS: [&str; 5] = ["accesskey", "apikey", "authkey", "privatekey", "sharedkey"];

/// The beginnings of common options that are not `-p` followed by a password.
const HARMLESS_OPTIONS: [&str; 5] = ["-path", "-pid", "-port", "-prefix", "-profile"];

/// Minimum length of a part of a URL that is taken for a token.
const TOKEN_LENGTH_MIN: usize = 20;

/// What the CIB has in place of a value that `cibsecret` keeps on the nodes.
const CIBSECRET_PLACEHOLDER: &str = "lrm://";

/// Returns why a value must stay out of the file, if the file would not hide it by itself.
/// `summary` is what the agent says about the parameter, if anything.
pub(super) fn omission_reason(name: &str, value: &str, summary: &str) -> Option<String> {
    let is_described = summary.to_ascii_lowercase().contains("password")
        && !value.starts_with('/')
        && parse_flag(value).is_none();
    ((is_described || may_hold_credential(name, value)) && !is_password_name(name))
        .then(|| format!("{name} may contain a password and was not copied; set it by hand"))
}

pub(super) fn may_hold_credential(name: &str, value: &str) -> bool {
    names_credential(name) || contains_credential(value)
}

/// Formats a setting for the report, without its value if that may be a credential.
pub(super) fn quote(name: &str, value: &str) -> String {
    if may_hold_credential(name, value) {
        name.to_owned()
    } else {
        format!("{name}={value}")
    }
}

fn names_credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    // The option `credentials` of a CIFS mount names a file.
    let is_path = name == "credentials" || name.ends_with("file");
    let words: Vec<&str> = name.split(['_', '-', '.']).collect();
    let joined = words.concat();
    let is_marked = words.iter().any(|word| NAME_WORDS.contains(word))
        || NAME_ENDINGS.iter().any(|ending| joined.ends_with(ending));
    !is_path && (is_marked || is_password_name(&name))
}

pub(super) fn contains_credential(value: &str) -> bool {
    let mut options = value
        .split([' ', ',', ';', '&', '?'])
        .filter_map(|option| option.split_once('='));
    let words = value.split_whitespace();
    let next_words = words.clone().skip(1).chain([""]);
    value == CIBSECRET_PLACEHOLDER
        || value.split("://").skip(1).any(url_has_credential)
        || options.any(option_has_credential)
        || words.zip(next_words).any(arguments_have_credential)
}

fn option_has_credential((name, value): (&str, &str)) -> bool {
    // Options can be nested, as in `--env=PASSWORD=WORD`.
    let mut names = value.rsplit('=').skip(1).chain([name]);
    names.any(names_credential)
        || ["user", "username", "--user"].contains(&name) && value.contains(['%', ':'])
}

/// Checks one word of a command line, together with the word after it.
fn arguments_have_credential((word, next): (&str, &str)) -> bool {
    // `-p` often introduces a path, a port or a mapping of ports instead.
    let is_password = |text: &str| {
        let mut parts = text.split([':', '.', '-', '/']);
        !text.is_empty()
            && !text.starts_with(['/', '-'])
            && !parts.all(|part| part.parse::<u16>().is_ok() || ["tcp", "udp"].contains(&part))
    };
    match word {
        "-p" | "-P" | "-w" => is_password(next),
        // USER:PASSWORD for curl, USER%PASSWORD for Samba, NAME:KEY for nsupdate.
        "-u" | "-U" | "--user" | "-y" => next.contains([':', '%']) && is_password(next),
        _ if HARMLESS_OPTIONS.iter().any(|one| word.starts_with(one)) => false,
        _ if word.starts_with('-') => {
            word.strip_prefix("-p").is_some_and(is_password)
                || !word.contains('=') && !next.is_empty() && names_credential(word)
        }
        _ => is_oracle_login(word),
    }
}

/// Recognises `USER/PASSWORD@SERVICE`, but not the digest of a container image.
fn is_oracle_login(word: &str) -> bool {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    word.split_once('/').is_some_and(|(user, rest)| {
        !user.is_empty() && user.chars().all(is_name) && rest.contains('@')
    }) && !word.contains("@sha256:")
}

/// Checks the text after a URL's scheme for a password, or for a token such as a webhook's.
fn url_has_credential(url: &str) -> bool {
    let is_token = |part: &str| {
        part.len() >= TOKEN_LENGTH_MIN
            && part.contains(|c: char| c.is_ascii_digit() || c.is_ascii_uppercase())
    };
    let path = url.split(' ').next().and_then(|url| url.split_once('/'));
    let login = url.rsplit_once('@');
    login.is_some_and(|(user, _)| user.contains(':'))
        || path.is_some_and(|(_, path)| path.split(['/', '?', '&', '=', '.']).any(is_token))
}
