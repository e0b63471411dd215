use super::packed::pack;
use super::restoring::{Step, choose_step, restore, save_baseline};
use rustix::fs::{XattrFlags, lgetxattr, lsetxattr};
use rustix::io::Errno;
use std::fs::{self, Permissions};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use test_support::Scratch;

/// An ACL for mode 640 that also lets user 7 read: version 2, then the tag, permissions and id
/// of each entry.
const ACL: &[u8] = b"\x02\0\0\0\
        \x01\0\x06\0\xff\xff\xff\xff\x02\0\x04\0\x07\0\0\0\x04\0\x04\0\xff\xff\xff\xff\
        \x10\0\x04\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";

/// The encoding must match what versions without attribute support have stored.
#[test]
fn file_without_attributes_keeps_its_old_encoding() {
    let dir = Scratch::dir();
    let paths = [dir.display().to_string()];
    let packed = pack(&paths).unwrap();
    // One entry, an array of six.
    assert_eq!(packed[..2], [0x81, 0x86]);
}

#[test]
fn step_depends_on_which_side_changed_the_files() {
    assert_eq!(choose_step(b"1", None, b"1"), Step::Nothing);
    assert_eq!(
        choose_step(b"2", Some(b"1"), b"1"),
        Step::Nothing,
        "people here"
    );
    assert_eq!(
        choose_step(b"1", Some(b"1"), b"2"),
        Step::Restore,
        "the cluster"
    );
    assert_eq!(
        choose_step(b"3", Some(b"1"), b"2"),
        Step::RestoreKeepingLocal,
        "both"
    );
    assert_eq!(
        choose_step(b"3", None, b"2"),
        Step::RestoreKeepingLocal,
        "nobody knows"
    );
}

#[test]
fn directory_is_restored_exactly_and_a_conflict_keeps_the_old_one() {
    let dir = Scratch::vacant();
    let etc = dir.join("etc");
    fs::create_dir_all(etc.join("sub")).unwrap();
    fs::write(etc.join("sub/key"), "secret").unwrap();
    fs::set_permissions(etc.join("sub/key"), Permissions::from_mode(0o640)).unwrap();
    // If the file system supports attributes, they are restored too, which `pack` verifies
    // below.
    let attribute = |name: &str, value: &[u8]| {
        let set = lsetxattr(etc.join("sub/key"), name, value, XattrFlags::empty());
        assert!(matches!(set, Ok(()) | Err(Errno::NOTSUP)), "{set:?}");
    };
    attribute("user.origin", b"anna");
    attribute("system.posix_acl_access", ACL);
    let paths = [etc.display().to_string()];
    let baseline_path = dir.join("note");
    let stored = pack(&paths).unwrap();

    // Simulate another node, which has none of the files.
    fs::remove_dir_all(&etc).unwrap();
    assert_eq!(
        restore(&paths, &stored, &baseline_path, false, &|| true),
        Ok(None)
    );
    assert_eq!(pack(&paths).unwrap(), stored);

    // A user changes a file on the simulated node while the resource is offline. Then the
    // cluster's files change too.
    fs::write(etc.join("sub/key"), "mine").unwrap();
    assert_eq!(
        restore(&paths, &stored, &baseline_path, false, &|| true),
        Ok(None)
    );
    assert_eq!(fs::read_to_string(etc.join("sub/key")).unwrap(), "mine");
    save_baseline(&baseline_path, b"older").unwrap();
    let report = restore(&paths, &stored, &baseline_path, false, &|| true)
        .unwrap()
        .unwrap();
    assert!(report.contains("etc.before-cluster"), "{report}");
    assert_eq!(pack(&paths).unwrap(), stored);
    let old = dir.join("etc.before-cluster/sub/key");
    assert_eq!(fs::read_to_string(old).unwrap(), "mine");
}

const NOBODY: u32 = 65534;
const SECRET: &str = "for root alone";

/// A tree `app/etc/sub/key` of `nobody`, next to an equal tree `root/` that only root may use.
struct Host(Scratch);

impl Host {
    fn new() -> Option<Self> {
        if !nix::unistd::geteuid().is_root() {
            test_support::skip("it needs root");
            return None;
        }
        let dir = Scratch::vacant();
        for (top, text) in [("app", "own"), ("root", SECRET)] {
            fs::create_dir_all(dir.join(top).join("etc/sub")).unwrap();
            fs::write(dir.join(top).join("etc/sub/key"), text).unwrap();
        }
        fs::set_permissions(dir.join("root"), Permissions::from_mode(0o700)).unwrap();
        for path in dir.join("app/etc/sub/key").ancestors().take(4) {
            lchown(path, Some(NOBODY), Some(NOBODY)).unwrap();
        }
        Some(Self(dir))
    }

