//! Checks that no driver drops a machine's output through a wildcard arm.
//!
//! Clippy's `wildcard_enum_match_arm` is not enough: it overlooks hidden variants, `A | _` and
//! nested patterns, and the simulator disables it. This test relies on rustfmt's indentation.

use crate::sources;
use std::io;

const DRIVERS: [&str; 4] = [
    "arbiter/src",
    "service/src",
    "sim/src",
    "../cli/toolkit/src/arbitrate",
];

/// The endings of the enums that tell a driver what to do.
const OUTPUTS: [&str; 6] = [
    "Action",
    "Decision",
    "DiskReport",
    "Order",
    "Output",
    "Step",
];

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Returns a pattern without the `Some` or `Ok` around it.
fn unwrapped(pattern: &str) -> &str {
    let inner = pattern
        .trim()
        .trim_start_matches("Some(")
        .trim_start_matches("Ok(");
    inner.trim_end_matches(')')
}

fn is_wildcard_arm(line: &str) -> bool {
    let is_binding =
        |name: &str| !name.is_empty() && name.chars().all(|c| c == '_' || c.is_lowercase());
    line.split_once(" =>")
        .is_some_and(|(pattern, _)| pattern.split('|').map(unwrapped).any(is_binding))
}

fn is_output_arm(line: &str) -> bool {
    let path = unwrapped(line).split(['(', ' ']).next().unwrap_or_default();
    path.rsplit_once("::")
        .is_some_and(|(name, _)| OUTPUTS.iter().any(|end| name.ends_with(end)))
}

/// Returns the wildcard arms that follow an arm for an output.
fn find_wildcards(source: &str) -> Vec<&str> {
    let lines = Vec::from_iter(source.lines().filter(|line| !line.is_empty()));
    let follows_output = |index: usize| {
        let depth = indentation(lines[index]);
        let earlier = lines[..index].iter().rev();
        earlier
            .take_while(|line| indentation(line) >= depth)
            .any(|line| indentation(line) == depth && is_output_arm(line))
    };
    (0..lines.len())
        .filter(|&index| is_wildcard_arm(lines[index]) && follows_output(index))
        .map(|index| lines[index].trim())
        .collect()
}

#[test]
fn drivers_name_every_output() -> io::Result<()> {
    let found = sources::search(&DRIVERS, &[], find_wildcards)?;
    assert!(
        found.is_empty(),
        "name each variant; see quorum_core::internal::outputs: {found:#?}"
    );
    Ok(())
}

#[test]
fn the_usual_wildcards_are_found() {
    for (arm, count) in [
        ("_", 1),
        ("other", 1),
        ("Output::Stop | _", 1),
        ("Ok(step)", 1),
        ("Output::Stop(_)", 0),
        ("_ if is_released", 0),
    ] {
        let source = format!("match it {{\n    Output::Start => (),\n    {arm} => (),\n}}");
        assert_eq!(find_wildcards(&source).len(), count, "{arm}");
    }
}
