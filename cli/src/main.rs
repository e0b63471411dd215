//! The program `qctl`.
//!
//! Its code is in a library, which Cargo compiles while it still optimises the other crates. It would
//! begin a program only after the last of them, on one core.

#[cfg(feature = "cluster")]
use qctl::run;
#[cfg(not(feature = "cluster"))]
use qctl_toolkit::run;

fn main() -> std::process::ExitCode {
    run()
}
