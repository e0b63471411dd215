//! Opens a link in the desktop's browser, without showing the link in the list of processes.

use std::env;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A file that only this user can read, and that leads a browser to the link. It is removed when this is dropped.
pub(super) struct Opened(PathBuf);

impl Opened {
    /// Starts the browser. None where there is no desktop: the link has been printed as well.
    pub(super) fn show(link: &str) -> Option<Self> {
        env::var_os("WAYLAND_DISPLAY").or_else(|| env::var_os("DISPLAY"))?;
        let folder = PathBuf::from(env::var_os("XDG_RUNTIME_DIR")?);
        let path = folder.join(format!("qctl-console-{}.html", std::process::id()));
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(&path);
        let (mut file, opened) = (file.ok()?, Self(path));
        let refresh = format!(r#"<meta http-equiv="refresh" content="0;url={link}">"#);
        writeln!(file, "<!doctype html><title>qctl console</title>{refresh}").ok()?;
        // In a process group of its own the browser outlives ^C.
        let mut opener = Command::new("xdg-open")
            .arg(&opened.0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .ok()?;
        std::thread::spawn(move || opener.wait());
        Some(opened)
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        // The link in a file that remains expires.
        drop(fs::remove_file(&self.0));
    }
}
