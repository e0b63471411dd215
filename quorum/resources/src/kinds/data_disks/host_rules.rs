//! Checks that a host leaves a group's volumes alone. This reads its settings, and never a data disk.

use super::md::arrays;
use quorum_core::data_disks::Source;
use quorum_host::stack::entries;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// How much of a file is read.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// A way in which a host endangers a volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BrokenRule {
    /// The encrypted device is opened at boot.
    InCrypttab {
        /// The entry's name.
        name: String,
    },
    /// udev assembles every array that it finds.
    AutoAssembly {
        /// The host's configuration of mdadm.
        file: String,
    },
    /// udev assembles this array, in spite of `AUTO -all`.
    ArrayListed {
        /// The file with the array's line.
        file: String,
    },
    /// The pool is imported from the cache file at boot.
    PoolCached {
        /// The pool's name.
        pool: String,
    },
    /// Every exported pool is imported at boot.
    ImportScan,
    /// ZFS cannot tell that another host uses a pool.
    NoHostId,
    /// The kernel keeps an outdated state of the pool until a reboot.
    PoolSuspended,
}

/// Returns the rules for `source` that the host with this root directory breaks.
#[must_use]
pub fn broken_rules(root: &Path, source: &Source) -> Vec<BrokenRule> {
    match source {
        Source::Crypt(device, name) => Vec::from_iter(check_crypttab(root, device, name)),
        Source::Array(config, devices) => {
            // Without the agent's own file, the start fails and says so.
            let arrays = arrays(config, devices).unwrap_or_default();
            Vec::from_iter(arrays.iter().find_map(|(_, uuid)| check_mdadm(root, uuid)))
        }
        Source::Pool(name) => check_zfs(root, name),
        Source::Device(_) | Source::Listed(_) | Source::Guest(_) | Source::VolumeGroup(_) => {
            Vec::new()
        }
    }
}

fn read(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let outcome =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    outcome.map(|_| bytes).unwrap_or_default()
}

fn read_text(path: &Path) -> String {
    String::from_utf8_lossy(&read(path)).into_owned()
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split_whitespace()
        .take_while(|word| !word.starts_with('#'))
}

fn check_crypttab(root: &Path, device: &str, mapping: &str) -> Option<BrokenRule> {
    read_text(&root.join("etc/crypttab"))
        .lines()
        .find_map(|line| {
            let mut fields = words(line);
            let (name, listed) = (fields.next()?, fields.next()?);
            let is_manual = fields
                .nth(1)
                .is_some_and(|all| all.split(',').any(|one| one == "noauto"));
            let is_same = name == mapping || resolve(root, listed) == resolve(root, device);
            (is_same && !is_manual).then(|| BrokenRule::InCrypttab {
                name: name.to_owned(),
            })
        })
}

/// Returns the device file for a path, a tag such as `UUID=...`, or a bare UUID.
fn resolve(root: &Path, device: &str) -> PathBuf {
    let path = root.join(device.strip_prefix('/').map_or_else(
        || {
            let (tag, value) = device.split_once('=').unwrap_or(("uuid", device));
            format!(
                "dev/disk/by-{}/{}",
                tag.to_lowercase(),
                value.trim_matches('"')
            )
        },
        str::to_owned,
    ));
    path.canonicalize().unwrap_or(path)
}

