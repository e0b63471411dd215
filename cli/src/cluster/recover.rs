//! `qctl cluster recover`: disaster recovery, which creates a new log from one database replica.

use super::create::wait_for_owner;
use super::log::{RemainingSpace, approve_new_disk, approve_overwrite, make_log};
use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::node::admission::founding_failure;
use crate::node::local_seat::disk_has_wwid;
use crate::node::service;
use crate::node::service_exit::ServiceExit;
use crate::status::advice::shut_out_step;
use crate::status::health;
use crate::witness;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report, WARNING_STYLE};
use qctl_toolkit::disk::admission::Requirements;
use qctl_toolkit::disk::plan::Consent;
use quorum_api::requests::{GiveUpDisks, GoAlone, ReturnToCluster};
use quorum_core::arbitration::Mode;
use quorum_core::ids::Position;
use quorum_net::hosted::DiskName;
use quorum_service::membership::founding::Recovery;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Time within which every live node becomes reachable.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// `qctl cluster recover`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  systemctl stop qctl          on every machine
  qctl disk pr clear DISK --unregistered --holder-times default \\
    --accept-unconfirmed-times --yes
      removes the last owner's keys, if you keep the same disk; name the
      cluster's profile, and on the last owner omit --unregistered if it refuses
  qctl cluster recover --yes   on the node whose copy you recover from
  qctl cluster start           then on the others
  qctl cluster recover --disk /dev/disk/by-id/wwn-0x6001405abc99 --yes
      the same on another disk; the other nodes find it automatically
  qctl cluster recover --disk /dev/mapper/new --without b --yes
      after losing a majority of the disks; b is off, all other nodes must agree
  qctl cluster recover --no-disk --yes
      run everything on this machine until the quorum disk is back

Everything in this copy is kept. Changes that only other nodes have are lost.
Files in the partition after the log are kept.")]
pub(super) struct Args {
    /// The disk for the new log (default: the current quorum disk)
    #[arg(long, value_name = "DISK")]
    disk: Option<String>,
    /// Accept a new quorum disk that forgets its reservation in a power loss
    #[arg(long, requires = "disk")]
    accept_no_aptpl: bool,
    /// Accept a new quorum disk that cannot abort a lost node's writes, which may damage the log
    #[arg(long, requires = "disk")]
    accept_no_barrier: bool,
    /// With --yes, also overwrite a disk of other cluster software, such as SBD or sanlock
    #[arg(long, conflicts_with = "no_disk")]
    accept_shared_content: bool,
    /// The copy to recover from: the file `database` of any node (default: this node's)
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Run the groups on this machine without the quorum disk, until the disk responds again
    #[arg(long, conflicts_with_all = ["disk", "from", "token", "wwid", "dry_run"])]
    no_disk: bool,
    /// For a set of disks: confirm that NODE is off, and will be wiped or invited again before it
    /// next sees a disk
    #[arg(long, value_name = "NODE", conflicts_with = "no_disk")]
    without: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Makes every running node give up the quorum disks, and waits for this machine's service to
    /// exit. Returns the nodes that agreed, or `None` after a dry run.
    fn give_up_disks(&self, context: &mut Context) -> Result<Option<Vec<String>>, Failure> {
        service::ensure_service_running(&self.host)?;
        let mut request = GiveUpDisks {
            without: self.without.clone(),
            binds: false,
            ends: false,
        };
        let replicas =
            retry_during_discovery(context, || self.host.ask(&request, DISCOVERY_TIMEOUT))?.copies;
        let own = self.host.status()?.seen_by;
        let position = |node: &String| replicas.get(node)?.parse::<Position>().ok();
        let newest = replicas.keys().max_by_key(|node| position(node));
        let newer = newest.filter(|node| position(node) > position(&own));
        if let Some(node) = newer.filter(|_| self.from.is_none()) {
            let message = format!("{node} has changes that {own} lacks. Nothing was changed");
            return Err(Failure::new(
                Exit::Unsafe,
                message,
                format!("run the same command on {node}"),
            ));
        }
        if !self.consent.yes {
            let nodes: Vec<&str> = replicas.keys().map(String::as_str).collect();
            let mut message = format!(
                "{} would abandon all current quorum disks and continue with a single disk, using \
                 the database copy on {own}. Running groups are frozen during the recovery",
                nodes.join(" and ")
            );
            for node in &self.without {
                message += &format!(
                    ". If {node} ever reaches a majority of the old disks while cut off from the other \
                     nodes, the same services will run twice"
                );
            }
            if self.consent.dry_run {
                context.output.message(&message);
                return Ok(None);
            }
            return Err(Failure::new(
                Exit::Unsafe,
                message,
                "rerun the command with --yes",
            ));
        }
        request.binds = true;
        let agreed =
            retry_during_discovery(context, || self.host.ask(&request, DISCOVERY_TIMEOUT))?.copies;
        request.ends = true;
        let exit = ServiceExit::watch(&self.host);
        // If the service does not exit, the next step reports that.
        let _may_end_first = self.host.ask(&request, QUERY_TIMEOUT);
        exit.wait(&self.host);
        Ok(Some(agreed.into_keys().collect()))
    }

