//! A child process that never outlives its test.

use std::ops::{Deref, DerefMut};
use std::process::Child;

/// A child that is killed and reaped on drop.
#[derive(Debug)]
pub struct KilledOnDrop(pub Child);

impl Deref for KilledOnDrop {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for KilledOnDrop {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        let _may_have_exited = self.0.kill().and_then(|()| self.0.wait());
    }
}