fn check_mdadm(root: &Path, uuid: &str) -> Option<BrokenRule> {
    let main = ["etc/mdadm/mdadm.conf", "etc/mdadm.conf"];
    let default = main[usize::from(!root.join("etc/mdadm").exists())];
    let main = main
        .into_iter()
        .find(|one| root.join(one).exists())
        .unwrap_or(default);
    let mut files = Vec::from_iter(entries(&root.join(format!("{main}.d"))));
    files.retain(|file| file.extension().is_some_and(|one| one == "conf"));
    files.sort();
    files.insert(0, root.join(main));

    let digits = |text: &str| {
        text.to_lowercase()
            .replace(|c: char| !c.is_ascii_hexdigit(), "")
    };
    let is_array = |word: &String| {
        word.strip_prefix("uuid=")
            .is_some_and(|id| digits(id) == digits(uuid))
    };
    let mut is_automatic = None;
    for file in files {
        for line in mdadm_lines(&read_text(&file)) {
            // A keyword may be abbreviated to three letters.
            match line
                .split_first()
                .map(|(keyword, rest)| (keyword.get(..3), rest))
            {
                Some((Some("arr"), rest)) if rest.iter().any(is_array) => {
                    let file = format!("/{}", file.strip_prefix(root).ok()?.display());
                    let is_ignored = rest.iter().any(|word| word == "<ignore>");
                    return (!is_ignored).then_some(BrokenRule::ArrayListed { file });
                }
                Some((Some("aut"), rest)) => {
                    // The first line counts, and in it the first word that covers native metadata.
                    let covering = ["+all", "-all", "+1.x", "-1.x", "homehost"];
                    let first = rest.iter().find(|word| covering.contains(&word.as_str()));
                    is_automatic.get_or_insert(first.is_none_or(|word| !word.starts_with('-')));
                }
                _ => {}
            }
        }
    }
    let file = format!("/{main}");
    is_automatic
        .unwrap_or(true)
        .then_some(BrokenRule::AutoAssembly { file })
}

/// Returns the words of each line in lower case. An indented line continues the previous one.
fn mdadm_lines(text: &str) -> Vec<Vec<String>> {
    let mut lines: Vec<Vec<String>> = Vec::new();
    for line in text.lines() {
        let words = Vec::from_iter(words(line).map(str::to_lowercase));
        match lines.last_mut() {
            Some(last) if words.is_empty() || line.starts_with([' ', '\t']) => last.extend(words),
            _ => lines.push(words),
        }
    }
    lines
}

fn check_zfs(root: &Path, pool: &str) -> Vec<BrokenRule> {
    let state = read_text(&root.join(format!("proc/spl/kstat/zfs/{pool}/state")));
    let is_cached = is_in_cache(&read(&root.join("etc/zfs/zpool.cache")), pool);
    let units = root.join("etc/systemd/system");
    let is_masked = units
        .join("zfs-import-scan.service")
        .read_link()
        .is_ok_and(|to| to == Path::new("/dev/null"));
    let scans = units
        .join("zfs-import.target.wants/zfs-import-scan.service")
        .is_symlink()
        && !is_masked;
    let broken = [
        (state.trim() == "SUSPENDED").then_some(BrokenRule::PoolSuspended),
        is_cached.then(|| BrokenRule::PoolCached {
            pool: pool.to_owned(),
        }),
        scans.then_some(BrokenRule::ImportScan),
        host_id(root).is_none().then_some(BrokenRule::NoHostId),
    ];
    broken.into_iter().flatten().collect()
}

/// Returns the ID by which ZFS knows the host. The module's parameter overrides the file.
#[must_use]
#[expect(clippy::host_endian_bytes, reason = "the file has a native word")]
pub fn host_id(root: &Path) -> Option<u32> {
    let parameter = read_text(&root.join("sys/module/spl/parameters/spl_hostid"));
    let file = read(&root.join("etc/hostid"));
    let stored = file.first_chunk().copied().map(u32::from_ne_bytes);
    let ids = [parameter.trim().parse().ok(), stored];
    ids.into_iter().flatten().find(|id| *id != 0)
}

/// Searches a name-value list in the native encoding for the pair `name` with the pool's name.
#[expect(clippy::host_endian_bytes, reason = "ZFS writes its cache that way")]
fn is_in_cache(cache: &[u8], pool: &str) -> bool {
    const STRING_TYPE: &[u8] = &9_u32.to_ne_bytes();
    let pair = [STRING_TYPE, b"name\0\0\0\0", pool.as_bytes(), b"\0"].concat();
    cache.windows(pair.len()).any(|bytes| bytes == pair)
}