    /// Checks that every node in the recovered replica has agreed to give up the quorum disks, or
    /// is excluded. This node asked only the nodes in its own replica, and the replica given with
    /// `--from` may list more.
    fn check_all_agree(&self, recovery: &Recovery, agreed: &[String]) -> Result<(), Failure> {
        let is_settled = |node: &str| agreed.iter().chain(&self.without).any(|one| one == node);
        let Some(node) = recovery.nodes().find(|node| !is_settled(node)) else {
            return Ok(());
        };
        Err(Failure::new(
            Exit::Unsafe,
            format!(
                "{node} is listed in the chosen copy of the database but was not contacted, so it might keep using the old quorum disks. No log was written"
            ),
            "run the command on the node that the database copy came from, or first replace this node's copy with the chosen copy",
        ))
    }

    /// Checks the disk for the new log, and returns `false` after a dry run. The admission test
    /// never keeps a cluster from a disk that it already has.
    fn approve_disk(
        &self,
        disk: &str,
        recovery: &mut Recovery,
        consent: &Consent,
        context: &mut Context,
    ) -> Result<bool, Failure> {
        const VERB: &str = "cluster recover";
        if self.accept_no_barrier {
            recovery.accept_no_barrier();
        }
        let cluster = recovery.cluster();
        let set = cluster.disks.iter().flat_map(|set| &set.present);
        let mut wwids = cluster.disk.iter().chain(set.map(|place| &place.wwid));
        let is_own = self.disk.is_none() || wwids.any(|wwid| disk_has_wwid(context, disk, wwid));
        if is_own && !self.accept_no_aptpl {
            return approve_overwrite(VERB, disk, consent, self.accept_shared_content, context);
        }
        let is_scsi2 = cluster.mode.as_deref() == Some(Mode::Spc2.name());
        let needs = Requirements {
            mode: if is_scsi2 {
                Mode::Spc2
            } else {
                Mode::Persistent
            },
            accept_no_aptpl: self.accept_no_aptpl,
            accept_no_barrier: self.accept_no_barrier || is_own,
            holds_log: true,
        };
        let Some(admitted) = approve_new_disk(
            VERB,
            disk,
            needs,
            consent,
            self.accept_shared_content,
            context,
        )?
        else {
            return Ok(false);
        };
        if admitted.lacks_aptpl {
            recovery
                .accept_no_aptpl(admitted.wwid)
                .map_err(|why| founding_failure(&why))?;
        }
        Ok(true)
    }

    /// Creates a new quorum log and starts this machine's service with that log.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if self.no_disk {
            return run_without_disk(context, &self.host, self.consent.yes);
        }
        self.host.use_iscsi_login(context);
        let read = || {
            let recovery = Recovery::new(&self.host.places(), self.from.as_deref());
            recovery.map_err(|why| founding_failure(&why))
        };
        let has_set = match health::fetch(&self.host) {
            Ok(reply) => {
                for one in &reply.conditions {
                    if let Some(next) = shut_out_step(&reply, one) {
                        return Err(Failure::new(Exit::Unsafe, one.text.clone(), next));
                    }
                }
                reply.disks.is_some()
            }
            Err(_) => read()?.has_set(),
        };
        let mut recovery = if has_set {
            let Some(agreed) = self.give_up_disks(context)? else {
                return Ok(Exit::Done);
            };
            let recovery = read()?;
            self.check_all_agree(&recovery, &agreed)?;
            recovery
        } else {
            let recovery = read()?;
            check_no_peer_runs(&recovery)?;
            recovery
        };
        let last = recovery.position();
        let mut consent = self.consent.clone();
        consent.vouches = Some(format!(
            "a new log will be created from this copy of the database, which is at position {last}. If another node is still running, the same services would run twice: only you can confirm that every other node is off or has stopped its service. Switch off any node that hangs: this copy may not know which groups it runs"
        ));
        let disk = self.disk.clone().unwrap_or_else(|| recovery.disk());
        let log = if DiskName::parse(&disk).is_some() {
            witness::prepare_recovery_disk(&recovery, &consent)?
        } else if self.approve_disk(&disk, &mut recovery, &consent, context)? {
            make_log(
                &disk,
                recovery.label(),
                RemainingSpace::Keep(&recovery),
                context,
            )?
        } else {
            return Ok(Exit::Done);
        };
        if !self.without.is_empty() {
            recovery
                .exclude(&self.without)
                .map_err(|why| founding_failure(&why))?;
        }
        let seat = recovery
            .finish(&log)
            .map_err(|why| founding_failure(&why))?;
        service::ensure_service_running(&self.host)?;
        // The operator has stopped the service on all nodes, so do not wait for other nodes or for
        // a network.
        let request = ReturnToCluster {
            alone: true,
            from_disk: false,
        };
        self.host.ask(&request, QUERY_TIMEOUT)?;
        wait_for_owner(context, &self.host)?;
        let cluster = seat.name;
        let last = last.to_string();
        let recovered = Recovered {
            cluster,
            disk: log.disk,
            wwid: log.wwid,
            last,
            excluded: self.without,
        };
        context.output.report(&recovered)?;
        Ok(Exit::Done)
    }
}

