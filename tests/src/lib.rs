//! End-to-end tests with real processes, real targets and the kernel SCSI lab.
//!
//! The lab (`src/lab`) boots guests and runs the cases of `lab/cases` in them, through the agent
//! (`src/agent`) inside each guest. This library holds the code that they share.

pub mod bare_ioctl;
pub mod protocol;
