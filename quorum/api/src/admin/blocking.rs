//! The runtime behind the blocking client. Unlike Tokio's own, it can be used and dropped in a task
//! of the caller's runtime.

use super::AdminError;
use quorum_arbiter::process::threads;
use tokio::runtime::{Builder, Handle, Runtime};

/// `None` only while it is dropped.
#[derive(Debug)]
pub(super) struct BlockingRuntime(Option<Runtime>);

impl BlockingRuntime {
    pub(super) fn new() -> Result<Self, AdminError> {
        let runtime = Builder::new_current_thread().enable_all().build();
        Ok(Self(Some(runtime.map_err(AdminError::Host)?)))
    }

    pub(super) fn block_on<T: Send>(
        &self,
        work: impl Future<Output = Result<T, AdminError>> + Send,
    ) -> Result<T, AdminError> {
        let Some(runtime) = &self.0 else {
            return Err(AdminError::Broken("the client has ended".to_owned()));
        };
        if Handle::try_current().is_err() {
            return runtime.block_on(work);
        }
        threads::run_and_wait("request", || runtime.block_on(work)).map_err(AdminError::Host)?
    }
}

impl Drop for BlockingRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
