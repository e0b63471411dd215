//! Follows a command through wrappers, variables and scripts to the programs that it runs.
//!
//! The search guards against mistakes. It runs nothing, so it cannot see what a compiled program
//! does, or a script that computes its commands.

use super::tools::{detect_engine, detect_escape, detect_systemd, is_among};
use super::{Delegation, shell};
use crate::tools::SEARCH_PATH;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Words of the shell that can precede a command.
const KEYWORDS: &str = "if then else elif while until do ! export local readonly declare";

/// Programs that run a file of shell code, which needs no `#!`.
const SHELLS: &str = "sh bash dash ash ksh zsh . source";

/// Programs that run some of their arguments as a command.
const WRAPPERS: &str = "exec eval command time env sudo doas su sg runuser setpriv nohup setsid nice \
                        ionice chrt taskset numactl prlimit timeout flock stdbuf xargs chronic tini \
                        dumb-init systemd-cat systemd-inhibit systemd-run busybox ocf_run gosu \
                        daemon daemonize start-stop-daemon";

/// The directories of the distribution's scripts. Some of them, such as `apachectl`, call systemd
/// only when they are run by hand.
const PACKAGED: &str =
    "/bin /sbin /lib /usr/bin /usr/sbin /usr/lib /usr/libexec /usr/share /etc/init.d";

/// Maximum number of bytes that one search reads or expands.
const BYTES_MAX: usize = 4 << 20;

/// Maximum number of bytes read from one script.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;

/// Maximum nesting of scripts.
const DEPTH_MAX: usize = 8;

/// Maximum number of words between a wrapper and its command.
const WRAPPER_WORDS_MAX: usize = 32;

/// Which requests to systemd count as delegated work.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum UnitStarts {
    Ignored,
    Named,
    #[default]
    All,
}

/// Where a command was found.
#[derive(Clone, Copy, Default)]
struct Origin<'a> {
    script: Option<&'a Path>,
    depth: usize,
    unit_starts: UnitStarts,
}

/// The state of one search. By default it reads no files.
#[derive(Debug, Default)]
pub struct Search {
    /// The working directory, if files may be read.
    directory: Option<PathBuf>,
    /// The service whose commands are searched. Its script may start the service itself.
    service: String,
    /// Whether a process counts as delegated if a container takes it out of the command's cgroup.
    is_confined: bool,
    variables: BTreeMap<String, String>,
    visited: BTreeSet<PathBuf>,
    bytes: usize,
}

impl Search {
    /// Creates a search that reads this node's scripts.
    #[must_use]
    pub fn on_this_node(directory: Option<&str>) -> Self {
        Self {
            directory: Some(Path::new("/").join(directory.unwrap_or_default())),
            ..Self::default()
        }
    }

    /// Lets the commands start this service, whose own they are.
    #[must_use]
    pub fn of_service(self, service: &str) -> Self {
        Self {
            service: service.trim_end_matches(".service").to_owned(),
            ..self
        }
    }

    /// Also finds `docker exec`, and `podman` with a cgroup of its own.
    #[must_use]
    pub fn within_cgroup(self) -> Self {
        Self {
            is_confined: true,
            ..self
        }
    }

    /// Searches a command, and those of its arguments that may be shell code.
    pub fn command(&mut self, argv: &[String]) -> Option<Delegation> {
        let origin = Origin::default();
        let mut code = argv.iter().filter(|word| word.contains(' '));
        self.words(argv, origin)
            .or_else(|| code.find_map(|code| self.code(code, origin)))
    }

    /// Searches a command that only prepares a service, and so may start other units.
    pub fn preparation(&mut self, argv: &[String]) -> Option<Delegation> {
        self.words(
            argv,
            Origin {
                unit_starts: UnitStarts::Ignored,
                ..Origin::default()
            },
        )
    }

    /// Searches an agent, or the program of a third-party type.
    pub fn agent(&mut self, path: &Path) -> Option<Delegation> {
        self.code(
            &read_script(path, false)?,
            Origin {
                script: Some(path),
                ..Origin::default()
            },
        )
    }

    fn code(&mut self, code: &str, origin: Origin<'_>) -> Option<Delegation> {
        self.bytes += code.len();
        if origin.depth >= DEPTH_MAX || self.bytes > BYTES_MAX {
            return None;
        }
        let origin = Origin {
            depth: origin.depth + 1,
            ..origin
        };
        shell::commands(code)
            .iter()
            .find_map(|words| self.words(words, origin))
    }

    fn words(&mut self, words: &[String], origin: Origin<'_>) -> Option<Delegation> {
        let begins = words
            .iter()
            .position(|word| !is_among(KEYWORDS, word) && !self.assign(word))?;
        let words = &words[begins..];
        let program = file_name(&words[0]);
        if program == "cd" {
            let target = self.expand(words.get(1)?);
            self.directory = self.locate(&target, origin);
            return None;
        }
        if program == "command" && words.get(1)?.eq_ignore_ascii_case("-v") {
            return None;
        }
        let is_wrapper =
            is_among(WRAPPERS, program) || is_among(SHELLS, program) || words[0].starts_with('$');
        if !is_wrapper {
            return self.call(words, false, origin);
        }
        // Each wrapper has its own options, so any word may begin the command.
        let mut follows_shell = false;
        words
            .iter()
            .enumerate()
            .take(WRAPPER_WORDS_MAX)
            .find_map(|(at, word)| {
                if word.starts_with('-') {
                    return None;
                }
                let is_code =
                    std::mem::replace(&mut follows_shell, is_among(SHELLS, file_name(word)));
                let found = self.call(&words[at..], is_code, origin);
                found.or_else(|| {
                    word.contains([' ', '\n', ';'])
                        .then(|| self.code(word, origin))?
                })
            })
    }

