//! The tree that clients see, and the table from which `rpc.mountd` grants access to it.
//!
//! The tree's root is a directory on the group's disk, so its file handles are valid on every node.
//! It has an empty directory for each export, over which the sandbox mounts the real one. A client
//! without access to an export gets that empty directory, which nobody may open.

use super::faults::NfsSymptom;
use super::sandbox::{PRIVATE, RECORDS, bind};
use super::{about, nfsd, reserve};
use nix::mount::MntFlags;
use quorum_core::nfs::{Export, Settings};
use quorum_host::mounts::Table;
use quorum_host::pinned::{Pinned, unmount_at};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

/// The mount point of the tree in the sandbox.
const ROOT: &str = "/run/exports";

/// The file in which `nfsdcld` keeps the records.
const DATABASE: &str = "main.sqlite";

/// `subtree_check` keeps a forged file handle from leading to the rest of the file system.
const ROOT_OPTIONS: &str = "ro,all_squash,insecure,sync,subtree_check";

/// The worker's own checks. Nothing else can use the loopback interface of the server's namespace.
const CHECKER: &str = "127.0.0.1/32";
const CHECKER_OPTIONS: &str = "ro,all_squash,insecure,sync,no_subtree_check";

pub(super) struct Tree {
    /// The tree's root on the disk.
    root: PathBuf,
    /// The client records on the disk.
    records: PathBuf,
    mounts: Vec<PathBuf>,
    /// The exports that clients have now.
    exported: Vec<Export>,
    /// Why each of the other wanted directories is not exported.
    skipped: Vec<NfsSymptom>,
    /// What each exported path led to when it was mounted.
    identities: BTreeMap<PathBuf, Identity>,
    /// The file of records that `nfsdcld` has opened.
    database: Identity,
}

/// A file's device and inode, or `None` if it is missing.
type Identity = Option<(u64, u64)>;

fn identify(path: &Path) -> Identity {
    let found = path.symlink_metadata().ok()?;
    Some((found.dev(), found.ino()))
}

impl Tree {
    /// Creates the server's directory on the disk, if it is missing.
    pub(super) fn open(settings: &Settings) -> io::Result<Self> {
        let table = Table::own()?;
        if let Some(at) = settings.mounts.iter().find(|at| table.at(at).is_none()) {
            return Err(io::Error::other(format!(
                "{} is not a mount point; name it without symbolic links",
                at.display()
            )));
        }
        let [root, records] = ["root", "clients"].map(|name| settings.state.join(name));
        make_private_directory(&settings.state)?;
        reserve::make_room(&settings.state).map_err(about(settings.state.display()))?;
        make_directory(&root, 0o755)?;
        make_private_directory(&records)?;
        Ok(Self {
            root,
            records,
            mounts: settings.mounts.clone(),
            exported: Vec::new(),
            skipped: Vec::new(),
            identities: BTreeMap::new(),
            database: None,
        })
    }

    /// Mounts the client records and the empty tree. Call this in the sandbox.
    pub(super) fn mount(&self) -> io::Result<()> {
        bind_pinned(&make_private_directory(&self.records)?, Path::new(RECORDS))?;
        fs::create_dir(ROOT)?;
        bind_pinned(&Pinned::open(&self.root)?, Path::new(ROOT))
    }

    pub(super) fn exported(&self) -> &[Export] {
        &self.exported
    }

    /// Call this once `nfsdcld` runs.
    pub(super) fn remember_records(&mut self) {
        self.database = identify(&self.records.join(DATABASE));
    }

    pub(super) fn has_lost_records(&self) -> bool {
        identify(&self.records.join(DATABASE)) != self.database
    }

    /// Returns where the disk differs from what the server uses, or should use.
    pub(super) fn symptoms(&self) -> Vec<NfsSymptom> {
        let mut symptoms = self.skipped.clone();
        for (path, identity) in &self.identities {
            if identify(path) != *identity {
                symptoms.push(NfsSymptom::ExportReplaced { path: path.clone() });
            }
        }
        let path = self.records.clone();
        symptoms.extend(
            self.has_lost_records()
                .then_some(NfsSymptom::RecordsReplaced { path }),
        );
        symptoms
    }

