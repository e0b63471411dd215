//! Routes each client request to the part of the service that handles it.

use super::Service;
use crate::base::changes::ParsedChange;
use crate::base::client::{Ask, Verb as Method, is_validation_only};
use crate::base::clock;
use crate::disks::hosting::stopping::stopped_node;
use crate::membership::{joining, leaving, readdress};
use crate::queries::{check, output, preflight, profile, recheck, reload, report, visibility};
use crate::requests::pending::root_required_error;
use crate::requests::{access, changes, config_plan, consent, dry_run, reads};
use crate::status::metrics;
use crate::watchdog::requests as watchdog;
use crate::{power, roll, secrets};
use quorum_api::admin::Problem;
use quorum_api::requests::{FindPeer, GetConfig, Kind, PlanConfig};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::{Verb, code};

type Action = fn(&mut Service, Ask);

/// How one type of request is handled.
enum Handler {
    /// A read that any user may make.
    Read(Action),
    /// A query to or about all nodes, which only root may make.
    AllNodes(Action),
    /// An action on this node, outside the database.
    Local(Action),
    /// Like `Local`, but refused by a node that has left its cluster.
    Member(Action),
    /// A change of the database.
    Change(fn(&Service, &Ask) -> ParsedChange),
    /// A change of the database that its handler submits after some preparation.
    PreparedChange(Action),
}

impl Service {
    /// Returns the handler of a request, or `None` if the node's thread does not handle this
    /// request.
    fn handler(ask: &Ask) -> Option<Handler> {
        use Handler::{AllNodes, Change, Local, Member, Read};
        Some(match Kind::of(ask.verb == Method::Post, &ask.path)? {
            Kind::GetStatus => Read(|s, ask| reads::show_status(s.sources(), &s.pending, ask)),
            Kind::GetPulse => Read(|s, ask| {
                s.machine_facts
                    .show_pulse(&mut s.cx, &s.versions, &s.disks, &s.hosting, ask);
            }),
            Kind::GetNetworks => Read(|s, ask| reads::show_networks(&s.cx, ask)),
            Kind::GetCopies => Read(|s, ask| ask.reply.answer(s.copies.data_copies(&s.cx))),
            Kind::GetVersions => {
                Read(|s, ask| ask.reply.answer(s.versions.document(&s.cx, &s.hosting)))
            }
            Kind::GetWatchdogs => {
                Read(|s, ask| ask.reply.answer(watchdog::list(s.cx.node.views())))
            }
            Kind::GetHostedDisks => Read(|s, ask| ask.reply.answer(s.hosting.hosted_disks(&s.cx))),
            Kind::GetCheck => {
                Read(|s, ask| check::start_cluster_check(&mut s.cx, &mut s.queries, ask))
            }
            Kind::GetMetrics => Read(|s, ask| {
                let build = metrics::metrics(s.sources(), clock());
                metrics::show_metrics(ask, build, s.https.certificate().map(|one| one.served));
            }),
            Kind::GetWaiting => Read(|s, ask| reads::show_waiting(&s.pending, ask)),
            Kind::SeeDisk => {
                Read(|s, ask| visibility::query_disk_visibility(&mut s.cx, &mut s.queries, ask))
            }
            Kind::PlanNodeFails => Read(|s, ask| reads::plan_node_failure(s.sources(), ask)),
            Kind::PlanNetworkFails => Read(|s, ask| reads::plan_network_failure(s.sources(), ask)),
            Kind::PlanDiskFails => Read(|s, ask| reads::plan_disk_failure(s.sources(), ask)),
            Kind::GetHistory => Read(|s, ask| {
                ask.parse_and_handle(|ask, request| s.history.show(&s.cx, ask, &request));
            }),
            Kind::GetEvents => Read(|s, ask| {
                ask.parse_and_handle(|ask, request| reads::show_events(&s.cx, ask, &request));
            }),
            Kind::GetConfig => Read(|s, ask| {
                ask.parse_and_handle(|ask, GetConfig { below }| {
                    reads::show_config(&s.cx, ask, below);
                });
            }),
            Kind::WatchConfig => Read(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    reads::watch_config(&mut s.watches, ask, request);
                });
            }),
            Kind::ExportConfig => Read(|s, ask| config_plan::export_config(&s.cx, ask)),
            Kind::GetRoll => Read(|s, ask| roll::status::show(&s.cx, ask)),
            Kind::GetSecrets => Read(|s, ask| secrets::show(&s.cx, ask)),
            Kind::GetAccess => Read(|s, ask| access::show_access(&s.cx, &s.https, ask)),

