//! Passes the commit of the checkout to the program, as `QCTL_COMMIT`.
//!
//! A build from a source archive can set `QCTL_COMMIT` itself. If there is no checkout and the
//! variable is unset, the commit is unknown.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=QCTL_COMMIT");
    if std::env::var_os("QCTL_COMMIT").is_some() {
        return;
    }
    // An archive unpacked inside another repository must not report that repository's commit.
    if git(&["ls-files", "--error-unmatch", "build.rs"]).is_none() {
        return;
    }
    // `logs/HEAD` grows with every commit and checkout. Skip missing files, which would make Cargo
    // rerun this script on every build.
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name]);
        if let Some(path) = path.filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    if let Some(commit) = git(&["rev-parse", "--short=8", "HEAD"]) {
        println!("cargo::rustc-env=QCTL_COMMIT={commit}");
    }
}

fn git(args: &[&str]) -> Option<String> {
    #[expect(
        clippy::disallowed_methods,
        reason = "a build script cannot use the host's crate"
    )]
    let output = Command::new("git").args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
