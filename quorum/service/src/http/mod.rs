//! Serves the administration interface on a Unix socket and over HTTPS, and the console.

mod blocking;
mod body;
pub mod console;
pub mod fuzzing;
mod https;
mod intake;
mod linger;
mod response;
mod server;

pub use crate::base::AdminStartError;
pub use crate::base::client::{Ask, Envelope, Gone, LineWriter, Reply, RequesterIdentity, Verb};
pub(crate) use https::{HttpsServer, ListenSettings, Policy, Token};
pub use https::{new_token, token_hash};
pub use server::{AdminServer, AdminSettings};
use std::time::Duration;

/// Maximum size of a request, except for one that has a configuration file.
const REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Returns the maximum size of an administrator's request.
fn admin_bytes_max(target: &intake::Target) -> usize {
    if target.is::<quorum_api::requests::PlanConfig>() {
        // JSON escapes the file's quotes and line ends.
        return FILE_BYTES_MAX / 3 * 4;
    }
    REQUEST_BYTES_MAX
}

/// Timeout for the headers of a connection's next request, after which it is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout for a client that specifies none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest timeout. A client can repeat the request to wait longer.
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// Maximum size of a configuration file. Even an export of the largest database fits.
pub const FILE_BYTES_MAX: usize = 96 * 1024 * 1024;