            Kind::GetOutput => AllNodes(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    output::gather_output(&mut s.cx, &mut s.queries, ask, request);
                });
            }),
            Kind::GetPower => AllNodes(|s, ask| power::status::show(&s.cx, ask)),
            Kind::GetReport => {
                AllNodes(|s, ask| report::gather_report(&mut s.cx, &mut s.queries, ask))
            }
            Kind::TestAlerts => AllNodes(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    s.alerts
                        .test_alerts(&mut s.cx, &mut s.queries, ask, request);
                });
            }),
            Kind::DestroyCluster => AllNodes(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    s.destroy
                        .on_request(&mut s.cx, &mut s.queries, ask, &request);
                });
            }),

            Kind::PlanConfig => Local(|s, ask| config_plan::plan_config(&s.cx, ask)),
            Kind::ResolveAddress => Local(|s, ask| config_plan::resolve_address(&s.cx, ask)),
            Kind::ForgetCluster => Local(|s, ask| leaving::forget_cluster(&mut s.cx, ask)),
            Kind::ReturnToCluster => Local(|s, ask| {
                ask.parse_and_handle(|ask, request: quorum_api::requests::ReturnToCluster| {
                    if request.from_disk {
                        s.stored.accept_loss(&s.cx);
                    }
                    leaving::return_to_cluster(&mut s.cx, &mut s.disks, ask, &request);
                });
            }),
            Kind::FindPeer => Local(|s, ask| {
                ask.parse_and_handle(|ask, request: FindPeer| {
                    s.links.find_peer(&s.cx, ask, request.address);
                });
            }),
            Kind::GiveUpDisks => Local(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    s.disks
                        .give_up_disks(&mut s.cx, &mut s.queries, ask, request);
                });
            }),
            Kind::CancelQueued => {
                Local(|s, ask| ask.reply.answer(s.pending.cancel_unsent(&mut s.cx)))
            }
            Kind::GoAlone => Local(|s, ask| s.disks.run_without_disk(&s.cx, ask)),
            Kind::Reseat => Local(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    readdress::handle_reseat(&mut s.cx, ask, request);
                });
            }),
            Kind::ReloadGroup => Member(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    reload::start(&mut s.cx, &mut s.queries, ask, request);
                });
            }),
            Kind::SetProfile => Member(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    profile::start(&mut s.cx, &mut s.queries, ask, request);
                });
            }),
            Kind::Invite => Member(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    joining::invite(&s.cx, &s.invitations, ask, request);
                });
            }),
            Kind::InviteWitness => Member(|s, ask| {
                ask.parse_and_handle(|ask, request| {
                    s.hosting
                        .invite_witness(&s.cx, &s.invitations, ask, &request);
                });
            }),

            Kind::SetConfig => Change(|_, ask| changes::set_config(ask.read()?)),
            Kind::CompareAndSet => Change(|_, ask| changes::compare_and_set(ask.read()?)),
            Kind::DeleteConfig => Change(|_, ask| changes::delete_config(ask.read()?)),
            Kind::CheckStep => Change(|_, ask| changes::check_step(ask.read()?)),
            Kind::ApplyStep => Change(|_, ask| changes::apply_step(ask.read()?)),
            Kind::CreateGroup => Change(|_, ask| changes::create_group(ask.read()?)),
            Kind::StartGroup => Change(|_, ask| changes::start_group(ask.read()?)),
            Kind::StartGroupFrom => Change(|_, ask| changes::start_group_from(ask.read()?)),
            Kind::RestoreGroup => Change(|_, ask| changes::restore_group(ask.read()?)),
            Kind::RefillCopy => Change(|_, ask| changes::refill_copy(ask.read()?)),
            Kind::StopGroup => Change(|_, ask| changes::stop_group(ask.read()?)),
            Kind::RestartGroup => Change(|_, ask| changes::restart_group(ask.read()?)),
            Kind::StopWithDependents => Change(|_, ask| changes::stop_with_dependents(ask.read()?)),
            Kind::MoveDisplacing => Change(|_, ask| changes::move_displacing(ask.read()?)),
            Kind::MoveGroup => Change(|_, ask| changes::move_group(ask.read()?)),
            Kind::SetGroup => Change(|_, ask| changes::set_group(ask.read()?)),
            Kind::ForgetDisk => Change(|_, ask| changes::forget_disk(ask.read()?)),
            Kind::HoldGroup => Change(|_, ask| changes::hold_group(ask.read()?)),
            Kind::UnholdGroup => Change(|_, ask| changes::unhold_group(ask.read()?)),
            Kind::RenameGroup => Change(|_, ask| changes::rename_group(ask.read()?)),
            Kind::DeleteGroup => Change(|_, ask| changes::delete_group(ask.read()?)),
            Kind::AdoptGuest => Change(|_, ask| changes::adopt_guest(ask.read()?)),
            Kind::ReleaseGroup => Change(|_, ask| changes::release_group(ask.read()?)),
            Kind::AddResource => Change(|_, ask| changes::add_resource(ask.read()?)),
            Kind::SetResource => Change(|_, ask| changes::set_resource(ask.read()?)),
            Kind::RedefineGuest => Change(|_, ask| changes::redefine_guest(ask.read()?)),
            Kind::RemoveResource => Change(|_, ask| changes::remove_resource(ask.read()?)),
            Kind::StartResource => Change(|_, ask| changes::start_resource(ask.read()?)),
            Kind::StopResource => Change(|_, ask| changes::stop_resource(ask.read()?)),
            Kind::ClearResource => Change(|_, ask| changes::clear_resource(ask.read()?)),
            Kind::FollowFiles => Change(|_, ask| changes::follow_files(ask.read()?)),
            Kind::UnfollowFiles => Change(|_, ask| changes::unfollow_files(ask.read()?)),
            Kind::SetNode => Change(|s, ask| changes::set_node(&s.cx, ask.read()?)),
            Kind::SetWatchdog => Change(|_, ask| watchdog::set(ask.read()?)),
            Kind::TestWatchdog => Change(|s, ask| watchdog::test(&s.cx, &s.hosting, ask.read()?)),
            Kind::RemoveWatchdog => Change(|_, ask| watchdog::remove(ask.read()?)),
            Kind::PauseDisplacing => Change(|_, ask| changes::pause_displacing(ask.read()?)),
            Kind::PauseNode => Change(|_, ask| changes::pause_node(ask.read()?)),
            Kind::ResumeNode => Change(|_, ask| changes::resume_node(ask.read()?)),
            Kind::LeaveNode => Change(|_, ask| changes::leave_node(ask.read()?)),
            Kind::EvictNode => Change(|_, ask| changes::evict_node(ask.read()?)),
            Kind::ClearNode => Change(|_, ask| changes::clear_node(ask.read()?)),
            Kind::AddPower => Change(|_, ask| power::requests::add(ask.read()?)),
            Kind::RemovePower => Change(|_, ask| power::requests::remove(ask.read()?)),
            Kind::FenceNode => Change(|s, ask| power::requests::fence(&s.cx, ask)),
            Kind::StartRoll => Change(|s, ask| roll::requests::start(&s.cx, &s.hosting, ask)),
            Kind::HaltRoll => Change(|_, ask| roll::requests::halt(ask.read()?)),
            Kind::RetryRoll => Change(|_, ask| roll::requests::retry(ask.read()?)),
            Kind::SkipInRoll => Change(|_, ask| roll::requests::skip(ask.read()?)),
            Kind::CancelRoll => Change(|_, ask| roll::requests::cancel(ask.read()?)),
            Kind::AddNetwork => Change(|_, ask| changes::add_network(ask.read()?)),
            Kind::SetNetwork => Change(|_, ask| changes::set_network(ask.read()?)),
            Kind::RemoveNetwork => Change(|_, ask| changes::remove_network(ask.read()?)),
            Kind::StartCluster => Change(|_, ask| changes::start_cluster(ask.read()?)),
            Kind::StopCluster => Change(|_, ask| changes::stop_cluster(ask.read()?)),
            Kind::HoldCluster => Change(|_, ask| changes::hold_cluster(ask.read()?)),
            Kind::UnholdCluster => Change(|_, ask| changes::unhold_cluster(ask.read()?)),
            Kind::AcceptNoAptpl => Change(|_, ask| changes::accept_no_aptpl(ask.read()?)),
            Kind::WantDisk => Change(|_, ask| changes::want_disk(ask.read()?)),
            Kind::WantDisks => Change(|_, ask| changes::want_disks(ask.read()?)),
            Kind::UpgradeCluster => {
                Change(|s, ask| s.versions.level_change(&s.cx, &s.hosting, ask))
            }
            Kind::SetSecret => Handler::PreparedChange(|s, ask| s.secrets.propose(&mut s.cx, ask)),
            Kind::RemoveSecret => Change(|_, ask| secrets::remove_change(ask.read()?)),
            Kind::OpenAccess => Change(|s, ask| access::open_access(&s.cx, ask.read()?)),
            Kind::CloseAccess => Change(|_, _| access::close_access()),
            Kind::GrantAccess => Change(|s, ask| access::grant_access(&s.cx, ask.read()?)),
            Kind::RevokeAccess => Change(|s, ask| access::revoke_access(&s.cx, ask.read()?)),

            // The HTTP servers answer these themselves.
            Kind::GetDescription | Kind::WhoAmI | Kind::LogIn | Kind::LogOut => return None,
        })
    }

    pub(super) fn handle_request(&mut self, ask: Ask) {
        if let Some(problem) = access::remote_refusal(&self.cx, &ask) {
            return ask.reply.fail(problem);
        }
        let ready = match ask.verb {
            Method::Get => self.pending.admit_read(&mut self.cx, ask),
            // A plan that ignored a queued change could find nothing to do, and then be undone.
            Method::Post if ask.is::<PlanConfig>() && ask.may_change() => {
                self.pending.admit_after_late_changes(&mut self.cx, ask)
            }
            Method::Post => Some(ask),
        };
        if let Some(ask) = ready {
            self.dispatch(ask);
        }
    }

    /// Checks the requester's permission, and calls the request's handler.
    pub(super) fn dispatch(&mut self, ask: Ask) {
        match Self::handler(&ask) {
            Some(Handler::AllNodes(_)) if !ask.who.is_operator() => {
                let (what, next) = ("this request requires root", "repeat the command with sudo");
                ask.reply.fail(Problem::new(code::REFUSED, what, next));
            }
            Some(Handler::Read(handle) | Handler::AllNodes(handle)) => handle(self, ask),
            None if ask.verb == Method::Get => {
                let problem = unknown_path_error(format!("unknown request path {}", ask.path));
                ask.reply.fail(problem);
            }
            _ if !ask.may_change() => ask.reply.fail(root_required_error()),
            Some(Handler::Member(_)) if self.cx.node.has_left() => {
                ask.reply.fail(leaving::has_left_error(&self.cx));
            }
            Some(Handler::Member(_)) if self.cx.is_shut_out() => {
                ask.reply.fail(leaving::evicted_error(&self.cx));
            }
            Some(Handler::Local(handle) | Handler::Member(handle)) => handle(self, ask),
            None if dry_run::is_requested(&ask) => {
                self.handle_change(dry_run::strip_dry_run_prefix(ask), now());
            }
            Some(Handler::Change(_) | Handler::PreparedChange(_)) | None => {
                self.handle_change(ask, now());
            }
        }
        self.answer_own_queries();
    }

    /// Validates a change request that arrived at `since`, and passes it to its next stage.
    pub(super) fn handle_change(&mut self, mut ask: Ask, since: Instant) {
        if self.cx.node.has_left() {
            return ask.reply.fail(leaving::has_left_error(&self.cx));
        }
        if self.cx.is_shut_out() {
            if leaving::is_own_leave(&self.cx, &ask) {
                return leaving::leave_alone(&mut self.cx, ask);
            }
            return ask.reply.fail(leaving::evicted_error(&self.cx));
        }
        let handler = Self::handler(&ask);
        if let Some(Handler::PreparedChange(prepare)) = handler {
            return prepare(self, ask);
        }
        let Some(Handler::Change(parse)) = handler else {
            let problem = unknown_path_error(format!("there is nothing to change at {}", ask.path));
            return ask.reply.fail(problem);
        };
        let (verb, goal) = match parse(self, &ask) {
            Ok(change) => change,
            Err(problem) => return ask.reply.fail(problem),
        };
        if let Some(unchanged) = profile::needless_start(&self.cx, &verb) {
            if !is_validation_only(&ask) {
                return ask.reply.answer(unchanged);
            }
        } else if let Some(problem) = profile::refusal(&self.cx, &verb) {
            return ask.reply.fail(problem);
        }
        if let Err(problem) = consent::bind(&self.cx, &mut ask, &verb) {
            return ask.reply.fail(problem);
        }
        if let Verb::AddPowerMethod { node, words, .. } = &verb {
            return power::preflight::start(
                &mut self.cx,
                &mut self.queries,
                ask,
                node,
                words,
                &verb,
            );
        }
        if self.copies.needs_newer_report(&self.cx, &verb, since) {
            return self.copies.deferred.push((ask, verb, since));
        }
        let mut allowed = self.copies.may_use_copy(&self.cx, &verb);
        if let Some(plan) = self.copies.refill_plan(&self.cx, &verb) {
            let premise = consent::premise(&self.cx, &ask, &verb);
            allowed = allowed.and(Err(consent::with_premise(plan, premise)));
        }
        match allowed.and_then(|()| preflight::preflight_query(&self.cx, &self.copies, &verb)) {
            Ok(Some(query)) => {
                preflight::start_preflight(&mut self.cx, &mut self.queries, ask, query, verb, goal);
            }
            Ok(None) if recheck::is_needed(&self.cx, &verb) => {
                recheck::start(&mut self.cx, &mut self.queries, ask, verb, goal);
            }
            Ok(None) => match stopped_node(&verb) {
                Some(node) => self
                    .hosting
                    .prepare_node_stop(&mut self.cx, &node, ask, verb, goal),
                None => self
                    .pending
                    .submit_change(&mut self.cx, ask, verb, goal, Vec::new()),
            },
            Err(problem) => ask.reply.fail(problem),
        }
    }
}

fn unknown_path_error(what: String) -> Problem {
    Problem::new(
        code::USAGE,
        what,
        "use the same version of qctl as the service",
    )
}
