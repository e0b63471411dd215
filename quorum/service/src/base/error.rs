//! Why a service cannot start.

use quorum_net::comms::CommsError;
use quorum_net::identity::IdentityError;
use std::io;
use std::path::PathBuf;

/// Why a node's service could not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// This machine belongs to no cluster.
    #[error("this machine is not in a cluster")]
    NoCluster,
    /// The node's key cannot be loaded or used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The node's key is missing, so the other nodes would not recognize it.
    #[error("this node's key is missing, so the cluster cannot identify this machine")]
    NoKey,
    /// Groups of a cluster below the oldest supported protocol level still run on this machine.
    #[error("groups still run here under protocol level {0}, which this qctl does not support")]
    EarlierLevel(u32),
    /// A socket for the other nodes cannot be opened.
    #[error(transparent)]
    Comms(#[from] CommsError),
    /// The administration socket cannot be opened.
    #[error(transparent)]
    Admin(#[from] AdminStartError),
    /// A file cannot be accessed, or a thread cannot be spawned.
    #[error("{0}")]
    Host(#[from] io::Error),
}

/// Why the administration server could not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminStartError {
    /// Another service is listening on the socket.
    #[error("a service is already listening on {}", .0.display())]
    Taken(PathBuf),
    /// The socket cannot be created.
    #[error("cannot listen on {}: {source}", .path.display())]
    Socket {
        /// The socket's path.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}
