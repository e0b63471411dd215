//! Finds the kernel modules and the programs of a server, without loading or running them.

use super::daemon::{MOUNTD, TRACKER};
use crate::kinds::subprocess::SEARCH_PATH;
use crate::kinds::{Outcome, Trouble};
use std::fs::read_to_string;
use std::path::Path;

const MODULES: [&str; 2] = ["nfsd", "ipvlan"];

pub(super) fn check() -> Outcome {
    check_below(Path::new("/"))
}

fn check_below(root: &Path) -> Outcome {
    let is_installed = |program: &&str| {
        let mut directories = SEARCH_PATH
            .split(':')
            .map(|one| one.trim_start_matches('/'));
        directories.any(|directory| root.join(directory).join(program).is_file())
    };
    if let Some(program) = [MOUNTD, TRACKER].iter().find(|one| !is_installed(one)) {
        return Err(Trouble(format!(
            "{program} is missing; install nfs-kernel-server (Debian, Ubuntu, SUSE) or nfs-utils \
             (Red Hat)"
        )));
    }
    if let Some(module) = MODULES.iter().find(|name| !has_module(root, name)) {
        return Err(Trouble(format!(
            "the running kernel lacks the module {module}; install its linux-image (Debian), \
             linux-modules (Ubuntu) or kernel-modules (Red Hat) package, or reboot into an \
             installed kernel"
        )));
    }
    Ok(())
}

/// Returns whether a module is loaded, built in or installed.
fn has_module(root: &Path, name: &str) -> bool {
    if root.join("sys/module").join(name).exists() {
        return true;
    }
    let release = read_to_string(root.join("proc/sys/kernel/osrelease")).unwrap_or_default();
    let directory = root.join("lib/modules").join(release.trim());
    let mut lists = ["modules.builtin", "modules.dep"].into_iter();
    let file = format!("/{name}.ko");
    lists.any(|list| read_to_string(directory.join(list)).is_ok_and(|text| text.contains(&file)))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use test_support::Scratch;

    #[test]
    fn each_missing_part_names_its_package() {
        let root = Scratch::vacant();
        let put = |path: &str, text: &str| {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        };
        let missing = || super::check_below(&root).unwrap_err().0;
        put("proc/sys/kernel/osrelease", "6.1.0\n");
        assert!(missing().starts_with("rpc.mountd is missing; install nfs-kernel-server"));
        put("usr/sbin/rpc.mountd", "");
        assert!(missing().starts_with("nfsdcld is missing"));
        put("sbin/nfsdcld", "");
        put("lib/modules/6.2.0/modules.dep", "kernel/nfsd.ko:\n");
        assert!(missing().contains("module nfsd; install"));
        put("lib/modules/6.1.0/modules.dep", "kernel/nfsd.ko.xz:\n");
        assert!(missing().contains("module ipvlan; install"));
        put("sys/module/ipvlan/refcnt", "0");
        assert_eq!(super::check_below(&root), Ok(()));
    }
}
