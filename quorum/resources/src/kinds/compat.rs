//! The released items of the types whose modules are private. Only the facade uses these paths.

/// The released items of the type `mirror`.
pub mod mirror {
    pub use crate::kinds::mirror::{ExistingDrbdResource, TYPE, new, query_drbd_resource};
    crate::compat::aliases!(kinds::mirror);
}

/// The released items of the type `postgresql`.
pub mod postgresql {
    pub use crate::kinds::postgresql::{TYPE, new};
}
