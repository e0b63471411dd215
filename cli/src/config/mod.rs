//! `qctl config`: reads and writes keys in the cluster's database.

mod apply;
mod halted_updates;
pub(crate) mod simulate;
mod watch;

use crate::client::change::Change;
use crate::client::reads::Read;
use crate::client::settings::parse_name_value;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use quorum_api::requests::{DeleteConfig, GetConfig, SetConfig};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};

/// `qctl config`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Applications can store their own keys under apps/.

Examples:
  qctl config export > alpha.toml
  qctl config apply alpha.toml
  qctl config set apps/shop/limit=100
  qctl config list groups/web
  qctl config watch apps/shop")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Print the value of a key
    #[command(after_help = "\
Examples:
  qctl config get apps/shop/limit")]
    Get(Key),
    /// Set keys, all of them or none
    #[command(after_help = "\
Examples:
  qctl config set apps/shop/limit=100 apps/shop/mode=open")]
    Set(Set),
    /// Delete a key; for an alert or an application's key, also everything below it
    Delete(Delete),
    /// List the keys below a key, with their values
    #[command(after_help = "\
Examples:
  qctl config list groups/web")]
    List(Below),
    /// Print the values at and below a key, and then each change
    Watch(watch::Args),
    /// Print the whole configuration as a file, without state and secrets
    Export(apply::Export),
    /// Show what a file would change, and change it with --yes
    Apply(apply::Args),
    /// Show what a file would run, without a cluster
    Simulate(simulate::Args),
}

#[derive(clap::Args, Debug)]
struct Key {
    /// The key, such as apps/shop/limit
    key: String,
    #[command(flatten)]
    read: Read,
}

#[derive(clap::Args, Debug)]
struct Below {
    /// The key (default: all keys)
    key: Option<String>,
    #[command(flatten)]
    read: Read,
}

#[derive(clap::Args, Debug)]
struct Set {
    /// Keys and their values
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_name_value)]
    entries: Vec<(String, String)>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Delete {
    /// The key
    key: String,
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Get(Key { key, read }) => {
                let values = read.ask(context, &GetConfig { below: key.clone() })?;
                let Some(value) = values.get(&key) else {
                    let message = format!("key {key} is not set");
                    let next = if values.is_empty() {
                        "qctl config list".to_owned()
                    } else {
                        format!("qctl config list {key}   (lists the keys under it)")
                    };
                    return Err(Failure::new(Exit::NoSuch, message, next));
                };
                let one = BTreeMap::from([(key, value.clone())]);
                context.output.report(&Values(one, true))?;
                Ok(Exit::Done)
            }
            Verb::List(Below { key, read }) => {
                let below = key.unwrap_or_default();
                let values = read.ask(context, &GetConfig { below })?;
                context.output.report(&Values(values, false))?;
                Ok(Exit::Done)
            }
            Verb::Watch(args) => args.run(context),
            Verb::Export(args) => args.run(context),
            Verb::Apply(args) => args.run(context),
            Verb::Simulate(args) => args.run(context),
            Verb::Set(Set { entries, change }) => {
                let entries = entries.into_iter().collect();
                change.submit_and_print(context, &SetConfig { entries })
            }
            Verb::Delete(Delete { key, change }) => {
                change.submit_and_print(context, &DeleteConfig { key })
            }
        }
    }
}

/// Values by key. The boolean is true if the user requested a single value, which is printed
/// without its key.
struct Values(BTreeMap<String, String>, bool);

/// Keys of the cluster's database.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ValuesDocument<'a> {
    /// Each value by its key.
    values: &'a BTreeMap<String, String>,
}

impl Report for Values {
    fn schema(&self) -> &'static str {
        "cluster-config"
    }

    fn json(&self) -> Value {
        json!(ValuesDocument { values: &self.0 })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        for (key, value) in &self.0 {
            if self.1 {
                writeln!(page, "{value}")?;
            } else {
                writeln!(page, "{key}={value}")?;
            }
        }
        Ok(())
    }
}
