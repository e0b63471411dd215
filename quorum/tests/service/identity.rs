//! Keys and their files.

use quorum_net::identity::{Identity, IdentityError};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use test_support::Scratch;

#[test]
fn generated_key_is_persistent_and_private() {
    let dir = Scratch::dir();
    assert!(Identity::open(&dir).unwrap().is_none());
    let made = Identity::open_or_make(&dir).unwrap();
    let again = Identity::open_or_make(&dir).unwrap();
    assert_eq!(made.fingerprint(), again.fingerprint());
    let printed = made.fingerprint().to_string();
    assert_eq!(printed.parse(), Ok(made.fingerprint()));
    let mode = std::fs::metadata(dir.join("node.key")).unwrap();
    assert_eq!(mode.permissions().mode() & 0o7777, 0o600);
    let names = std::fs::read_dir(&dir).unwrap().count();
    assert_eq!(names, 1, "nothing is left over");
    let other = Scratch::dir();
    let other = Identity::open_or_make(&other).unwrap();
    assert_ne!(made.fingerprint(), other.fingerprint());
}

#[test]
fn damaged_or_exposed_key_is_refused_and_left_unchanged() {
    let dir = Scratch::dir();
    Identity::open_or_make(&dir).unwrap();
    let path = dir.join("node.key");
    std::fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
    let refused = Identity::open_or_make(&dir).unwrap_err();
    assert!(matches!(
        refused,
        IdentityError::Exposed { mode: 0o640, .. }
    ));
    assert!(refused.to_string().contains("chmod 600"), "{refused}");

    std::fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
    let whole = std::fs::read(&path).unwrap();
    for damaged in [&whole[..whole.len() / 2], b"", b"hello", &[0xff; 20_000]] {
        std::fs::write(&path, damaged).unwrap();
        let refused = Identity::open_or_make(&dir);
        assert!(refused.is_err(), "{} bytes", damaged.len());
        assert_eq!(std::fs::read(&path).unwrap(), damaged);
    }
}

#[test]
fn concurrent_creators_get_the_same_key() {
    let dir = Scratch::dir();
    let fingerprints: Vec<_> = std::thread::scope(|scope| {
        let make = || Identity::open_or_make(&dir).unwrap().fingerprint();
        let threads: Vec<_> = (0..4).map(|_| scope.spawn(make)).collect();
        threads.into_iter().map(|t| t.join().unwrap()).collect()
    });
    assert!(fingerprints.windows(2).all(|pair| pair[0] == pair[1]));
}