/// Refuses the recovery of a single disk if another node's service answers. That node may run the
/// groups, and may have evicted this one.
fn check_no_peer_runs(recovery: &Recovery) -> Result<(), Failure> {
    let (message, next) = match recovery.running_peer() {
        Ok(None) => return Ok(()),
        Ok(Some(peer)) => (
            format!("the service is running on {peer}, so groups could run twice"),
            format!(
                "qctl status   (on {peer}); only if the cluster needs a recovery there too, stop that node's service"
            ),
        ),
        Err(why) => (
            format!("cannot check whether other nodes are running: {why}"),
            "correct that, or run the command on another node".to_owned(),
        ),
    };
    Err(Failure::new(Exit::Unsafe, message, next))
}

/// Retries `ask` while the service is still discovering the other nodes.
fn retry_during_discovery<T>(
    context: &mut Context,
    ask: impl Fn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let until = Instant::now() + DISCOVERY_TIMEOUT;
    loop {
        match ask() {
            Err(why) if why.exit == Exit::NotReady && Instant::now() < until => {}
            reply => {
                context.output.progress("");
                return reply;
            }
        }
        context.output.progress("waiting for the other nodes");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Runs the cluster on this machine alone, without the quorum disk.
fn run_without_disk(context: &mut Context, host: &Host, yes: bool) -> Result<Exit, Failure> {
    service::ensure_service_running(host)?;
    retry_during_discovery(context, || host.ask(&GoAlone { yes }, QUERY_TIMEOUT))?;
    wait_for_owner(context, host)?;
    let status = host.status()?;
    let alone = Alone {
        cluster: status.cluster,
        node: status.seen_by,
        disk: status.disk.name,
    };
    context.output.report(&alone)?;
    Ok(Exit::Done)
}

/// A machine that runs its cluster's services without the quorum disk until the disk responds
/// again.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Alone {
    cluster: String,
    node: String,
    /// The quorum disk that does not answer.
    disk: String,
}

impl Report for Alone {
    fn schema(&self) -> &'static str {
        "cluster-alone"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self {
            cluster,
            node,
            disk,
        } = self;
        writeln!(
            page,
            "{HEALTHY_STYLE}started{HEALTHY_STYLE:#}    {cluster} is running on {node}, without its quorum disk"
        )?;
        writeln!(
            page,
            "{WARNING_STYLE}warning{WARNING_STYLE:#}    NOTHING prevents another machine from running the same \
             groups. Leave the others off\n           until {disk} responds; normal operation \
             then resumes automatically"
        )
    }
}

/// A cluster that has a new log, made from one copy of its database.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Recovered {
    cluster: String,
    /// The quorum disk, as the user named it.
    disk: String,
    wwid: String,
    /// The log position that the database copy had reached. Later changes are lost.
    last: String,
    #[serde(skip)]
    excluded: Vec<String>,
}

impl Report for Recovered {
    fn schema(&self) -> &'static str {
        "cluster-recover"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self {
            cluster,
            disk,
            last,
            ..
        } = self;
        writeln!(
            page,
            "{HEALTHY_STYLE}recovered{HEALTHY_STYLE:#}  {cluster}, with a new log on {disk}"
        )?;
        writeln!(
            page,
            "{WARNING_STYLE}lost{WARNING_STYLE:#}       any changes that other machines had after position {last}"
        )?;
        if self.excluded.is_empty() {
            return writeln!(
                page,
                "next       on each node whose service is stopped: qctl cluster start"
            );
        }
        let names = self.excluded.join(" or ");
        writeln!(
            page,
            "{WARNING_STYLE}warning{WARNING_STYLE:#}    DO NOT START {names} with its old state, because groups could run twice"
        )?;
        writeln!(
            page,
            "next       qctl status   (shows how to replace an excluded node)"
        )?;
        writeln!(
            page,
            "           on any other node whose service is stopped: qctl cluster start"
        )
    }
}
