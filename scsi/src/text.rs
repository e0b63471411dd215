//! Decodes the text files that users write, such as CHAP secrets and configurations.

/// The file contains a zero, as UTF-16 does when it is read as UTF-8.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("it is binary, or UTF-16 without a byte order mark")]
pub struct NotText;

/// Decodes UTF-8, or the encoding that a byte order mark names.
///
/// Invalid bytes become U+FFFD, so that a Latin-1 letter in a comment is harmless. The caller
/// rejects that character in values.
///
/// # Errors
/// [`NotText`].
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    if text.contains('\0') {
        return Err(NotText);
    }
    // `copy` on Windows ends a text with Ctrl-Z.
    Ok(text.trim_end_matches('\u{1a}').to_owned())
}