    pub(super) fn has_applied(&self, wanted: &[Export]) -> bool {
        self.exported == wanted && self.skipped.is_empty()
    }

    /// Changes the exports, without disturbing those that stay. A mistake in one path must not stop
    /// the others, so it is only recorded. Call this in the sandbox.
    pub(super) fn apply(&mut self, wanted: &[Export]) -> io::Result<()> {
        let before = paths(&self.exported);
        let mut after = paths(wanted);
        self.skipped.clear();
        for path in &after - &before {
            if let Some(why) = self.prepare(&path)? {
                after.remove(&path);
                self.skipped.push(NfsSymptom::NotExported { path, why });
            }
        }
        let select = |paths: &BTreeSet<PathBuf>| {
            let selected = wanted.iter().filter(|one| paths.contains(&one.path));
            Vec::from_iter(selected.cloned())
        };
        // The table never names a directory that is not mounted.
        if !before.is_subset(&after) {
            publish(&select(&before))?;
        }
        before.difference(&after).try_for_each(|one| detach(one))?;
        for path in &after - &before {
            self.identities.insert(path.clone(), identify(&path));
            if let Err(error) = attach(&path) {
                after.remove(&path);
                let why = format!("it cannot be mounted for the clients: {error}");
                self.skipped.push(NfsSymptom::NotExported { path, why });
            }
        }
        self.identities.retain(|path, _| after.contains(path));
        let exported = select(&after);
        if exported != self.exported || !table_path().exists() {
            publish(&exported)?;
        }
        self.exported = exported;
        Ok(())
    }

    /// Creates a directory if it is missing. Returns why it cannot be exported, if it cannot.
    fn prepare(&self, path: &Path) -> io::Result<Option<String>> {
        let table = Table::of_thread()?;
        let mount = path.ancestors().find(|above| table.at(above).is_some());
        let Some(mount) = mount.filter(|at| self.mounts.iter().any(|own| own == at)) else {
            return Ok(Some("it is on a file system outside mounts".to_owned()));
        };
        for step in steps(mount, path) {
            match step.symlink_metadata() {
                Ok(found) if found.is_dir() => {}
                Ok(_) => return Ok(Some(format!("{} is a file or a link", step.display()))),
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    if let Err(error) = make_directory(step, 0o755) {
                        return Ok(Some(format!("it cannot be created: {error}")));
                    }
                }
                Err(error) if error.kind() == ErrorKind::InvalidFilename => {
                    return Ok(Some("its name is too long".to_owned()));
                }
                Err(error) => return Err(about(step.display())(error)),
            }
        }
        Ok(None)
    }
}

fn paths(exports: &[Export]) -> BTreeSet<PathBuf> {
    exports.iter().map(|one| one.path.clone()).collect()
}

/// Returns the directories after `top` on the way to `path`, which comes last.
fn steps<'a>(top: &Path, path: &'a Path) -> Vec<&'a Path> {
    let mut steps = Vec::from_iter(path.ancestors().take_while(|step| *step != top));
    steps.reverse();
    steps
}

fn in_tree(path: &Path) -> PathBuf {
    let names = path.components().skip(1);
    Path::new(ROOT).components().chain(names).collect()
}

/// Ensures that a directory exists with this mode. A new one is synced, because clients get its
/// inode number in file handles.
fn make_directory(path: &Path, mode: u32) -> io::Result<Pinned> {
    let make = || {
        let is_new = !path.exists();
        let directory = Pinned::create_directory(path)?;
        if is_new || directory.metadata()?.mode() & 0o777 != mode {
            fs::set_permissions(directory.path(), Permissions::from_mode(mode))?;
            File::open(directory.path())?.sync_all()?;
        }
        io::Result::Ok(directory)
    };
    make().map_err(about(path.display()))
}

/// Ensures that a directory is root's alone, also after a `chown -R` of the disk. It must contain
/// no links, because `nfsdcld` would follow them.
fn make_private_directory(path: &Path) -> io::Result<Pinned> {
    let directory = make_directory(path, 0o700)?;
    let reclaim = || {
        if directory.metadata()?.uid() != 0 {
            chown(directory.path(), Some(0), Some(0))?;
            fs::set_permissions(directory.path(), Permissions::from_mode(0o700))?;
        }
        let entries = fs::read_dir(directory.path())?.flatten();
        let mut links = entries.map(|one| one.path()).filter(|one| one.is_symlink());
        links.try_for_each(fs::remove_file)
    };
    reclaim().map_err(about(path.display()))?;
    Ok(directory)
}

