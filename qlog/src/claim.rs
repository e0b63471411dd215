//! The identity and the proof of disk ownership that a node needs to claim a log.

use std::fmt;
use std::sync::Arc;

/// The node that writes the log during an epoch. This identity is shown to operators, and recorded
/// when the node hands the log over.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Owner {
    /// The node's number in its cluster.
    pub node: u32,
    /// The reservation key with which the node holds the disk, or 0 if there is none.
    pub key: u64,
}

/// A proof that the bearer owns the disk. Only an arbiter can provide a real proof, such as
/// `quorum`'s `Ownership`.
pub trait Proof: Send + Sync {
    /// Checks that the proof of disk ownership is still valid. The log calls this before every
    /// write, and again before it acknowledges the write.
    ///
    /// # Errors
    /// Returns the reason why ownership is not proved.
    fn check(&self) -> Result<(), String>;

    /// Called before the log is parked. The next owner starts as soon as it reads the mark, so the
    /// bearer's other rights must end here. [`Self::check`] must still admit the remaining writes.
    ///
    /// # Errors
    /// Returns the reason why the log must not be parked.
    fn before_park(&self) -> Result<(), String> {
        Ok(())
    }
}

/// How other writers are kept out during an epoch.
#[derive(Clone)]
pub enum Fencing {
    /// The disk rejects all other writers. Contains the proof of disk ownership.
    Proved(Arc<dyn Proof>),
    /// Other writers are not fenced. Used on the operator's confirmation (`--unfenced`) and in
    /// tests.
    Unfenced,
}

impl Fencing {
    pub(crate) fn check(&self) -> Result<(), String> {
        match self {
            Self::Proved(proof) => proof.check(),
            Self::Unfenced => Ok(()),
        }
    }
}

impl fmt::Debug for Fencing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Proved(_) => "Proved",
            Self::Unfenced => "Unfenced",
        })
    }
}

/// The parameters of [`crate::Recovered::claim`].
#[derive(Clone, Debug)]
pub struct Claim {
    /// The claiming node.
    pub owner: Owner,
    /// How other writers are kept out.
    pub fencing: Fencing,
    /// 64 random bits that differ each time the same node claims the log.
    pub incarnation: u64,
}

impl Claim {
    /// Creates a claim for `owner` with a random incarnation.
    #[must_use]
    pub fn new(owner: Owner, fencing: Fencing) -> Self {
        Self {
            owner,
            fencing,
            incarnation: crate::ids::random_u64(),
        }
    }
}
