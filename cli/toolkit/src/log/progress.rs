//! A progress bar on stderr, shown only on a terminal and never with JSON output.

use crate::common::Context;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// A progress bar that counts bytes, cleared on drop.
pub struct Bar(ProgressBar);

impl Bar {
    /// Creates a bar for `bytes` bytes, visible only in interactive use.
    pub fn new(context: &Context, what: &'static str, bytes: u64) -> Self {
        let target = if context.output.is_json() {
            ProgressDrawTarget::hidden()
        } else {
            // This draw target hides the progress bar automatically if stderr is not a terminal.
            ProgressDrawTarget::stderr()
        };
        let style = ProgressStyle::with_template(
            "{msg:10} [{bar:40}] {bytes}/{total_bytes} {bytes_per_sec} {eta}",
        );
        let bar = ProgressBar::with_draw_target(Some(bytes), target).with_message(what);
        Self(match style {
            Ok(style) => bar.with_style(style),
            Err(_) => bar,
        })
    }

    /// Sets the progress to `done` of `total` bytes.
    pub fn set_progress(&self, done: u64, total: u64) {
        self.0.set_length(total);
        self.0.set_position(done);
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
