//! `qctl alert`: programs and URLs that are notified of events. Alerts are stored as keys under
//! `alerts/`.

use crate::client::change::Change;
use crate::client::host::Host;
use crate::client::settings::{parse_name_value, validate_key_segment};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{ERROR_STYLE, HEALTHY_STYLE, Report};
use quorum_api::requests::{AlertTest, DeleteConfig, SetConfig, TestAlerts};
use quorum_core::views::fields_of;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

/// Timeout for testing an alert. The alert's program and its URL may take 30 seconds each.
const TEST_TIMEOUT: Duration = Duration::from_secs(75);

/// `qctl alert`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
An alert runs a program, or posts JSON to a URL. The URL is stored in a file on
each node, because chat webhook URLs contain a secret.

events=conditions is recommended: it reports when a problem in qctl status
begins and ends, with one message for each cause. Without events=, a URL gets
the urgent events: each failure, a cluster at risk, a lost quorum, and their
ends. A program then also gets every start and stop.

Examples:
  qctl alert set chat url_file=/etc/qctl/chat.url events=conditions
  qctl alert set mail program=/usr/local/bin/alert-mail to=ops@example.com
  qctl alert test chat --all-nodes")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// List all alerts with their settings
    List(Host),
    /// Create or change an alert
    #[command(visible_aliases = ["add", "create"])]
    #[command(after_help = "\
Examples:
  qctl alert set chat url_file=/etc/qctl/chat.url events=conditions")]
    Set(Set),
    /// Remove an alert
    #[command(visible_alias = "delete")]
    Remove(Remove),
    /// Send a test event; exits with 36 if it was not delivered
    #[command(after_help = "\
Examples:
  qctl alert test chat --all-nodes")]
    Test(Test),
}

#[derive(clap::Args, Debug)]
struct Set {
    /// The alert
    alert: String,
    /// program=, url_file=, to=, events=, and parameters/NAME= for a variable of the program
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_name_value)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Remove {
    /// The alert
    alert: String,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Test {
    /// The alert (default: all alerts)
    alert: Option<String>,
    /// Send a test event from every online node, not only from this one
    #[arg(long)]
    all_nodes: bool,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::List(host) => {
                host.warn_if_stale(context);
                context.output.report(&Alerts::of(&host)?)?;
                Ok(Exit::Done)
            }
            Verb::Set(set) => set.run(context),
            Verb::Remove(Remove { alert, change }) => {
                let key = format!("alerts/{}", validate_key_segment(&alert)?);
                change.submit_and_print(context, &DeleteConfig { key })
            }
            Verb::Test(Test {
                alert,
                all_nodes,
                host,
            }) => {
                let tests = host.ask(&TestAlerts { alert, all_nodes }, TEST_TIMEOUT)?;
                let are_sent = tests.iter().all(|test| test.error.is_none());
                context.output.report(&AlertTestResults(tests))?;
                Ok(if are_sent { Exit::Done } else { Exit::No })
            }
        }
    }
}

impl Set {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let alert = validate_key_segment(&self.alert)?;
        let mut entries = BTreeMap::new();
        for (name, value) in &self.settings {
            validate_setting(name, value)?;
            entries.insert(format!("alerts/{alert}/{name}"), value.clone());
        }
        let mut all = self.change.host.config(&format!("alerts/{alert}"))?;
        all.extend(entries.clone());
        let has = |name: &&str| {
            let value = all.get(&format!("alerts/{alert}/{name}"));
            value.is_some_and(|value| !value.is_empty())
        };
        if !["program", "url_file"].iter().any(has) {
            let message = format!("the alert {alert} needs program= or url_file=");
            return Err(Failure::usage(message, "qctl alert --help"));
        }
        if has(&"program") && !has(&"events") && !context.output.is_json() {
            context.output.message(&format!(
                "{alert} gets every start and stop, planned ones too. If it wakes somebody: \
                 qctl alert set {alert} events=urgent"
            ));
        }
        self.change
            .submit_and_print(context, &SetConfig { entries })
    }
}

/// Validates a setting. Errors never include the value, which may be a secret URL.
fn validate_setting(name: &str, value: &str) -> Result<(), Failure> {
    let is_path = value.is_empty() || value.starts_with('/');
    if name == "url" || name == "url_file" && !is_path {
        return Err(Failure::usage(
            "cannot store the URL in the database, where every user could read it; set \
             url_file to the absolute path of a file that contains the URL",
            "on each node, save the URL in /etc/qctl/chat.url, readable only by root; then set \
             url_file=/etc/qctl/chat.url",
        ));
    }
    let known: Vec<&str> = fields_of("alerts").iter().map(|one| one.name).collect();
    if known.contains(&name) || name.starts_with("parameters/") {
        return Ok(());
    }
    let known = known.join(", ");
    let message =
        format!("unknown alert setting {name:?}; valid settings: {known} and parameters/NAME");
    Err(Failure::usage(message, "qctl alert --help"))
}

/// The settings of each alert.
struct Alerts(BTreeMap<String, BTreeMap<String, String>>);

impl Alerts {
    fn of(host: &Host) -> Result<Self, Failure> {
        let mut alerts: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
        for (key, value) in host.config("alerts")? {
            if let Some((alert, name)) = key
                .strip_prefix("alerts/")
                .and_then(|rest| rest.split_once('/'))
            {
                let settings = alerts.entry(alert.to_owned()).or_default();
                settings.insert(name.to_owned(), value);
            }
        }
        Ok(Self(alerts))
    }
}

/// The alerts of a cluster.
#[derive(Serialize, JsonSchema)]
pub(crate) struct AlertsDocument<'a> {
    /// The settings of each alert, by its name.
    alerts: &'a BTreeMap<String, BTreeMap<String, String>>,
}

impl Report for Alerts {
    fn schema(&self) -> &'static str {
        "cluster-alerts"
    }

    fn json(&self) -> Value {
        json!(AlertsDocument { alerts: &self.0 })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.0.is_empty() {
            return writeln!(
                page,
                "no alerts are configured; for examples: qctl alert --help"
            );
        }
        for (alert, settings) in &self.0 {
            writeln!(page, "{alert}")?;
            for (name, value) in settings {
                writeln!(page, "  {name}={value}")?;
            }
        }
        Ok(())
    }
}

struct AlertTestResults(Vec<AlertTest>);

/// The results of sending a test event through alerts.
#[derive(Serialize, JsonSchema)]
pub(crate) struct TestsDocument<'a> {
    tests: &'a [AlertTest],
}

impl Report for AlertTestResults {
    fn schema(&self) -> &'static str {
        "cluster-alert-test"
    }

    fn json(&self) -> Value {
        json!(TestsDocument { tests: &self.0 })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        for test in &self.0 {
            let (alert, node) = (&test.alert, &test.node);
            match &test.error {
                None => writeln!(
                    page,
                    "{HEALTHY_STYLE}sent{HEALTHY_STYLE:#}      {alert}, from {node}"
                )?,
                Some(why) => writeln!(
                    page,
                    "{ERROR_STYLE}NOT SENT{ERROR_STYLE:#}  {alert}, from {node}: {why}"
                )?,
            }
        }
        Ok(())
    }
}
