//! `fence DISK OWN_KEY VICTIM_KEY [--accept-no-aptpl]`: joins a disk, and shuts another host out.
#![expect(clippy::print_stdout, reason = "an example")]

use scsi::{Access, FenceOutcome, SharedDisk};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (consent, arguments): (Vec<_>, Vec<_>) =
        std::env::args().partition(|word| word == "--accept-no-aptpl");
    let [_, name, own, victim] = &arguments[..] else {
        return Err("usage: fence DISK OWN_KEY VICTIM_KEY [--accept-no-aptpl]".into());
    };
    let (own, victim) = (own.parse()?, victim.parse()?);
    let mut disk = SharedDisk::open(name, &Access::from_env())?;
    if !consent.is_empty() {
        disk = disk.accept_no_aptpl();
    }
    // A host that has joined before calls `resume`, which fails if it was fenced itself.
    let mut host = disk.register(own)?;
    if host.fence(victim)? != FenceOutcome::Removed {
        return Err(
            format!("{victim} was not registered; check that it is the victim's key").into(),
        );
    }
    println!("fenced {victim}: {:?}", disk.state()?.reservation);
    Ok(())
}
