//! The remote access settings in the database, and the requests that change them.
//!
//! ```text
//!   access/https/{port, network, hosts, certificate, key}
//!   tokens/NAME/{sha256, may, groups, until_ms}
//! ```
//!
//! An entry that cannot be parsed grants nothing.

use crate::base::changes::ParsedChange;
use crate::base::client::{Ask, Verb as Method, not_found_error};
use crate::base::journal::{NewJournalEvent, time_text};
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, clock};
use crate::http::{HttpsServer, ListenSettings, Policy, Token};
use crate::membership::leaving;
use crate::membership::links::Links;
use quorum_api::admin::Problem;
use quorum_api::extensible::Fields;
use quorum_api::requests::{
    Access, CLUSTER_ADDRESS_GROUP, Caller, Grant, GrantAccess, Listening, May, OpenAccess,
    RevokeAccess,
};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::{Verb, code};
use quorum_core::database::{Database, Value};
use quorum_core::views::check_name;
use quorum_core::{Step, advice};
use rustls::pki_types::ServerName;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

const HTTPS_KEY: &str = "access/https";
const TOKENS_KEY: &str = "tokens";

/// Maximum number of tokens. Every node reads all of them after each change to the cluster.
const TOKENS_MAX: usize = 256;

/// How long a node without a lease, which cannot learn of a revocation, still accepts tokens.
const TOKENS_WITHOUT_LEASE: Duration = Duration::from_mins(15);

/// Returns when this node stops accepting tokens, if it has no lease.
fn token_deadline(cx: &Context) -> Option<Instant> {
    let lapsed_at = cx.lease_lapsed_at.max(cx.node.lease().acts_until);
    (!cx.node.lease().acts(now())).then(|| lapsed_at.max(cx.started) + TOKENS_WITHOUT_LEASE)
}

/// Tells the HTTPS server when that deadline passes, and when a new lease lifts it.
#[derive(Default)]
pub(crate) struct TokenDeadline {
    has_passed: bool,
}

impl Part for TokenDeadline {
    type Uses<'a> = (&'a Links, &'a HttpsServer);

    fn handle(&mut self, cx: &mut Context, (links, https): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let has_passed = token_deadline(cx).is_some_and(|at| wait.has_passed(at));
        if std::mem::replace(&mut self.has_passed, has_passed) != has_passed {
            apply_access(cx, links, https);
        }
        wait.on(Topics::STANDING);
    }
}

/// Derives the HTTPS policy from the database and this host's addresses, and passes it to the HTTPS
/// server.
pub(crate) fn apply_access(cx: &Context, links: &Links, https: &HttpsServer) {
    let database = cx.node.replica().database();
    let node = cx.name_of(cx.me);
    let open = settings(database);
    let listen = open.map(|open| ListenSettings {
        addresses: https_addresses(cx, links, &open),
        floating: cluster_address(cx, &open),
        hosts: [vec![node.clone()], open.hosts].concat(),
        files: (open.certificate.zip(open.key)).map(|(chain, key)| (chain.into(), key.into())),
    });
    let tokens = tokens(database).collect();
    https.apply(Policy {
        node,
        listen,
        tokens,
        is_outdated: token_deadline(cx).is_some_and(|at| now() >= at),
    });
}

/// Returns the HTTPS listen addresses: this node's address on the configured network, or by
/// default the addresses at which other nodes reach it.
fn https_addresses(cx: &Context, links: &Links, open: &OpenAccess) -> Vec<SocketAddr> {
    let mut own: Vec<IpAddr> = cx.seat.listen.iter().map(SocketAddr::ip).collect();
    if let Some(network) = &open.network {
        let network = cx.node.views().networks.get(network);
        let on_host = links.on_host.iter().filter(|one| !one.is_single);
        let mut all = own.into_iter().chain(on_host.map(|one| one.address));
        own =
            Vec::from_iter(all.find(|one| network.is_some_and(|network| network.prefix.has(*one))));
    }
    own.into_iter()
        .map(|one| SocketAddr::new(one, open.port))
        .collect()
}

/// Returns the cluster's address, unless access is limited to a network that does not contain it.
fn cluster_address(cx: &Context, open: &OpenAccess) -> Option<SocketAddr> {
    let views = cx.node.views();
    let group = views.groups.get(CLUSTER_ADDRESS_GROUP)?;
    // With other resources, the group is a service that only happens to have this name.
    let resource = group.resources.get("address");
    let address = resource.filter(|_| group.resources.len() == 1)?.address()?;
    let contains = |name| {
        views
            .networks
            .get(name)
            .is_some_and(|one| one.prefix.has(address))
    };
    let is_allowed = open.network.as_ref().is_none_or(contains);
    is_allowed.then(|| SocketAddr::new(address, open.port))
}

