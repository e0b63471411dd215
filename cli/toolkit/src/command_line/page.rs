//! Renders a command's help as a manual page, keeping its examples verbatim.

use super::tables::{
    CHILD_EXIT_STATUS_ROW, EXIT_INTRO, FILES, OTHER_TOOLS, OTHER_TOOLS_INTRO, PRIVILEGES,
    PRIVILEGES_INTRO,
};
use crate::common::exit::Exit;
use clap::Command;
use clap_mangen::Man;

/// Renders the manual page of `qctl` itself, including its reference tables.
pub(super) fn main(root: &Command) -> Vec<u8> {
    let mut text = render(root);
    let codes = Exit::ALL.map(|exit| (exit.code().to_string(), exit.description().to_owned()));
    let (other, words) = CHILD_EXIT_STATUS_ROW;
    let with_command = (other.to_owned(), words.to_owned());
    let codes: Vec<(String, String)> = codes.into_iter().chain([with_command]).collect();
    text.extend(render_section("EXIT STATUS", EXIT_INTRO, &codes));
    text.extend(render_section("PRIVILEGES", PRIVILEGES_INTRO, &PRIVILEGES));
    text.extend(render_section(
        "COMING FROM OTHER TOOLS",
        OTHER_TOOLS_INTRO,
        OTHER_TOOLS,
    ));
    text.extend(render_section("FILES", "", &FILES));
    text
}

/// Returns the name of a command's page, such as `qctl-disk-show`.
pub(super) fn name(command: &Command) -> &str {
    command.get_display_name().unwrap_or(command.get_name())
}

/// Renders the page of `command`, which must already be built.
pub(super) fn render(command: &Command) -> Vec<u8> {
    let man = Man::new(command.clone());
    let mut text = Vec::new();
    // Writing to memory cannot fail.
    let _written = man
        .render_title(&mut text)
        .and_then(|()| man.render_name_section(&mut text))
        .and_then(|()| man.render_synopsis_section(&mut text))
        .and_then(|()| man.render_description_section(&mut text))
        .and_then(|()| man.render_options_section(&mut text));
    if command.get_subcommands().any(|sub| !sub.is_hide_set()) {
        let _written = man.render_subcommands_section(&mut text);
    }
    if let Some(after) = command.get_after_help() {
        text.extend(render_after_help(&after.to_string()));
    }
    text
}

/// Renders the text below the help. Prose is reflowed, while indented lines are examples and stay
/// verbatim.
fn render_after_help(after: &str) -> Vec<u8> {
    let (notes, examples) = match after.split_once("Examples:\n") {
        Some((notes, examples)) => (notes, Some(examples)),
        None => (after, None),
    };
    let mut text = String::new();
    if !notes.trim().is_empty() {
        text.push_str(".SH NOTES\n");
        text.push_str(&render_lines(notes.trim_end()));
    }
    if let Some(examples) = examples {
        text.push_str(".SH EXAMPLES\n");
        text.push_str(&render_lines(examples));
    }
    text.into_bytes()
}

fn render_lines(words: &str) -> String {
    let (mut text, mut verbatim) = (String::new(), false);
    for line in words.lines() {
        let indented = line.starts_with(' ');
        if indented != verbatim {
            text.push_str(if indented { ".PP\n.nf\n" } else { ".fi\n.PP\n" });
            verbatim = indented;
        }
        if line.trim().is_empty() {
            text.push_str(".PP\n");
        } else {
            text.push_str(&escape_roff(line.strip_prefix("  ").unwrap_or(line)));
            text.push('\n');
        }
    }
    if verbatim {
        text.push_str(".fi\n");
    }
    text
}

/// Renders a section that consists of a paragraph and a definition list.
fn render_section<S: AsRef<str>>(title: &str, words: &str, rows: &[(S, S)]) -> Vec<u8> {
    let mut text = format!(".SH {title}\n{}\n", escape_roff(words));
    for (what, about) in rows {
        let (what, about) = (escape_roff(what.as_ref()), escape_roff(about.as_ref()));
        text.push_str(&format!(".TP\n\\fB{what}\\fR\n{about}\n"));
    }
    text.into_bytes()
}

/// Escapes text for roff, so that no line is read as a roff request. Dashes stay ASCII, as shells
/// require.
fn escape_roff(text: &str) -> String {
    let text = text
        .replace('\\', "\\\\")
        .replace('-', "\\-")
        .replace('`', "\\(ga");
    if text.starts_with(['.', '\'']) {
        format!("\\&{text}")
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_every_exit_code_and_is_roff() {
        let page = String::from_utf8(main(&Command::new("qctl"))).unwrap();
        for exit in Exit::ALL {
            assert!(page.contains(&format!("\\fB{}\\fR\n", exit.code())));
        }
        assert!(page.contains(".SH PRIVILEGES"));
        assert!(page.contains("\\fBsg_persist \\-i \\-k DISK\\fR\nqctl disk pr keys DISK"));
        assert_eq!(escape_roff(".x-\\"), "\\&.x\\-\\\\");
    }

    #[test]
    fn examples_are_not_reflowed() {
        let text =
            render_after_help("Words\nthat flow.\n\nExamples:\n  qctl a    one\n  qctl b    two");
        assert_eq!(
            String::from_utf8(text).unwrap(),
            ".SH NOTES\nWords\nthat flow.\n.SH EXAMPLES\n.PP\n.nf\nqctl a    one\nqctl b    two\n.fi\n"
        );
    }
}
