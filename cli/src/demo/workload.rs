//! The demo's service. It appends heartbeats to a file that all machines share, which shows whether
//! two instances ever ran at once.

use qctl_toolkit::common::clock;
use qctl_toolkit::common::exit::{Exit, Failure};
use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

/// Interval between heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(2);

/// Writes heartbeats until the process is terminated.
pub(super) fn run(file: &Path) -> Result<Exit, Failure> {
    let cannot = |why: std::io::Error| {
        Failure::new(
            Exit::CannotOpen,
            format!("{}: {why}", file.display()),
            "qctl demo cluster",
        )
    };
    let mut shared_file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(file)
        .map_err(cannot)?;
    let node = std::env::var("QCTL_NODE").unwrap_or_default();
    let pid = std::process::id();
    loop {
        let at = clock::since_boot().as_micros();
        // Use one write per line, so that lines from two instances never interleave.
        let line = format!("{at} {pid} {node}\n");
        shared_file.write_all(line.as_bytes()).map_err(cannot)?;
        std::thread::sleep(HEARTBEAT_INTERVAL);
    }
}

/// One heartbeat of an instance.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Beat {
    at: Duration,
    pid: u32,
    node: String,
}

/// The heartbeats read from the file.
pub(super) struct Heartbeats(Vec<Beat>);

impl Heartbeats {
    pub(super) fn read(file: &Path) -> Self {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let beat = |line: &str| {
            let mut words = line.split(' ');
            Some(Beat {
                at: Duration::from_micros(words.next()?.parse().ok()?),
                pid: words.next()?.parse().ok()?,
                node: words.next()?.to_owned(),
            })
        };
        Self(text.lines().filter_map(beat).collect())
    }

    /// Returns the heartbeats within the most recent `span` of time, plus the heartbeat just before
    /// them.
    pub(super) fn since(&self, span: Duration) -> Self {
        let from = clock::since_boot().saturating_sub(span);
        let first = self.0.partition_point(|beat| beat.at < from);
        Self(self.0[first.saturating_sub(1)..].to_vec())
    }

    /// Returns how many times a different instance of the service took over.
    pub(super) fn takeover_count(&self) -> usize {
        let changes = self.0.windows(2).filter(|two| two[0].pid != two[1].pid);
        changes.count()
    }

    pub(super) fn last_machine(&self) -> Option<&str> {
        self.0.last().map(|beat| beat.node.as_str())
    }

    /// Returns the longest gap between heartbeats.
    pub(super) fn longest_gap(&self) -> Duration {
        let gaps = self
            .0
            .windows(2)
            .map(|two| two[1].at.saturating_sub(two[0].at));
        gaps.max().unwrap_or_default()
    }

    /// Returns the gap in the heartbeats between the last two instances of the service.
    pub(super) fn last_gap(&self) -> Duration {
        let mut changes = self.0.windows(2).filter(|two| two[0].pid != two[1].pid);
        changes
            .next_back()
            .map_or(Duration::ZERO, |two| two[1].at.saturating_sub(two[0].at))
    }

    /// Describes the first time, if any, that one instance of the service kept running after
    /// another had started.
    pub(super) fn overlap(&self) -> Option<String> {
        let mut ended: Vec<u32> = Vec::new();
        for two in self.0.windows(2) {
            if two[0].pid != two[1].pid {
                if ended.contains(&two[1].pid) {
                    let Beat { at, node, pid } = &two[1];
                    return Some(format!(
                        "process {pid} on {node} was still running at {at:.3?}"
                    ));
                }
                ended.push(two[0].pid);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::{Beat, Heartbeats};
    use std::time::Duration;

    fn heartbeats(beats: &[(u64, u32)]) -> Heartbeats {
        let beat = |(at, pid): &(u64, u32)| Beat {
            at: Duration::from_millis(*at),
            pid: *pid,
            node: "a".into(),
        };
        Heartbeats(beats.iter().map(beat).collect())
    }

    #[test]
    fn overlapping_instances_are_detected() {
        let one_after_the_other = heartbeats(&[(0, 1), (2, 1), (900, 2), (902, 2)]);
        assert_eq!(one_after_the_other.overlap(), None);
        assert_eq!(one_after_the_other.takeover_count(), 1);
        assert_eq!(one_after_the_other.last_gap(), Duration::from_millis(898));
        assert!(
            heartbeats(&[(0, 1), (2, 1), (4, 2), (5, 1)])
                .overlap()
                .is_some()
        );
    }
}
