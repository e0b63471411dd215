//! Follows a part of the database across restarts of the service.

use crate::admin::{AdminClient, AdminError};
use crate::documents::Seen;
use crate::requests::{Settings, WatchConfig};
use std::time::Duration;

/// Interval between attempts to reconnect to a restarting service.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// The values at and below a key, kept current by a stream of changes.
pub struct WatchedValues {
    client: AdminClient,
    request: WatchConfig,
    changes: Option<Box<dyn Iterator<Item = Result<Seen, AdminError>> + Send>>,
    values: Settings,
}

impl WatchedValues {
    /// Creates a watch that is not connected yet.
    #[must_use]
    pub fn new(client: AdminClient, below: String) -> Self {
        Self {
            client,
            request: WatchConfig { below, after: None },
            changes: None,
            values: Settings::new(),
        }
    }

    /// Returns all values: at once the first time, and then after the next change. Returns `None`
    /// after a pause if the service is unavailable; the next call reconnects.
    ///
    /// # Errors
    /// Returns any [`AdminError`] other than an unavailable service.
    pub fn advance(&mut self) -> Result<Option<&Settings>, AdminError> {
        if self.changes.is_none() {
            match self.client.follow(&self.request) {
                Ok(changes) => self.changes = Some(Box::new(changes)),
                Err(AdminError::NotRunning(_) | AdminError::Broken(_)) => {}
                Err(why) => return Err(why),
            }
        }
        let Some(Ok(seen)) = self.changes.as_mut().and_then(Iterator::next) else {
            self.changes = None;
            std::thread::sleep(RECONNECT_INTERVAL);
            return Ok(None);
        };
        self.request.after = Some(apply_watch_line(&mut self.values, seen));
        Ok(Some(&self.values))
    }
}

/// Applies one update from a watch stream to `values`, and returns the update's log position.
fn apply_watch_line(values: &mut Settings, seen: Seen) -> String {
    let is_deleted = |key: &str| {
        let mut rests = seen
            .deleted
            .iter()
            .filter_map(|above| key.strip_prefix(above.as_str()));
        rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    values.retain(|key, _| !seen.anew && !is_deleted(key));
    values.extend(seen.set);
    seen.position
}
