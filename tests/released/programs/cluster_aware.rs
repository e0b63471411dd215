//! A cluster-aware program that takes orders. The key `apps/shop/rate` sets the number of orders
//! per second.
//!
//! ```text
//! qctl group create shop -- /usr/local/bin/cluster_aware /srv/shop/orders
//! qctl config set apps/shop/rate=5
//! qctl group move shop b
//! ```
//!
//! Each line of the output file begins with the writer's fencing number. A real store would reject
//! a number below the highest that it has seen.

use nix::sys::signal::{SigSet, Signal};
use quorum::client::{App, Notice};
use std::error::Error;
use std::fs::File;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

/// Longest time that writing one order takes.
const WRITE_TIME_MAX: Duration = Duration::from_millis(100);

static RATE: AtomicU32 = AtomicU32::new(1);
static IS_STOPPED: AtomicBool = AtomicBool::new(false);

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args_os()
        .nth(1)
        .ok_or("usage: cluster_aware FILE")?;
    let mut orders = File::options().append(true).create(true).open(path)?;
    let app = App::from_environment()?;

    // SIGTERM arrives immediately after the notice. A program that catches the signal must finish
    // within the resource's `stop_s` timeout.
    let signals = SigSet::from_iter([Signal::SIGTERM]);
    signals.thread_block()?;
    thread::spawn(move || IS_STOPPED.store(signals.wait().is_ok(), Ordering::Relaxed));

    let watcher = app.clone();
    thread::spawn(move || {
        watcher.watch_settings("shop", |settings| {
            let rate = settings.get("rate").and_then(|rate| rate.parse().ok());
            RATE.store(rate.unwrap_or(1).clamp(1, 1000), Ordering::Relaxed);
            true
        })
    });

    while !IS_STOPPED.load(Ordering::Relaxed) {
        if app.right().lasts(WRITE_TIME_MAX) {
            orders.write_all(format!("{} an order\n", app.fence()).as_bytes())?;
        }
        thread::sleep(Duration::from_secs(1) / RATE.load(Ordering::Relaxed));
    }

    let farewell = match app.right().notice {
        Some(Notice::Move { to: Some(node) }) => format!("the shop continues on {node}"),
        Some(Notice::Move { to: None } | Notice::Restart) => {
            "the shop continues shortly".to_owned()
        }
        Some(_) | None => "the shop closes".to_owned(),
    };
    Ok(orders.write_all(format!("{} {farewell}\n", app.fence()).as_bytes())?)
}