    /// Searches one call of a program. `is_code` says that a shell reads the program's file.
    fn call(&mut self, words: &[String], is_code: bool, origin: Origin<'_>) -> Option<Delegation> {
        let (first, rest) = words.split_first()?;
        let expanded = self.expand(first);
        // A variable can hold a program with some arguments, or with a wrapper.
        if first.starts_with('$') && expanded != *first && expanded.contains(' ') {
            return self.code(&format!("{expanded} {}", rest.join(" ")), origin);
        }
        let program = file_name(&expanded);
        if let Some((found, unit)) = detect_systemd(program, rest) {
            let counts = match origin.unit_starts {
                UnitStarts::Ignored => false,
                UnitStarts::Named => {
                    unit.is_some_and(|unit| unit.trim_end_matches(".service") != self.service)
                }
                UnitStarts::All => true,
            };
            return counts.then_some(found);
        }
        (self.engine(program, rest)).or_else(|| self.file(&expanded, rest, is_code, origin))
    }

    fn engine(&self, program: &str, arguments: &[String]) -> Option<Delegation> {
        let escape = || detect_escape(program, arguments).filter(|_| self.is_confined);
        detect_engine(program, arguments).or_else(escape)
    }

    fn file(
        &mut self,
        name: &str,
        arguments: &[String],
        is_code: bool,
        origin: Origin<'_>,
    ) -> Option<Delegation> {
        let local = (is_code || name.contains('/')).then_some(self.locate(name, origin)?);
        let directories = SEARCH_PATH.split(':').filter(|_| !name.contains('/'));
        let mut paths = local
            .into_iter()
            .chain(directories.map(|one| Path::new(one).join(name)));
        let path = paths.find(|path| path.is_file())?.canonicalize().ok()?;
        let program = path.file_name()?.to_str()?;
        // The name may be a link to a client, and a client may be a script that passes on `"$@"`.
        if is_among("docker docker-compose", program) {
            return self.engine(program, arguments);
        }
        if self.bytes > BYTES_MAX || !self.visited.insert(path.clone()) {
            return None;
        }
        let is_packaged = PACKAGED
            .split(' ')
            .any(|directory| path.starts_with(directory));
        let unit_starts = if is_packaged {
            UnitStarts::Ignored
        } else {
            UnitStarts::Named
        };
        let origin = Origin {
            script: Some(&path),
            unit_starts: unit_starts.min(origin.unit_starts),
            depth: origin.depth,
        };
        self.code(&read_script(&path, is_code)?, origin)
    }

    /// Resolves a path. An unknown beginning is taken for the script's directory, which is what
    /// `$(dirname "$0")` and its variants yield.
    fn locate(&self, path: &str, origin: Origin<'_>) -> Option<PathBuf> {
        let directory = self.directory.as_ref()?;
        Some(match origin.script.and_then(Path::parent) {
            Some(home) if path.starts_with('$') => {
                home.join(path.split_once('/').unwrap_or_default().1)
            }
            Some(_) | None => directory.join(path),
        })
    }

    /// Records `word` if it has the form `NAME=VALUE`, and returns whether it has.
    pub fn assign(&mut self, word: &str) -> bool {
        let Some((name, value)) = word
            .split_once('=')
            .filter(|(name, _)| name.chars().all(is_in_name))
        else {
            return false;
        };
        let value = self.expand(value);
        self.variables.insert(name.to_owned(), value);
        true
    }

    /// Replaces a variable at the beginning of `word` by its last value or its default.
    fn expand(&mut self, word: &str) -> String {
        let expanded = word
            .strip_prefix('$')
            .filter(|_| self.bytes <= BYTES_MAX)
            .and_then(|text| {
                let (name, rest) = match text.strip_prefix('{') {
                    Some(braced) => braced.split_once('}')?,
                    None => text.split_at(text.find(|c| !is_in_name(c)).unwrap_or(text.len())),
                };
                let (name, default) = name.split_once(":-").unwrap_or((name, "$"));
                Some(format!(
                    "{}{rest}",
                    self.variables.get(name).map_or(default, String::as_str)
                ))
            });
        self.bytes += expanded.as_ref().map_or(0, String::len);
        expanded.unwrap_or_else(|| word.to_owned())
    }
}

const fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Reads a file that begins with `#!`, or any text file if a shell runs it.
fn read_script(path: &Path, is_code: bool) -> Option<String> {
    let mut file = path.is_file().then(|| File::open(path).ok())??;
    let mut script = vec![0; 4];
    file.read_exact(&mut script).ok()?;
    let is_script = script.starts_with(b"#!") || is_code && script != b"\x7fELF";
    is_script.then(|| file.take(SCRIPT_BYTES_MAX).read_to_end(&mut script).ok())??;
    Some(String::from_utf8_lossy(&script).into_owned())
}