fn bind_pinned(from: &Pinned, at: &Path) -> io::Result<()> {
    let at = Pinned::open_without_links(at)?;
    bind(&from.path(), &at.path())
}

fn attach(path: &Path) -> io::Result<()> {
    let at = in_tree(path);
    for step in steps(Path::new(ROOT), &at) {
        make_directory(step, if step == at { 0 } else { 0o755 })?;
    }
    bind_pinned(&Pinned::open_without_links(path)?, &at)
}

fn detach(path: &Path) -> io::Result<()> {
    let at = in_tree(path);
    unmount_at(&at, MntFlags::MNT_DETACH).map_err(about(path.display()))?;
    for step in steps(Path::new(ROOT), &at).into_iter().rev() {
        let _leads_to_other_exports = Pinned::in_parent(step, |at| fs::remove_dir(at));
    }
    Ok(())
}

fn table_path() -> PathBuf {
    Path::new(PRIVATE).join("etab")
}

/// Replaces the table. `rpc.mountd` notices the new inode at the kernel's next question.
fn publish(exports: &[Export]) -> io::Result<()> {
    quorum_host::files::publish(&table_path(), table(exports))?;
    nfsd::flush_caches()
}

/// Formats the table. The first network that contains a client applies, so small ones come first.
fn table(exports: &[Export]) -> String {
    let mut rows = BTreeMap::new();
    let mut add = |path: &Path, length: u8, client: String, options: &str, fsid: u32| {
        let key = (escape(&in_tree(path)), Reverse(length), client);
        rows.insert(key, format!("{options},fsid={fsid}"));
    };
    let top = Path::new("/");
    add(top, u8::MAX, CHECKER.to_owned(), ROOT_OPTIONS, 0);
    for Export {
        path,
        clients,
        options,
        fsid,
    } in exports
    {
        add(path, u8::MAX, CHECKER.to_owned(), CHECKER_OPTIONS, *fsid);
        for client in clients {
            add(top, client.length(), client.to_string(), ROOT_OPTIONS, 0);
            add(path, client.length(), client.to_string(), options, *fsid);
        }
    }
    let lines = rows.into_iter();
    let lines = lines.map(|((path, _, client), options)| format!("{path}\t{client}({options})\n"));
    lines.collect()
}

/// Writes each byte that could have a meaning in the table as an octal escape.
fn escape(path: &Path) -> String {
    let escape = |byte: &u8| match byte.is_ascii_alphanumeric() || b"/._-".contains(byte) {
        true => char::from(*byte).to_string(),
        false => format!("\\{byte:03o}"),
    };
    path.as_os_str().as_bytes().iter().map(escape).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_table_escapes_paths_and_lists_small_networks_first() {
        let exports = [
            "/srv/a \"b\" #*(é):10.0.0.0/8,fsid=7",
            "/srv/a \"b\" #*(é):10.1.0.7,ro,fsid=7",
        ];
        let table = super::table(&exports.map(|text| text.parse().unwrap()));
        let path = r"/run/exports/srv/a\040\042b\042\040\043\052\050\303\251\051";
        let root = "(ro,all_squash,insecure,sync,subtree_check,fsid=0)";
        let rest = "sync,no_subtree_check,fsid=7)";
        assert_eq!(
            Vec::from_iter(table.lines()),
            [
                format!("/run/exports\t127.0.0.1/32{root}"),
                format!("/run/exports\t10.1.0.7/32{root}"),
                format!("/run/exports\t10.0.0.0/8{root}"),
                format!("{path}\t127.0.0.1/32(ro,all_squash,insecure,{rest}"),
                format!("{path}\t10.1.0.7/32(ro,root_squash,secure,{rest}"),
                format!("{path}\t10.0.0.0/8(rw,root_squash,secure,{rest}"),
            ]
        );
    }
}
