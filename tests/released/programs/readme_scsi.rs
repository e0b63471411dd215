use scsi::{Access, DiskError, FenceOutcome, SharedDisk};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = std::env::temp_dir().join(format!("shared-{}", std::process::id()));
    let open = |host| SharedDisk::open(&format!("emu:{}?nexus={host}", file.display()), &Access::new());
    let (key_a, key_b) = ("0xa".parse()?, "0xb".parse()?);

    let mut disk = open("a")?;
    let mut a = disk.register_with_aptpl(key_a)?;
    let mut b = open("b")?.register(key_b)?;

    assert_eq!(a.fence(key_b)?, FenceOutcome::Removed);
    assert!(!disk.state()?.has_key(key_b));
    assert!(matches!(b.fence(key_a), Err(DiskError::NotRegistered(_))));
    Ok(std::fs::remove_file(file)?)
}
