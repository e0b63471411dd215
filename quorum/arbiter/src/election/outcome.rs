//! What a program learns about a commit, and can pass to any node.

/// The result of [`Leader::commit_with_position`](super::Leader::commit_with_position).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Committed<T> {
    /// What the closure has made of the state.
    pub value: T,
    /// The first [position](super::Reading::position) at which a reading includes the commit.
    pub position: u64,
}

/// A commit whose outcome is unknown, for [`Election::settle`](super::Election::settle).
///
/// [`Error::in_doubt`](super::Error::in_doubt) returns it. To use it on another node, send its
/// fields there.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct InDoubt {
    /// The [fencing number](super::Leader::fencing_number) of the leader that got the commit.
    pub term: u64,
    /// The commit's position, if its term may continue. Otherwise only a later term settles it.
    pub position: Option<u64>,
}

impl InDoubt {
    /// Rebuilds the value from its fields. Without a position it stands for all commits of the
    /// term, which suits a client whose leader has died without a reply.
    #[must_use]
    pub const fn new(term: u64, position: Option<u64>) -> Self {
        Self { term, position }
    }
}
