//! `qctl secret`: passwords and keys that the nodes copy among themselves.

mod input;

use crate::client::change::Change;
use crate::client::reads::Read;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{ERROR_STYLE, Report};
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::requests::{GetSecrets, RemoveSecret, SecretList, SetSecret};
use quorum_core::views::check_name;
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl secret`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Every node stores each secret in a file that only root can read. Values never
reach the quorum disk or a witness, and no command prints them.

Examples:
  qctl secret set db < password.txt
  qctl group create shop --secret DB_PASSWORD=db -- /usr/local/bin/shop
  qctl resource set shop.service use_secrets=DB_PASSWORD=db,tls-key")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// List the secrets, the nodes that have them, and what uses them
    List(Read),
    /// Create or replace a secret, with the value from standard input
    ///
    /// The value is UTF-8 text of at most 64 KiB. The line break after a single line is dropped.
    /// Running resources get a new value at their next start.
    #[command(visible_aliases = ["add", "create"])]
    #[command(after_help = "\
Examples:
  qctl secret set db < password.txt")]
    Set(Named),
    /// Remove a secret that nothing uses
    #[command(visible_alias = "delete")]
    Remove(Named),
}

#[derive(clap::Args, Debug)]
struct Named {
    /// The secret's name
    secret: String,
    #[command(flatten)]
    change: Change,
}

impl Named {
    fn name(&self) -> Result<&str, Failure> {
        let invalid = |why| {
            Failure::usage(
                format!("the name of the secret {why}"),
                "qctl secret --help",
            )
        };
        check_name(&self.secret).map_err(invalid)?;
        Ok(&self.secret)
    }
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::List(read) => {
                let list = read.ask(context, &GetSecrets::default())?;
                context.output.report(&ListReport(&list))?;
                Ok(Exit::Done)
            }
            Verb::Set(args) => {
                let name = args.name()?;
                let request = SetSecret::new(name, input::read_value(context, name)?);
                args.change.submit_and_print(context, &request)
            }
            Verb::Remove(args) => args
                .change
                .submit_and_print(context, &RemoveSecret::new(args.name()?)),
        }
    }
}

struct ListReport<'a>(&'a SecretList);

impl Report for ListReport<'_> {
    fn schema(&self) -> &'static str {
        "cluster-secrets"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self(list) = self;
        if list.secrets.is_empty() {
            return writeln!(page, "no secrets are set; for examples: qctl secret --help");
        }
        let mut table = Table::new(&[Column::FIT]);
        for one in &list.secrets {
            let mut facts = Vec::new();
            if !one.stored_on.is_empty() {
                facts.push(format!("on {}", one.stored_on.join(", ")));
            }
            if !one.missing_on.is_empty() {
                let nodes = one.missing_on.join(", ");
                facts.push(styled(ERROR_STYLE, format!("missing on {nodes}")));
            }
            facts.push(match &one.used_by[..] {
                [] => "unused".to_owned(),
                users => format!("used by {}", users.join(", ")),
            });
            table.row(&[&one.name, &facts.join("; ")]);
        }
        table.write(page)
    }
}
