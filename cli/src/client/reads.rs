//! Read consistency for user-facing commands: warnings about stale data, and `--latest`.

use super::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::Failure;
use quorum_api::admin::Reading;
use quorum_api::requests::{GetWaiting, Request};

/// The options of a command that reads the database.
#[derive(clap::Args, Debug)]
pub(crate) struct Read {
    /// Include every change that was acknowledged before, or fail
    #[arg(long)]
    latest: bool,
    #[command(flatten)]
    host: Host,
}

impl Read {
    /// Sends the request, and warns if the reply may be stale.
    pub(crate) fn ask<R: Request>(
        &self,
        context: &mut Context,
        request: &R,
    ) -> Result<R::Answer, Failure> {
        let client = self.host.client();
        let reading = if self.latest {
            client.read_latest(request, QUERY_TIMEOUT)
        } else {
            client.read(request, QUERY_TIMEOUT)
        };
        let reading = reading.map_err(|why| self.host.read_failure(why))?;
        warn_if_reading_stale(context, &reading);
        Ok(reading.value)
    }
}

impl Host {
    /// Warns if subsequent reads may be stale. Ignores request errors, because those reads will
    /// report them.
    pub(crate) fn warn_if_stale(&self, context: &mut Context) {
        StalenessReporter::default().check(self, context);
    }
}

/// Reports when a node's replies become stale, and when they are current again.
#[derive(Default)]
pub(crate) struct StalenessReporter {
    is_stale: bool,
}

impl StalenessReporter {
    pub(crate) fn check(&mut self, host: &Host, context: &mut Context) {
        // Any request would do, because every reply has the staleness flag. This one is the
        // cheapest for the service.
        let Ok(reading) = host.client().read(&GetWaiting::default(), QUERY_TIMEOUT) else {
            return;
        };
        let was_stale = std::mem::replace(&mut self.is_stale, reading.is_stale);
        if !was_stale {
            warn_if_reading_stale(context, &reading);
        } else if !reading.is_stale {
            context.output.message("the node is up to date again");
        }
    }
}

fn warn_if_reading_stale<T>(context: &mut Context, reading: &Reading<T>) {
    if let Some(position) = reading.position.filter(|_| reading.is_stale) {
        context.output.message(&format!(
            "this output may be out of date: the node has no lease from the owner of the quorum disk, and its data is from log position {position}. To see why: qctl status"
        ));
    }
}
