//! The names under which a resource refers to its secrets.

/// The resource setting that lists its secrets.
pub const SETTING: &str = "use_secrets";

/// The name of that setting among a resource's effective parameters, where a change restarts the
/// resource. A real parameter cannot contain a slash.
pub const SPEC_PARAMETER: &str = "/secrets";
