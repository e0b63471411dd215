//! The page that shows a cluster in a browser, and the loopback server of `qctl console`.
//!
//! ```text
//!   browser ──loopback──► Gateway ──► asset(path): the files in page/, built into the program
//!                            └──────► a node's socket or its forward: /v1/…, like any client
//! ```
//!
//! Invariants:
//! * the page's files are the same for every cluster and hold no secret;
//! * the page loads nothing from elsewhere, and the content policy forbids turning text into
//!   markup;
//! * the gateway sends nothing to a node unless a browser has asked for it.

mod assets;
mod gateway;
mod guard;
mod sessions;

pub use assets::{Asset, CONTENT_POLICY, HEADERS, asset};
pub use gateway::{Gateway, GatewaySettings};
pub use sessions::LINK_LIFETIME;
