//! Checks that the drivers name every event that they receive from another crate.
//!
//! The released enums are `#[non_exhaustive]`, so each match has a wildcard arm, which would
//! silently drop a new variant. This test relies on rustfmt's indentation.

use std::path::Path;
use std::{fs, io};

/// On each line: an enum's file and name, then the file and name of a function that handles it.
const HANDLERS: &str = "\
arbiter/src/keeper/message.rs Report ../cli/toolkit/src/arbitrate/session/command.rs on_command_report
arbiter/src/keeper/message.rs Report resources/src/monitor/supervised.rs handle_keeper_report
core/src/disks/manager/io.rs LogUpdate service/src/disks/driver/writer.rs start
core/src/disks/manager/io.rs SlotEvent service/src/disks/driver/contender.rs start
core/src/membership/event.rs MembershipEvent service/src/base/event_text.rs membership_event
core/src/node/message.rs Message service/src/runtime/events.rs on_message
core/src/node/output.rs Event service/src/base/event_text.rs node_event
core/src/update/output.rs Found service/src/base/event_text.rs database_event
net/src/comms/beats/mod.rs BeatEvent service/src/membership/links.rs on_beat_event
net/src/comms/records/mod.rs RecordEvent service/src/runtime/events.rs on_record_event
resources/src/monitor/client.rs MonitorUpdate service/src/groups/monitors.rs on_link_event
resources/src/monitor/protocol.rs State service/src/groups/monitors.rs adopt
resources/src/monitor/protocol.rs State service/src/groups/monitors/updates.rs on_status";

/// Returns the lines of the first item that begins with `heading`, without comments.
fn item<'a>(source: &'a str, heading: &str) -> Vec<&'a str> {
    let code = source
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let mut lines = code.skip_while(|line| !line.contains(heading));
    let first = lines
        .next()
        .unwrap_or_else(|| panic!("`{heading}` has moved; correct HANDLERS"));
    let end = first.replace(first.trim_start(), "}");
    lines.take_while(|line| *line != end).collect()
}

fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric())
        .next()
        .unwrap_or_default()
}

/// Returns the variants of the enum `name` that `function` does not mention.
fn unnamed<'a>(definition: &'a str, name: &str, driver: &str, function: &str) -> Vec<&'a str> {
    let body = item(driver, &format!("fn {function}(")).join("\n");
    let prefix = format!("{name}::");
    let named = Vec::from_iter(body.split(&prefix).skip(1).map(first_word));
    let lines = item(definition, &format!("enum {name} {{"));
    let variants = lines
        .into_iter()
        .filter_map(|line| line.strip_prefix("    "))
        .map(first_word);
    variants
        .filter(|one| !one.is_empty() && !named.contains(one))
        .collect()
}

#[test]
fn drivers_name_every_event() -> io::Result<()> {
    let read = |path| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path));
    for line in HANDLERS.lines() {
        let [file, name, driver, function] = Vec::from_iter(line.split(' '))[..] else {
            panic!("expected four words: {line}");
        };
        let definition = read(file)?;
        let missing = unnamed(&definition, name, &read(driver)?, function);
        assert!(
            missing.is_empty(),
            "{function} in {driver} must handle {name}::{missing:?}"
        );
    }
    Ok(())
}

#[test]
fn a_new_variant_is_found_even_if_it_is_hidden() {
    let definition = "pub enum Event {\n    Upper(u8),\n    #[doc(hidden)]\n    Up,\n}";
    let driver = "fn on() {\n    Event::Upper(_) => (),\n    // Event::Up\n}\nEvent::Up";
    assert_eq!(unnamed(definition, "Event", driver, "on"), ["Up"]);
}
