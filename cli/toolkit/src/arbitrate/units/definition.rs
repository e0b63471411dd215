//! Finds the `qctl arbitrate` commands of a service in the output of `systemctl show`.
//!
//! That output has no quotes in a command line, so an argument with blanks becomes several.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The properties that describe a service's commands.
pub(super) const PROPERTIES: &str = "Id,ExecStart,Environment,EnvironmentFiles,WorkingDirectory";

/// The search path that systemd gives a service.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

type Environment = BTreeMap<String, String>;

/// One `qctl arbitrate`, as systemd would start it.
pub(super) struct Invocation {
    pub(super) unit: String,
    /// The global options before the word `arbitrate`.
    pub(super) before: Vec<String>,
    /// The arguments after it.
    pub(super) after: Vec<String>,
    pub(super) environment: Environment,
    pub(super) directory: PathBuf,
}

impl Invocation {
    /// Returns the invocations among the properties of one unit.
    pub(super) fn all_of(properties: &str) -> Vec<Self> {
        let invocation = |start: &str| {
            let (_, line) = start.split_once(" argv[]=")?;
            let (line, _) = line.rsplit_once(" ; ignore_errors=")?;
            let mut words = line.split(' ');
            words
                .next()
                .filter(|program| Path::new(program).ends_with("qctl"))?;
            let environment = environment(properties);
            let words = Vec::from_iter(words.flat_map(|word| expand(word, &environment)));
            let mut options = words.iter().take_while(|word| *word != "--");
            let at = options.position(|word| word == "arbitrate")?;
            let directory = values(properties, "WorkingDirectory")
                .map(PathBuf::from)
                .next();
            Some(Self {
                unit: values(properties, "Id").next()?.to_owned(),
                before: words[..at].to_vec(),
                after: words[at + 1..].to_vec(),
                environment,
                directory: directory.filter(|it| it.is_dir()).unwrap_or("/".into()),
            })
        };
        values(properties, "ExecStart")
            .filter_map(invocation)
            .collect()
    }
}

fn values<'a>(properties: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = properties.lines();
    lines.filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
}

/// Returns the unit's variables. Its files override its setting `Environment`.
fn environment(properties: &str) -> Environment {
    let mut environment = Environment::from([("PATH".into(), DEFAULT_PATH.into())]);
    for setting in values(properties, "Environment").flat_map(split) {
        let assignment = setting.split_once('=');
        environment.extend(assignment.map(|(name, value)| (name.into(), value.into())));
    }
    for file in values(properties, "EnvironmentFiles") {
        let path = file.rsplit_once(" (").map_or(file, |(path, _)| path);
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let text = text.replace("\\\n", "");
        let lines = text.lines().map(str::trim);
        let lines = lines.filter(|line| !line.starts_with(['#', ';']));
        for (name, value) in lines.filter_map(|line| line.split_once('=')) {
            let value = if value.starts_with(['"', '\'']) {
                split(value).join(" ")
            } else {
                value.to_owned()
            };
            environment.insert(name.trim().to_owned(), value);
        }
    }
    environment
}

/// Substitutes variables as systemd does: `$NAME` gives any number of words, and `${NAME}` is part
/// of one.
fn expand(word: &str, environment: &Environment) -> Vec<String> {
    match word.strip_prefix('$') {
        Some(name) if !name.starts_with(['{', '$']) => {
            environment.get(name).map_or_else(Vec::new, |it| split(it))
        }
        Some(_) | None => {
            let mut pieces = word.split("${");
            let first = pieces.next().unwrap_or_default().to_owned();
            vec![pieces.fold(first, |done, piece| {
                let (name, rest) = piece.split_once('}').unwrap_or((piece, ""));
                done + environment.get(name).map_or("", String::as_str) + rest
            })]
        }
    }
}

fn split(text: &str) -> Vec<String> {
    shlex::split(text).unwrap_or_else(|| text.split_whitespace().map(str::to_owned).collect())
}
