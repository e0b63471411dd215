use super::{Export, Parameters, Settings};

fn parameters(more: &[(&str, &str)]) -> Parameters {
    let base = [("address", "10.0.0.51/24"), ("mounts", "/srv/f,/srv/g")];
    let all = base.iter().chain(more);
    all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

fn refusal(more: &[(&str, &str)]) -> String {
    Settings::parse(&parameters(more)).unwrap_err()
}

#[test]
fn exports_squash_root_and_are_synchronous_by_default() {
    let export: Export = "/srv/f/a b/:10.0.0.0/24,fd00::7".parse().unwrap();
    assert_eq!(export.path.to_str(), Some("/srv/f/a b"));
    let clients = Vec::from_iter(export.clients.iter().map(ToString::to_string));
    assert_eq!(clients, ["10.0.0.0/24", "fd00::7/128"]);
    assert_eq!(
        export.options,
        "rw,root_squash,secure,sync,no_subtree_check"
    );
    let text = "/a:ro,10.0.0.7,all_squash,anonuid=+7,fsid=9";
    let export: Export = text.parse().unwrap();
    assert_eq!(
        (&export.options[..], export.fsid),
        ("ro,all_squash,secure,sync,no_subtree_check,anonuid=7", 9)
    );
}

/// Another value would make the file handles of all clients stale.
#[test]
fn the_default_fsid_is_the_checksum_of_the_normalized_path() {
    for text in [
        "/srv/files/office:10.0.0.7",
        "/srv//files/./office/:fd00::7,ro",
    ] {
        assert_eq!(text.parse::<Export>().unwrap().fsid, 276_410_001);
    }
}

#[test]
fn invalid_exports_are_refused() {
    for (text, why) in [
        ("/srv/f/a", "name the clients"),
        ("/srv/f/a:ro", "name the clients"),
        ("/srv/f/a:*", "not an IP address"),
        ("/srv/f/a:desk.example.com", "not an IP address"),
        ("/srv/f/a:10.0.0.7(no_root_squash)", "not an IP address"),
        ("/srv/f/a:10.0.0.7,crossmnt", "not an IP address"),
        ("/srv/f/a:10.0.0.7/24", "is a host address"),
        ("/srv/f/a:10.0.0.7,async", "would lose synced writes"),
        ("/srv/f/a:10.0.0.7,ro,rw", "contradicts"),
        ("/srv/f/a:10.0.0.7,fsid=0", "from 1 to"),
        ("/srv/f/a:10.0.0.7,anonuid=0) *(rw", "must be a number"),
        ("srv/f/a:10.0.0.7", "absolute"),
        ("/srv/f/../../etc:10.0.0.7", "absolute"),
        ("/srv/f/a\n/etc:10.0.0.7", "control character"),
        ("/srv/f/\\056\\056:10.0.0.7", "backslash"),
        ("/srv/ff:10.0.0.7", "none of the file systems"),
        ("/srv/f:10.0.0.7", "client records"),
        ("/srv/f/.qctl-nfs/clients:10.0.0.7", "client records"),
    ] {
        let found = refusal(&[("export", text)]);
        assert!(found.contains(why), "{text}: {found}");
    }
}

#[test]
fn exports_must_fit_together() {
    let first = ("export", "/srv/f/a:10.0.0.0/24,fsid=7");
    for (text, why) in [
        ("/srv/f/a/b:10.0.1.0/24", "nested"),
        ("/srv/f/b:10.0.0.0/24,fsid=7", "has the fsid of"),
        ("/srv/f/a:10.0.1.0/24", "two values of fsid"),
        ("/srv/f/a:10.0.0.0/24,ro,fsid=7", "twice"),
    ] {
        let found = refusal(&[first, ("export2", text)]);
        assert!(found.contains(why), "{text}: {found}");
    }
    let one_host = ("export2", "/srv/f/a:10.0.0.7,ro,fsid=7");
    let all = parameters(&[first, one_host, ("export-g", "/srv/g:10.0.0.7")]);
    assert_eq!(Settings::parse(&all).unwrap().exports.len(), 3);
}

#[test]
fn other_parameters_are_validated() {
    assert!(refusal(&[("lease_s", "9")]).contains("from 10 to 3600"));
    assert!(refusal(&[("grace_s", "30")]).contains("from 90 to 3600"));
    assert!(refusal(&[("gateway", "fd00::1")]).contains("same family"));
    assert!(refusal(&[("mounts", "")]).contains("absolute"));
    assert!(refusal(&[("version", "3")]).contains("unknown parameter"));
    let short = Settings::parse(&parameters(&[("lease_s", "20")])).unwrap();
    assert_eq!((short.lease_s, short.grace_s), (20, 20));
}
