//! Reads the value of a secret from standard input.

use nix::sys::termios::{LocalFlags, SetArg, SpecialCharacterIndices, tcgetattr, tcsetattr};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::Failure;
use quorum_core::secret::VALUE_BYTES_MAX;
use std::io::{self, IsTerminal, Read};

/// The byte that Ctrl-C produces.
const CTRL_C: u8 = 3;

/// Size of a terminal's line buffer, in bytes. The kernel truncates longer lines.
const TERMINAL_LINE_BYTES: usize = 4096;

/// Reads the value, without a byte order mark, and without the line break after a single line.
pub(super) fn read_value(context: &mut Context, name: &str) -> Result<String, Failure> {
    let invalid = |why: String| Failure::usage(why, format!("qctl secret set {name} < FILE"));
    let bytes = if io::stdin().is_terminal() {
        prompt(context, name)
    } else {
        let mut bytes = Vec::new();
        let mut input = io::stdin().take(VALUE_BYTES_MAX as u64 + 1);
        input.read_to_end(&mut bytes).map(|_| bytes)
    };
    let bytes = bytes.map_err(|why| invalid(format!("cannot read the value: {why}")))?;
    if bytes.len() > VALUE_BYTES_MAX {
        return Err(invalid(format!(
            "the value is longer than {VALUE_BYTES_MAX} bytes"
        )));
    }
    // Unlike a text file, a secret is never transcoded or repaired.
    let text = str::from_utf8(&bytes).map_err(|_| {
        invalid("the value is not UTF-8 text; encode binary data with base64".into())
    })?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let line = text.trim_end_matches(['\r', '\n']);
    Ok(if line.contains('\n') { text } else { line }.to_owned())
}

/// Reads one line from the terminal without echoing it. `rpassword` would leave further pasted
/// lines for the shell to run.
fn prompt(context: &mut Context, name: &str) -> io::Result<Vec<u8>> {
    let mut terminal = io::stdin();
    let original = tcgetattr(&terminal)?;
    let mut hidden = original.clone();
    // Ctrl-C ends the line instead of the process, so that the echo is always restored.
    hidden
        .local_flags
        .remove(LocalFlags::ECHO | LocalFlags::ISIG);
    hidden.control_chars[SpecialCharacterIndices::VEOL as usize] = CTRL_C;
    tcsetattr(&terminal, SetArg::TCSANOW, &hidden)?;
    context.output.message(&format!(
        "type the value of {name} on one line; it is not shown"
    ));
    let mut line = vec![0; TERMINAL_LINE_BYTES];
    let length = terminal.read(&mut line);
    // This discards the further lines.
    tcsetattr(&terminal, SetArg::TCSAFLUSH, &original)?;
    line.truncate(length?);
    match line.last() {
        Some(b'\n') if line.len() < TERMINAL_LINE_BYTES => Ok(line),
        Some(b'\n') => Err(io::Error::other("the line is too long for a terminal")),
        _ => Err(io::Error::other("the input was cancelled")),
    }
}
