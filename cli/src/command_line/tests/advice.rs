//! Tests that the commands which messages advise exist.

use crate::command_line::Cli;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use quorum_core::Step;
use std::path::{Path, PathBuf};

/// Returns a value for a step's argument.
fn example_argument(name: &str) -> &'static str {
    match name {
        "group" | "resource" | "network" | "secret" | "token" | "kind" => "web",
        "node" => "b",
        "disk" | "old" => "/dev/sdb",
        "wwids" => "t10.LIO-ORG disk's name",
        "setting" => "description=a b; c",
        "seconds" | "method" => "30",
        _ => panic!("add an example for the argument {name}"),
    }
}

#[test]
fn every_step_is_a_complete_command() {
    for step in Step::examples(example_argument) {
        let words = shlex::split(step.line()).unwrap();
        if let Err(why) = Cli::try_parse_from(words) {
            assert_eq!(why.kind(), ErrorKind::DisplayHelp, "{step}: {why}");
        }
    }
}

#[test]
fn a_shell_passes_on_the_arguments_of_a_step_unchanged() {
    for argument in [
        "only=a,b",
        "with=",
        "",
        "a b=c",
        "command=echo 'x' $HOME; ls *",
        "é=~",
    ] {
        let step = Step::set_group("web@1", argument);
        let script = format!("printf '%s\\n' {step}");
        let shell = std::process::Command::new("sh")
            .args(["-c", &script])
            .output();
        let printed = String::from_utf8(shell.unwrap().stdout).unwrap();
        assert_eq!(printed, format!("qctl\ngroup\nset\nweb@1\n{argument}\n"));
    }
}

/// Returns the string literals of a Rust file, up to its tests.
fn literals(source: &str) -> Vec<String> {
    let mut rest = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let mut found = Vec::new();
    while let Some(at) = rest.find(['"', '/', '\'']) {
        let (before, from) = rest.split_at(at);
        let length = if from.starts_with("//") {
            from.find('\n').unwrap_or(from.len())
        } else if let Some(quote) = ["'\"'", "'\\\"'"]
            .iter()
            .find(|one| from.starts_with(**one))
        {
            quote.len()
        } else if !from.starts_with('"') {
            1
        } else if before.ends_with("r#") {
            1 + from[1..].find("\"#").unwrap() + 2
        } else {
            let (text, length) = unescape(from, !before.ends_with('r'));
            found.push(text);
            length
        };
        rest = &from[length..];
    }
    found
}

/// Returns the text of the literal that starts `source`, and its length there. Every escape but a
/// quotation mark and a continued line becomes the end of a line.
fn unescape(source: &str, has_escapes: bool) -> (String, usize) {
    let (mut text, mut chars) = (String::new(), source.char_indices().skip(1).peekable());
    loop {
        match chars.next().unwrap() {
            (at, '"') => return (text, at + 1),
            (_, '\\') if has_escapes => match chars.next().unwrap().1 {
                '\n' => while chars.next_if(|(_, c)| c.is_whitespace()).is_some() {},
                '"' => text.push('"'),
                _ => text.push('\n'),
            },
            (_, c) => text.push(c),
        }
    }
}

/// Returns each shipped file below `directory` with the text after each `qctl ` in its strings.
fn mentions(directory: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        // `tables.rs` lists the commands that people try and that do not exist.
        if path.file_stem().is_some_and(|name| name == "tests")
            || path.ends_with("command_line/tables.rs")
        {
            continue;
        }
        if path.is_dir() {
            found.extend(mentions(&path));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            for text in literals(&std::fs::read_to_string(&path).unwrap()) {
                let rests = text.split("qctl ").skip(1);
                found.extend(rests.map(|rest| (path.clone(), rest.to_owned())));
            }
        }
    }
    found
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

#[test]
fn the_core_has_no_command_lines() {
    let found = mentions(&workspace().join("quorum/core/src"));
    assert!(found.is_empty(), "use a Step of quorum-advice: {found:#?}");
}

/// Checks the subcommands and options at the start of `text`, which follows `qctl`. Returns `None`
/// if the sentence is about the program, and names no command.
fn check_mention(root: &clap::Command, text: &str) -> Option<Result<(), String>> {
    let clause = [
        "\n", "  ", ", ", ". ", "; ", ": ", " (", " | ", " -- ", " '", "`", ")",
    ]
    .iter()
    .fold(text, |text, end| text.split(end).next().unwrap());
    let mut words = clause
        .trim_end_matches(['.', ',', ':', ';'])
        .split(' ')
        .peekable();
    let mut command = root.find_subcommand(words.next()?)?;
    while let Some(below) = words.peek().and_then(|word| command.find_subcommand(word)) {
        command = below;
        words.next();
    }
    let is_plain = |word: &&&str| word.starts_with(|c: char| c.is_ascii_lowercase());
    if let Some(word) = words.peek().filter(is_plain)
        && command.is_subcommand_required_set()
    {
        return Some(Err(format!("there is no subcommand {word}")));
    }
    let options = words.filter_map(|word| word.strip_prefix("--")?.split(['=', '{']).next());
    let mut options = options.filter(|option| !option.is_empty());
    let is_known = |option: &str| {
        command
            .get_arguments()
            .any(|one| one.get_long() == Some(option))
    };
    let unknown = options.find(|option| !is_known(option));
    Some(unknown.map_or(Ok(()), |option| {
        Err(format!("there is no option --{option}"))
    }))
}

#[test]
fn every_command_in_a_message_has_these_subcommands_and_options() {
    let mut root = Cli::command();
    root.build();
    for wrong in ["group strat web", "node evict {name} --force, and wait"] {
        assert!(check_mention(&root, wrong).unwrap().is_err(), "{wrong}");
    }
    let crates = std::fs::read_dir(workspace().join("quorum")).unwrap();
    let crates = crates.map(|entry| entry.unwrap().path());
    let crates =
        crates.chain(["cli", "cli/toolkit", "qlog", "scsi"].map(|one| workspace().join(one)));
    let sources = crates.map(|one| one.join("src")).filter(|one| one.is_dir());
    let (mut checked, mut wrong) = (0, Vec::new());
    for (path, text) in sources.flat_map(|one| mentions(&one)) {
        let Some(result) = check_mention(&root, &text) else {
            continue;
        };
        checked += 1;
        wrong.extend(
            result
                .err()
                .map(|why| format!("{}: {why}: qctl {text}", path.display())),
        );
    }
    assert!(checked > 500, "only {checked} commands were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
