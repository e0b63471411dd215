//! `qctl access`: manages remote access to the console and the HTTP API, including the access
//! tokens.

use crate::client::change::Change;
use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::Report;
use qctl_toolkit::common::table::{Column, Table};
use quorum_api::requests::{
    Access, CloseAccess, GetAccess, GrantAccess, May, OpenAccess, RevokeAccess,
};
use quorum_core::times::text::whole_ms;
use quorum_service::http::{new_token, token_hash};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// `qctl access`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Nodes do not accept connections from browsers or scripts until access is opened.
You do not need to open access to use --ssh from a laptop.

Examples:
  qctl access open --network eth0
  qctl access grant wall --may look
  qctl access grant anna --may operate --group web,db --for 90d
  qctl access list
  qctl access revoke anna")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Make every node serve HTTPS on its own address
    Open(Open),
    /// Stop serving HTTPS; the tokens are kept
    Close(Close),
    /// Create a token, and print it once
    Grant(Grant),
    /// List this node's URLs and all tokens
    List(Host),
    /// Revoke a token and end its sessions
    Revoke(Revoke),
}

#[derive(clap::Args, Debug)]
#[command(after_help = "\
Each node generates its own certificate, /etc/qctl/https.crt, unless you specify
one. The files you specify are read on every node, and reloaded when renewed.
An expired certificate never replaces a valid one.
Running the command again replaces all of these settings.")]
struct Open {
    /// Listen only on this cluster network (default: the addresses that the nodes use for each
    /// other)
    #[arg(long, value_name = "NETWORK")]
    network: Option<String>,
    /// The TCP port
    #[arg(long, default_value_t = OpenAccess::PORT, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Additional host names to include in the nodes' own certificates
    #[arg(
        long = "host",
        value_name = "NAME",
        value_delimiter = ',',
        conflicts_with = "certificate"
    )]
    hosts: Vec<String>,
    /// The certificate chain in PEM, by its absolute path on every node
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<String>,
    /// The certificate's private key in PEM
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<String>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Close {
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "\
Rights:
  look        read everything except secrets
  operate     also start, stop, move, hold and pause
  administer  everything; equivalent to root on every node

Only the token is printed on standard output. The cluster stores only its hash.")]
struct Grant {
    /// The token's name, shown in the log and in events
    name: String,
    /// look, operate or administer
    #[arg(long, value_name = "RIGHT")]
    may: May,
    /// Operate only these groups
    #[arg(long = "group", value_name = "GROUP", value_delimiter = ',')]
    groups: Vec<String>,
    /// Expire the token after this time, such as 90d (default: valid until revoked)
    #[arg(long = "for", value_name = "DURATION", value_parser = qctl_toolkit::common::args::parse_positive_duration)]
    span: Option<Duration>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Revoke {
    /// The name of the token
    name: String,
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Open(open) => open.run(context),
            Verb::Close(Close { change }) => change.submit_and_print(context, &CloseAccess {}),
            Verb::Grant(grant) => grant.run(context),
            Verb::List(host) => {
                let details = host.ask(&GetAccess::default(), QUERY_TIMEOUT)?;
                context.output.report(&AccessListing(details))?;
                Ok(Exit::Done)
            }
            Verb::Revoke(Revoke { name, change }) => {
                change.submit_and_print(context, &RevokeAccess { name })
            }
        }
    }
}

impl Open {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let open = OpenAccess {
            port: self.port,
            network: self.network,
            hosts: self.hosts,
            certificate: self.certificate,
            key: self.key,
        };
        if !self.change.should_wait() {
            return self.change.submit_and_print(context, &open);
        }
        self.change.submit(context, &open)?;
        let until = Instant::now() + QUERY_TIMEOUT;
        let details = loop {
            let details = self.change.host.ask(&GetAccess::default(), QUERY_TIMEOUT)?;
            if details.listening.is_some() || Instant::now() >= until {
                break details;
            }
            std::thread::sleep(Duration::from_millis(20));
        };
        let access = &details;
        if let Some(trouble) = access.listening.iter().flat_map(|one| &one.troubles).next() {
            let message = format!(
                "remote access is open, but {} reports a problem: {trouble}",
                access.seen_by
            );
            let next =
                "fix the problem (the node retries automatically), or run: qctl access close";
            return Err(Failure::new(Exit::CannotOpen, message, next).outcome(Outcome::Done));
        }
        context.output.report(&AccessListing(details))?;
        Ok(Exit::Done)
    }
}

impl Grant {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let token = new_token()
            .map_err(|why| Failure::new(Exit::CannotOpen, why.to_string(), "try again"))?;
        let grant = GrantAccess {
            name: self.name,
            sha256: token_hash(&token),
            may: self.may,
            groups: self.groups,
            for_ms: self.span.map(whole_ms),
        };
        self.change.submit(context, &grant)?;
        let name = grant.name;
        if !context.output.is_json() {
            context
                .output
                .message(&format!("token for {name} (it will not be shown again):"));
        }
        context.output.report(&Granted { name, token })?;
        Ok(Exit::Done)
    }
}

/// A new token for HTTPS. It is printed once.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Granted {
    name: String,
    #[schemars(pattern("^qctl_[A-Za-z0-9_-]{43}$"))]
    token: String,
}

impl Report for Granted {
    fn schema(&self) -> &'static str {
        "cluster-token"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page, "{}", self.token)
    }
}

struct AccessListing(Access);

impl Report for AccessListing {
    fn schema(&self) -> &'static str {
        "cluster-access"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Access {
            seen_by,
            open,
            listening,
            tokens,
            ..
        } = &self.0;
        match open {
            Some(open) => writeln!(
                page,
                "access is open: every node listens on port {}",
                open.port
            )?,
            None => writeln!(page, "access is closed. To open it: qctl access open")?,
        }
        if let Some(listening) = listening {
            let cluster_url = self.0.cluster_url.as_ref();
            let own = listening
                .urls
                .iter()
                .filter(|url| Some(*url) != cluster_url);
            for line in own.chain(&listening.troubles) {
                writeln!(page, "  {seen_by}: {line}")?;
            }
            if let Some(fingerprint) = &listening.fingerprint {
                writeln!(page, "  SHA-256 of its certificate: {fingerprint}")?;
            }
            if let Some(until) = &self.0.certificate_until {
                writeln!(page, "  its certificate is valid until {until}")?;
            }
            if let Some((url, fingerprint)) = cluster_url.zip(self.0.cluster_fingerprint.as_ref()) {
                writeln!(page, "  the cluster's address: {url}")?;
                writeln!(page, "  SHA-256 while {seen_by} has it: {fingerprint}")?;
            }
        }
        if tokens.is_empty() {
            return writeln!(
                page,
                "no tokens exist. To create one: qctl access grant NAME --may look"
            );
        }
        writeln!(page)?;
        let mut table = Table::new(&[Column::FIT, Column::left(10), Column::left(24)]);
        table.titles(&["NAME", "MAY", "UNTIL", "GROUPS"]);
        for token in tokens {
            let until = if token.expired {
                "expired"
            } else {
                token.until.as_deref().unwrap_or("never expires")
            };
            let groups = if token.groups.is_empty() {
                "all".to_owned()
            } else {
                token.groups.join(",")
            };
            table.row(&[&token.name, &token.may, &until, &groups]);
        }
        table.write(page)
    }
}
