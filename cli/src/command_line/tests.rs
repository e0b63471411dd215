//! Tests of the whole command line, which includes the toolkit's.

mod advice;
mod reference;

use super::{Cli, Full};
use clap::{CommandFactory, Parser};
use clap_complete::Shell;
use qctl_toolkit::command_line::{completion_script, root_command, tables, without_global_options};
use qctl_toolkit::version::PROTOCOL_LEVEL;
use quorum_core::level::Level;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns every visible command with its full name.
fn commands() -> Vec<(String, clap::Command)> {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let mut all = vec![("qctl".to_owned(), root)];
    let mut next = 0;
    while let Some((name, command)) = all.get(next) {
        let subs = command.get_subcommands().filter(|sub| !sub.is_hide_set());
        let subs: Vec<_> = subs
            .map(|sub| (format!("{name} {}", sub.get_name()), sub.clone()))
            .collect();
        all.extend(subs);
        next += 1;
    }
    all
}

#[test]
fn the_command_line_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn after_help_text_fits_80_columns() {
    for (name, command) in commands() {
        let after = command.get_after_help().map(ToString::to_string);
        for line in after.unwrap_or_default().lines() {
            assert!(line.chars().count() <= 80, "{name}: {line}");
        }
    }
}

/// Extracts the `qctl` commands from a shell line, each split into words.
fn qctl_commands(line: &str) -> Vec<Vec<String>> {
    let ends = ["|", "||", "&&", "&", ";", ">", ">>", "<", "2>&1"];
    let words = shlex::split(line).unwrap_or_default();
    let commands = words.split(|word| ends.contains(&word.as_str()));
    let from_program = commands.filter_map(|command| {
        let program = command.iter().position(|word| word == "qctl")?;
        // `qctl` may be preceded by `sudo`, `ssh b` or an environment variable.
        (program <= 2).then(|| command[program..].to_vec())
    });
    from_program.collect()
}

/// Returns the error if `command` does not parse. Words in capitals are placeholders, and `…`
/// marks an omission.
fn parse_error(command: &[String]) -> Option<String> {
    use clap::error::ErrorKind;
    let words = command.iter().map(|word| match word.as_str() {
        "DISK" | "OLD" => "/dev/sdb",
        "KEY" | "VICTIM" | "NEW" => "0x1",
        "PORT" | "SEED" => "1",
        "ID" => "iqn.2026-01.example:a,i,0x800000000001",
        "LOG" | "FILE" => "/var/tmp/file",
        word => word.trim_end_matches(['…', ',', '.']),
    });
    let mut words: Vec<&str> = words.take_while(|word| !word.is_empty()).collect();
    let stands_for_many = |word: &&str| *word == "VERB" || word.contains('|');
    if words.iter().any(stands_for_many) {
        return None;
    }
    let is_cut = words.len() < command.len();
    words.pop_if(|last| is_cut && last.starts_with("--"));
    let why = Cli::try_parse_from(&words).err()?;
    let is_shortened = [
        ErrorKind::MissingRequiredArgument,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ErrorKind::MissingSubcommand,
        ErrorKind::DisplayHelp,
        ErrorKind::DisplayVersion,
    ];
    (!is_shortened.contains(&why.kind())).then(|| format!("{}: {why}", words.join(" ")))
}

/// Extracts the shell lines from a documentation page: `sh` blocks and inline code.
fn shell_lines(page: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for (place, part) in page.split("```").enumerate() {
        if place % 2 == 0 {
            let spans = part.split('`').skip(1).step_by(2);
            lines.extend(spans.map(|span| span.replace("\\|", "|")));
        } else if let Some(block) = part.strip_prefix("sh\n") {
            let whole = block.replace("\\\n", " ");
            lines.extend(whole.lines().map(str::to_owned));
        }
    }
    lines
}

#[test]
fn every_documented_command_parses() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let list = |folder| std::fs::read_dir(folder).into_iter().flatten();
    let folders = list(root.join("docs")).map(|folder| folder.unwrap().path());
    let pages = folders.flat_map(list);
    let mut pages: Vec<_> = pages.map(|page| page.unwrap().path()).collect();
    pages.retain(|page| page.extension().is_some_and(|ending| ending == "md"));
    pages.push(root.join("README.md"));
    let mut lines: Vec<String> = Vec::new();
    for page in pages {
        lines.extend(shell_lines(&std::fs::read_to_string(page).unwrap()));
    }
    assert!(lines.len() > 500, "{}", lines.len());
    for (_, command) in commands() {
        let after = command.get_after_help().map(ToString::to_string);
        let after = after.unwrap_or_default().replace("\\\n", " ");
        let examples = after.lines().filter_map(|line| line.strip_prefix("  "));
        // A run of spaces separates a command from its description.
        let examples = examples.filter(|line| line.starts_with("qctl "));
        lines.extend(examples.map(|line| line.split("   ").next().unwrap().to_owned()));
    }
    let hints = tables::OTHER_TOOLS.iter().chain(tables::SYNONYMS);
    lines.extend(hints.map(|(_, here)| (*here).to_owned()));
    let commands: Vec<Vec<String>> = lines.iter().flat_map(|line| qctl_commands(line)).collect();
    let refused: Vec<String> = commands.iter().filter_map(|one| parse_error(one)).collect();
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}