pub(crate) fn show_access(cx: &Context, https: &HttpsServer, ask: Ask) {
    let (database, wall_ms) = (cx.node.replica().database(), clock().clock.wall_ms);
    let grants = tokens(database).map(|(_, token)| Grant {
        expired: !token.is_valid(wall_ms),
        until: token.until_ms.map(time_text),
        name: token.caller.name,
        may: token.caller.may,
        groups: token.caller.groups,
    });
    let (cluster_url, cluster_fingerprint) = https.floating().unzip();
    let certificate_until = https
        .certificate()
        .map(|one| time_text(one.served.until_ms));
    ask.reply.answer(Access::from(Fields::<Access> {
        seen_by: cx.name_of(cx.me),
        open: settings(database),
        listening: https.listening(),
        tokens: grants.collect(),
        certificate_until,
        cluster_url,
        cluster_fingerprint,
    }));
}

/// Returns an error if this node must currently refuse remote requests. A node without a lease may
/// have missed the revocation of a token. A node outside the cluster will never learn of a
/// revocation.
pub(crate) fn remote_refusal(cx: &Context, ask: &Ask) -> Option<Problem> {
    if !ask.is_remote() {
        return None;
    }
    if cx.node.has_left() {
        return Some(leaving::has_left_error(cx));
    }
    if cx.is_shut_out() {
        return Some(leaving::evicted_error(cx));
    }
    (ask.verb == Method::Post && !cx.node.lease().acts(now())).then(|| {
        let what = "this node cannot verify the token because it cannot reach the owner of the quorum disk";
        Problem::new(2, what, "try again, ask another node, or use qctl on the node itself")
    })
}

pub(crate) fn revoke_access(cx: &Context, request: RevokeAccess) -> ParsedChange {
    let name = request.name;
    // Check that the token exists, so that a mistyped name does not look like a successful
    // revocation.
    let mut names = cx.node.replica().database().names_below(TOKENS_KEY);
    if cx.node.lease().acts(now()) && !names.any(|one| one == name) {
        let what = format!("token {name} does not exist");
        return Err(Problem::new(code::NO_SUCH, what, Step::list_tokens()));
    }
    let key = format!("{TOKENS_KEY}/{name}");
    Ok((Verb::DeleteConfig { key }, None))
}

pub(crate) fn close_access() -> ParsedChange {
    let key = HTTPS_KEY.to_owned();
    Ok((Verb::DeleteConfig { key }, None))
}

pub(crate) fn open_access(cx: &Context, open: OpenAccess) -> ParsedChange {
    let usage_error = |what: String| Problem::new(code::USAGE, what, Step::open_access_help());
    let networks = &cx.node.views().networks;
    if let Some(network) = open
        .network
        .as_ref()
        .filter(|one| !networks.contains_key(*one))
    {
        return Err(not_found_error("network", network));
    }
    if let Some(host) = open
        .hosts
        .iter()
        .find(|one| ServerName::try_from(one.as_str()).is_err())
    {
        return Err(usage_error(format!(
            "{host:?} is neither a host name nor an address"
        )));
    }
    match (&open.certificate, &open.key) {
        (None, None) => {}
        (Some(chain), Some(key)) if [chain, key].iter().all(|one| Path::new(one).is_absolute()) => {
        }
        _ => {
            return Err(usage_error(
                "specify both the certificate and its key as absolute paths".into(),
            ));
        }
    }
    let fields = [
        ("port", open.port.to_string()),
        ("network", open.network.unwrap_or_default()),
        ("hosts", open.hosts.join(",")),
        ("certificate", open.certificate.unwrap_or_default()),
        ("key", open.key.unwrap_or_default()),
    ];
    Ok((set_fields_verb(HTTPS_KEY, fields), None))
}

