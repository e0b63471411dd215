use super::{Briefing, Definition, QCOW_MAGIC, definition_for_boot};
use std::fs::{File, write};
use std::time::{Duration, SystemTime};
use test_support::Scratch;

struct ImageDirectory(Scratch, Briefing);

impl ImageDirectory {
    fn new() -> Self {
        let directory = Scratch::dir();
        Self(directory, Briefing::default())
    }

    /// Writes a qcow2 header, with `second` as its modification time.
    fn write_image(&self, name: &str, backing: &str, second: u64) {
        let offset: u64 = if backing.is_empty() { 0 } else { 20 };
        let length = u32::try_from(backing.len()).unwrap().to_be_bytes();
        let parts = [
            QCOW_MAGIC,
            &[0, 0, 0, 3],
            &offset.to_be_bytes()[..],
            &length,
            backing.as_bytes(),
        ];
        write(self.0.join(name), parts.concat()).unwrap();
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        File::open(self.0.join(name))
            .unwrap()
            .set_modified(at)
            .unwrap();
    }

    /// Returns the image from which a guest boots, or the refusal. `@` stands for the directory.
    fn boot_image_or_refusal(&self, disk: &str, chosen: &[&str]) -> String {
        let directory = format!("{}/", self.0.display());
        let xml = format!(
            "<domain type='kvm'><name>web</name><memory>4096</memory><devices><disk>{disk}</disk></devices></domain>"
        );
        let definition = Definition::parse(&xml.replace('@', &directory)).unwrap();
        let chosen: Vec<String> = chosen
            .iter()
            .map(|name| format!("{directory}{name}"))
            .collect();
        let booted = definition_for_boot(&definition, &chosen, &self.1, "web.vm");
        let text = booted.map_or_else(|why| why.0, |booted| booted.storage[0].name.clone());
        text.replace(&directory, "")
    }
}

#[test]
fn an_image_with_a_later_overlay_boots_only_by_the_operators_choice() {
    let (directory, disk) = (ImageDirectory::new(), "<source file='@base'/>");
    directory.write_image("base", "", 20);
    directory.write_image("committed", "base", 10);
    directory.write_image("other", "elsewhere", 30);
    directory.write_image("loop", "loop", 30);
    assert_eq!(directory.boot_image_or_refusal(disk, &[]), "base");
    directory.write_image("one", "base", 15);
    directory.write_image("two", "one", 30);
    let refusal = directory.boot_image_or_refusal(disk, &[]);
    assert!(
        refusal.contains(
            "qctl resource set web.vm boot_from=two (boot_from=base discards its writes)"
        ),
        "{refusal}"
    );
    assert!(
        directory
            .boot_image_or_refusal(disk, &["other"])
            .contains("boot_from=two")
    );
    assert_eq!(directory.boot_image_or_refusal(disk, &["two"]), "two");
    directory.write_image("two", "one", 30);
    assert_eq!(directory.boot_image_or_refusal(disk, &["base"]), "base");
    assert_eq!(
        directory.boot_image_or_refusal(disk, &[]),
        "base",
        "the choice is needed only once"
    );
}

#[test]
fn a_recorded_backup_is_no_overlay_and_hides_none() {
    let (mut directory, disk) = (ImageDirectory::new(), "<source file='@base'/>");
    directory.write_image("base", "", 20);
    directory.write_image("scratch", "base", 40);
    directory.1.backups = vec![format!("{}/./scratch", directory.0.display())];
    assert_eq!(directory.boot_image_or_refusal(disk, &[]), "base");
    assert!(
        directory
            .boot_image_or_refusal(disk, &["scratch"])
            .contains("neither an image")
    );
    directory.write_image("overlay", "base", 30);
    assert!(
        directory
            .boot_image_or_refusal(disk, &[])
            .contains("boot_from=overlay (")
    );
}

#[test]
fn a_device_that_a_foreign_guest_has_left_needs_a_choice() {
    let mut directory = ImageDirectory::new();
    let disk = "<source dev='@old'/><target dev='vda'/>";
    let new = format!(
        "<backingStore type='block'><source dev='{}/new'/></backingStore>",
        directory.0.display()
    );
    directory.1.foreign_images = vec![("vda".to_owned(), new)];
    assert!(
        directory
            .boot_image_or_refusal(disk, &[])
            .contains("boot_from=new (boot_from=old ")
    );
    for choice in ["old", "new"] {
        assert_eq!(directory.boot_image_or_refusal(disk, &[choice]), choice);
    }
}

#[test]
fn a_pivot_that_was_not_recorded_is_noticed() {
    let directory = ImageDirectory::new();
    let copying = "<source file='@top'/><mirror type='file'><source file='@copy'/></mirror>";
    let backed =
        "<source file='@top'/><backingStore type='file'><source file='@base'/></backingStore>";
    for (disk, other) in [(copying, "copy"), (backed, "base")] {
        directory.write_image("top", "", 20);
        directory.write_image(other, "", 10);
        assert_eq!(directory.boot_image_or_refusal(disk, &[]), "top");
        directory.write_image(other, "", 30);
        assert!(
            directory
                .boot_image_or_refusal(disk, &[])
                .contains(&format!("boot_from={other} ("))
        );
        assert_eq!(directory.boot_image_or_refusal(disk, &[other]), other);
    }
}
