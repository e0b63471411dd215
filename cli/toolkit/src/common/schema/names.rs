//! Schemas for fields that hold the name of a core type, for use in `#[schemars(with = "...")]`.

use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::Profile;
use schemars::JsonSchema;

/// An arbitration protocol.
#[derive(JsonSchema)]
#[schemars(with = "String", extend("enum" = Mode::ALL.map(Mode::name)))]
pub enum ModeName {}

/// A timing profile.
#[derive(JsonSchema)]
#[schemars(with = "String", extend("enum" = Profile::ALL.map(Profile::name)))]
pub enum ProfileName {}