pub(crate) fn grant_access(cx: &Context, grant: GrantAccess) -> ParsedChange {
    let GrantAccess {
        name,
        sha256,
        may,
        groups,
        for_ms,
    } = grant;
    let usage_error = |what: String| Problem::new(code::USAGE, what, Step::grant_token_help());
    check_name(&name).map_err(|why| usage_error(format!("the name of the token {why}")))?;
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if sha256.len() != 64 || !sha256.bytes().all(is_digit) {
        return Err(usage_error(
            "sha256 must be 64 lower-case hexadecimal digits".into(),
        ));
    }
    if !groups.is_empty() && may != May::Operate {
        return Err(usage_error(format!(
            "only `operate` can be limited to groups, not `{may}`"
        )));
    }
    let is_known = |name: &str| {
        cx.node
            .views()
            .configured_group(name)
            .is_some_and(|one| one.parent().is_none())
    };
    if let Some(group) = groups.iter().find(|group| !is_known(group)) {
        return Err(not_found_error("group", group));
    }
    let wall_ms = clock().clock.wall_ms;
    let present: Vec<_> = tokens(cx.node.replica().database()).collect();
    let is_taken = |(hash, token): &&(String, Token)| {
        *hash == sha256 || token.caller.name == name && token.is_valid(wall_ms)
    };
    if let Some((_, token)) = present.iter().find(is_taken) {
        let name = &token.caller.name;
        let next = advice!(
            "choose another name, or first run: {}",
            Step::revoke_token(name)
        );
        return Err(Problem::new(
            code::REFUSED,
            format!("token {name} already exists"),
            next,
        ));
    }
    if present.len() >= TOKENS_MAX {
        let what = format!("a cluster can have at most {TOKENS_MAX} tokens");
        return Err(Problem::new(
            code::REFUSED,
            what,
            advice!("{}, then revoke unused tokens", Step::list_tokens()),
        ));
    }
    let until_ms = for_ms.map_or(0, |for_ms| wall_ms.saturating_add(for_ms).max(1));
    let fields = [
        ("sha256", sha256),
        ("may", may.to_string()),
        ("groups", groups.join(",")),
        ("until_ms", until_ms.to_string()),
    ];
    Ok((
        set_fields_verb(&format!("{TOKENS_KEY}/{name}"), fields),
        None,
    ))
}

/// Returns the default reason for creating a token, as shown in the log and in events. Listing the
/// changed keys instead would reveal the token's hash.
pub(crate) fn default_reason(ask: &Ask) -> Option<String> {
    let grant: GrantAccess = ask.is::<GrantAccess>().then(|| ask.read().ok())??;
    let reason = format!("permission: {} {}", grant.may, grant.groups.join(", "));
    Some(reason.trim_end().to_owned())
}

/// Returns the journal event for a change of this node's listen addresses.
pub(crate) fn listening_event(listening: &Listening) -> NewJournalEvent {
    let mut parts = listening.troubles.clone();
    parts.push(match &listening.fingerprint {
        Some(fingerprint) if !listening.urls.is_empty() => {
            let urls = listening.urls.join(" and ");
            format!("this node is listening at {urls} with certificate {fingerprint}")
        }
        _ => "this node is not listening for remote requests".to_owned(),
    });
    NewJournalEvent {
        kind: if listening.troubles.is_empty() {
            "access"
        } else {
            "trouble"
        },
        of: vec!["access".to_owned()],
        text: format!("access: {}", parts.join("; ")),
        ..NewJournalEvent::default()
    }
}

/// Sets every field, so that nothing is left of an earlier object of this name.
fn set_fields_verb<const N: usize>(above: &str, fields: [(&str, String); N]) -> Verb {
    let entries = fields.map(|(name, text)| (format!("{above}/{name}"), Value::from(text)));
    Verb::SetConfig {
        entries: entries.into(),
    }
}

fn settings(database: &Database) -> Option<OpenAccess> {
    let get = |name: &str| database.get(&format!("{HTTPS_KEY}/{name}"));
    let text = |name| Some(get(name)?.text()?.to_owned()).filter(|text| !text.is_empty());
    Some(OpenAccess {
        port: u16::try_from(get("port")?.number()?).ok()?,
        network: text("network"),
        hosts: get("hosts")
            .and_then(Value::list)
            .unwrap_or_default()
            .to_vec(),
        certificate: text("certificate"),
        key: text("key"),
    })
}

/// Each complete token, with its hash.
fn tokens(database: &Database) -> impl Iterator<Item = (String, Token)> {
    database.names_below(TOKENS_KEY).filter_map(|name| {
        let get = |field: &str| database.get(&format!("{TOKENS_KEY}/{name}/{field}"));
        let caller = Caller {
            name: name.to_owned(),
            may: get("may")?.text()?.parse().ok()?,
            groups: get("groups")?.list()?.to_vec(),
        };
        let until_ms = u64::try_from(get("until_ms")?.number()?).ok()?;
        let until_ms = (until_ms != 0).then_some(until_ms);
        Some((
            get("sha256")?.text()?.to_owned(),
            Token { caller, until_ms },
        ))
    })
}