#[test]
fn help_lists_global_options_separately() {
    for (name, command) in commands() {
        let help = command.clone().render_help().to_string();
        let Some((own, global)) = help.split_once("\nGlobal options:\n") else {
            panic!("{name}: {help}");
        };
        assert!(
            !own.contains("--trace") && global.contains("--trace"),
            "{name}"
        );
    }
}

#[test]
fn no_lazy_command_has_an_alias() {
    // `Lazy` recognises a command only by its name.
    let root = Cli::command();
    let [disk, log] = ["disk", "log"].map(|name| root.find_subcommand(name).unwrap());
    let parents = [&root, disk, log, disk.find_subcommand("pr").unwrap()];
    for command in parents.into_iter().flat_map(clap::Command::get_subcommands) {
        assert_eq!(command.get_all_aliases().next(), None);
    }
}

#[test]
fn help_lists_every_visible_command_once() {
    let root = root_command::<Full>();
    let help = root.clone().render_help().to_string();
    for command in root.get_subcommands() {
        let line = format!("\n  {} ", command.get_name());
        let expected = usize::from(!command.is_hide_set());
        assert_eq!(help.matches(&line).count(), expected, "{line}");
    }
}

#[test]
fn usage_line_omits_global_options() {
    let typed =
        "qctl group move --json --color never --initiator iqn.x --host-files /x --reason why";
    let error = Cli::try_parse_from(typed.split(' ')).err().unwrap();
    let text = without_global_options(&Cli::command(), error).to_string();
    let usage = text.lines().find(|line| line.starts_with("Usage:"));
    assert_eq!(
        usage,
        Some("Usage: qctl group move --reason <TEXT> <GROUP> [NODE]")
    );
}

#[test]
fn completions_include_values_and_omit_hidden_items() {
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        let text = String::from_utf8(completion_script(&Cli::command(), shell)).unwrap();
        for offered in ["we-ro", "classic", "one-registration", "preempt", "events"] {
            assert!(text.contains(offered), "{shell}: {offered}");
        }
        for hidden in [
            quorum_arbiter::keeper::ROLE,
            "host-files",
            "--fault",
            "-l fault",
        ] {
            assert!(!text.contains(hidden), "{shell}: {hidden}");
        }
    }
}

#[test]
fn fish_completes_subcommands_options_and_values() {
    if Command::new("fish").arg("--version").output().is_err() {
        return test_support::skip("it needs fish");
    }
    let script = completion_script(&Cli::command(), Shell::Fish);
    let offered = |line: &str| {
        let mut fish = Command::new("fish")
            .args([
                "--no-config",
                "-c",
                &format!("source; complete -C '{line}'"),
            ])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        fish.stdin.take().unwrap().write_all(&script).unwrap();
        let fish = fish.wait_with_output().unwrap();
        assert!(fish.stderr.is_empty(), "{line}: {fish:?}");
        let lines = String::from_utf8(fish.stdout).unwrap();
        let names = lines.lines().filter_map(|line| line.split('\t').next());
        names.map(str::to_owned).collect::<Vec<_>>()
    };
    for (line, wanted, unwanted) in [
        ("qctl ", "disk", "pr"),
        ("qctl disk pr ", "register", "disk"),
        ("qctl disk pr register --", "--aptpl", "--victim"),
        ("qctl --json disk pr reserve emu:a --type ", "we-ro", "disk"),
        ("qctl arbitrate emu:a --profile ", "classic", "we-ro"),
        ("qctl completions ", "fish", "disk"),
    ] {
        let offered = offered(line);
        let has = |word: &str| offered.iter().any(|one| one == word);
        assert!(has(wanted) && !has(unwanted), "{line}: {offered:?}");
    }
}

#[test]
fn version_prints_the_newest_level() {
    assert_eq!(PROTOCOL_LEVEL, Level::NEWEST.number());
}
