//! Recognises and hides passwords in the URLs of libiscsi, which users copy from other programs.
//!
//! ```text
//! iscsi://USER%PASSWORD@HOST/TARGET/LUN?target_user=NAME&target_password=PASSWORD
//! ```
//!
//! The scheme may also be `iser`, and the `%` a colon. A password may contain any character.

/// Why such a URL is refused.
pub const REFUSAL: &str = "a password in a URL is visible to all users in the process list; put \
                           it in a file and use --chap-file";

const SCHEMES: [&str; 2] = ["iscsi:", "iser:"];

/// Returns whether `text` is a URL with a password, or a list of disks that contains one.
#[must_use]
pub fn is_in_url(text: &str) -> bool {
    let has_password = |rest: &str| {
        let user = rest.rsplit_once('@').map_or("", |(user, _)| user);
        user.contains(['%', ':']) || rest.contains("password=")
    };
    let is_url = |item: &str| SCHEMES.iter().any(|scheme| item.trim().starts_with(scheme));
    // A mistyped URL is repeated in the message that refuses it.
    let text = text.to_ascii_lowercase();
    let separator = if text.contains("://") { "://" } else { ":/" };
    text.split(',').any(is_url) && text.split(separator).skip(1).any(has_password)
}

/// Omits every part of a URL that may be a secret, even if the URL is malformed.
pub(crate) fn redact(url: &str) -> String {
    let (scheme, rest) = url.split_once(':').unwrap_or(("iscsi", url));
    let (place, parameters) = rest.split_once('?').unwrap_or((rest, ""));
    // Either the `?` or the `@` is part of a password.
    if parameters.contains('@') {
        return format!("{scheme}://…");
    }
    let omitted = if parameters.is_empty() { "" } else { "?…" };
    match place.rsplit_once('@') {
        Some((_, place)) => format!("{scheme}://…@{place}{omitted}"),
        None => format!("{scheme}:{place}{omitted}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_found_and_hidden_wherever_it_stands() {
        for (url, shown) in [
            ("iscsi://me%hush@h/t/0", "iscsi://…@h/t/0"),
            ("iscsi://me:a/hush,b c@d@h/t/0", "iscsi://…@h/t/0"),
            ("iser://me%hush@h/t/0", "iser://…@h/t/0"),
            ("ISCSI://me:hush@h/t/0", "ISCSI://…@h/t/0"),
            ("iscsi:/me:hush@h/t/0", "iscsi://…@h/t/0"),
            ("iscsi://h/t/0?target_password=hush", "iscsi://h/t/0?…"),
            ("iscsi://me@h/t/0?target_password=a@hush", "iscsi://…"),
            ("iscsi://me%hush?a@h/t/0", "iscsi://…"),
        ] {
            assert!(is_in_url(url), "{url}");
            assert!(is_in_url(&format!("/dev/sda,{url}")), "{url}");
            assert_eq!(redact(url), shown);
        }
    }

    #[test]
    fn other_texts_have_no_password() {
        for text in [
            "iscsi://me@h:3260/iqn.a%3Ab/0?session=1",
            "iscsi://a:3260/iqn.a:b/0,iscsi://me@b/iqn.a:c/0",
            "https://me:hush@example.org/",
            "qemu-img info iscsi://me%hush@h/t/0",
        ] {
            assert!(!is_in_url(text), "{text}");
        }
    }
}