    fn pack(&self, path: &str) -> Result<Vec<u8>, String> {
        pack(&[self.0.join(path).display().to_string()])
    }

    fn restore(&self, path: &str, stored: &[u8]) -> Result<Option<String>, String> {
        let baseline = self.0.join("baseline");
        fs::write(&baseline, self.pack(path).unwrap_or_default()).unwrap();
        restore(
            &[self.0.join(path).display().to_string()],
            stored,
            &baseline,
            false,
            &|| true,
        )
    }

    fn link(&self, name: &str, target: &str, user: u32) {
        symlink(self.0.join(target), self.0.join(name)).unwrap();
        lchown(self.0.join(name), Some(user), None).unwrap();
    }
}

/// Turns each name in its tree, and in root's unfinished ones, into a link for a moment. It ends
/// when its directory is removed.
const SWAPPER: &str = r#"
    syswrite STDOUT, "\n";
    while (-d "$ARGV[0]/app") {
        for $top (qw(etc etc.qctl-new etc.qctl-tmp etc.qctl-tmp/tree etc.before-cluster)) {
            for $below ("", "/sub", "/sub/key") {
                $name = "$ARGV[0]/app/$top$below";
                rename($name, "$name~") or next;
                symlink "$ARGV[0]/root/etc$below", $name;
                select undef, undef, undef, 0.0001;
                unlink $name;
                rename "$name~", $name;
            }
        }
    }"#;

#[test]
fn links_that_a_user_swaps_in_neither_reveal_nor_change_roots_files() {
    let Some(host) = Host::new() else {
        return;
    };
    let before = host.pack("root").unwrap();
    let versions = ["first", "second"].map(|text| {
        fs::write(host.0.join("app/etc/sub/key"), text).unwrap();
        ["app/etc", "app/etc/sub"].map(|path| (path, host.pack(path).unwrap()))
    });
    let mut swapper = Command::new("perl");
    swapper
        .args(["-e", SWAPPER])
        .arg(&host.0)
        .uid(NOBODY)
        .gid(NOBODY);
    let mut swapper = swapper.stdout(Stdio::piped()).spawn().unwrap();
    swapper.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    let (mut links_seen, mut restored) = (0, 0);
    for (path, stored) in versions.iter().flatten().cycle().take(200) {
        for packed in (0..20).flat_map(|_| host.pack(path)) {
            let text = String::from_utf8_lossy(&packed);
            assert!(!text.contains(SECRET));
            links_seen += usize::from(text.contains("/root/etc"));
        }
        restored += usize::from(host.restore(path, stored).is_ok());
        assert_eq!(host.pack("root").unwrap(), before);
    }
    swapper.kill().unwrap();
    swapper.wait().unwrap();
    assert!(links_seen > 0 && restored > 0, "{links_seen} {restored}");
}

#[test]
fn a_users_link_in_a_configured_path_leads_only_to_that_users_files() {
    let Some(host) = Host::new() else {
        return;
    };
    host.link("app/own", "app/etc", NOBODY);
    host.link("app/approved", "root/etc", 0);
    let stored = host.pack("app/own/sub").unwrap();
    assert!(String::from_utf8_lossy(&host.pack("app/approved/sub").unwrap()).contains(SECRET));

    fs::remove_file(host.0.join("app/own")).unwrap();
    host.link("app/own", "root/etc", NOBODY);
    for refused in [
        host.pack("app/own/sub").err(),
        host.restore("app/own/sub", &stored).err(),
    ] {
        assert!(refused.unwrap().contains("belongs to user 65534"));
    }
    assert_eq!(host.0.join("root/etc/sub").metadata().unwrap().uid(), 0);
}

#[test]
fn restored_files_keep_their_local_labels() {
    let Some(host) = Host::new() else {
        return;
    };
    let stored = host.pack("app/etc").unwrap();
    fs::write(host.0.join("app/etc/sub/key"), "older").unwrap();
    let labels = [("app/etc", "etc_t"), ("app/etc/sub/key", "cert_t")]
        .map(|(path, kind)| (host.0.join(path), format!("system_u:object_r:{kind}:s0\0")));
    for (path, label) in &labels {
        lsetxattr(
            path,
            "security.selinux",
            label.as_bytes(),
            XattrFlags::empty(),
        )
        .unwrap();
    }
    assert_eq!(host.restore("app/etc", &stored), Ok(None));
    assert_eq!(host.pack("app/etc").unwrap(), stored);
    for (path, label) in &labels {
        let mut found = [0_u8; 64];
        let length = lgetxattr(path, "security.selinux", &mut found[..]).unwrap();
        assert_eq!(&found[..length], label.as_bytes());
    }
}
