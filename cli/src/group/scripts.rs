//! Multi-line shell scripts in a group's command: `sh -c $'cd /srv\nexec ./run'`.
//!
//! In every version, a database value is a single line. A multi-line script is therefore stored as
//! an equivalent one-liner, which uses the shell's `printf` to rebuild the original script.

use qctl_toolkit::common::exit::Failure;
use quorum_resources::kinds::COMMAND;
use quorum_resources::kinds::handed_on::detect_from_settings;
use std::collections::BTreeMap;

const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];

/// Encodes `words` as the value of the `command` parameter.
pub(super) fn encode_command(words: &[String]) -> Result<String, Failure> {
    let typed = join_words(words)?;
    if !typed.contains(char::is_control) {
        return Ok(typed);
    }
    // Do not encode a script that hands its work to another daemon. The service must be able to
    // recognise that script and refuse it.
    let parameters = BTreeMap::from([("command".to_owned(), typed.clone())]);
    if detect_from_settings(COMMAND, &parameters).is_some() {
        return Ok(typed);
    }
    let mut words = words.to_vec();
    if let Some(script) = shell_script_index(&words).and_then(|place| words.get_mut(place)) {
        *script = flatten_script(script);
    }
    let command = join_words(&words)?;
    if command.contains(char::is_control) {
        return Err(Failure::usage(
            "a command argument contains a line break or another control character; only an sh \
             -c script can contain line breaks and tabs",
            "save the text in a file on every node, and pass that file instead",
        ));
    }
    Ok(command)
}

fn join_words(words: &[String]) -> Result<String, Failure> {
    shlex::try_join(words.iter().map(String::as_str)).map_err(|_zero_byte| {
        Failure::usage(
            "a command cannot contain NUL bytes",
            "qctl group create --help",
        )
    })
}

/// Returns the index of the word after a shell's `-c`. A wrapper such as `env` may precede the
/// shell.
fn shell_script_index(words: &[String]) -> Option<usize> {
    let is_shell = |word: &String| SHELLS.contains(&word.rsplit('/').next().unwrap_or(word));
    let shell = words.iter().position(is_shell)?;
    let is_c =
        |word: &String| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
    Some(shell + words[shell..].iter().position(is_c)? + 1)
}

fn flatten_script(script: &str) -> String {
    let escaped = script.replace("\r\n", "\n").replace('\\', r"\\");
    let escaped = escaped.replace('\n', r"\n").replace('\t', r"\t");
    let escaped = escaped.replace('\'', r"'\''");
    format!("eval \"$(printf %b '{escaped}')\"")
}

#[cfg(test)]
mod tests {
    use super::encode_command;
    use std::process::Command;

    fn stored_command(words: &[&str]) -> Result<String, String> {
        let words: Vec<String> = words.iter().map(|&word| word.to_owned()).collect();
        encode_command(&words).map_err(|why| why.message)
    }

    #[test]
    fn encoded_script_behaves_like_the_original() {
        let script = "# it's a comment\nprintf '%s\\n' 'a\\tb' \"$0\" \\\n\t\"$1\"\ncat <<END\n100% `echo x`\nEND\nexit 3\n";
        let typed = ["sh", "-ec", script, "zero", "one two"];
        let line = stored_command(&typed).unwrap();
        assert!(!line.contains(char::is_control), "{line}");
        let words = shlex::split(&line).unwrap();
        let expected = Command::new("sh").args(&typed[1..]).output().unwrap();
        assert_eq!(expected.status.code(), Some(3));
        assert_eq!(
            Command::new("sh").args(&words[1..]).output().unwrap(),
            expected
        );
    }

    #[test]
    fn other_commands_stay_as_they_are_or_are_refused_with_advice() {
        assert_eq!(
            stored_command(&["sh", "-c", "a; b"]).unwrap(),
            "sh -c 'a; b'"
        );
        let refused = stored_command(&["python3", "-c", "a\nb"]).unwrap_err();
        assert!(refused.contains("a line break"), "{refused}");
        let handed_on = stored_command(&["sh", "-c", "cd /\ndocker run web"]).unwrap();
        assert!(handed_on.contains("\ndocker run"), "{handed_on}");
    }
}
