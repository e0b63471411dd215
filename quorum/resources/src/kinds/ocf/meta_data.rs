//! Parses an agent's XML metadata, for OCF versions 1.0 and 1.1.

use crate::kinds::Trouble;
use crate::kinds::description::{Description, Parameter};
use roxmltree::{Document, Node, ParsingOptions};
use std::collections::BTreeMap;
use std::time::Duration;

/// Limit on XML nodes, more than a hundred times what the largest agent has.
const XML_NODES_MAX: u32 = 100_000;

/// Parses the output of the `meta-data` action.
pub(super) fn parse(text: &str) -> Result<Description, Trouble> {
    let options = ParsingOptions {
        // OCF 1.0 agents reference a DTD, which is never loaded.
        allow_dtd: true,
        nodes_limit: XML_NODES_MAX,
        ..ParsingOptions::default()
    };
    let document = Document::parse_with_options(text, options)
        .map_err(|error| Trouble(format!("its meta-data is not valid XML: {error}")))?;
    let root = document.root_element();
    if !root.has_tag_name("resource-agent") {
        let found = root.tag_name().name();
        return Err(Trouble(format!(
            "the root element of its meta-data is {found}, not resource-agent"
        )));
    }
    Ok(Description {
        about: child_text_as_line(root, "shortdesc"),
        parameters: list_items(root, "parameters", "parameter")
            .filter_map(parse_parameter)
            .collect(),
        times: collect_action_timeouts(root),
        ..Description::default()
    })
}

fn parse_parameter(node: Node<'_, '_>) -> Option<Parameter> {
    let content = node.children().find(|child| child.has_tag_name("content"));
    let options = content.into_iter().flat_map(|content| content.children());
    let options = options.filter_map(|option| option.attribute("value"));
    let default = content.and_then(|content| content.attribute("default"));
    Some(Parameter {
        name: node.attribute("name")?.to_owned(),
        about: child_text_as_line(node, "shortdesc"),
        is_required: matches!(node.attribute("required"), Some("1" | "true")),
        default: default.filter(|text| !text.is_empty()).map(str::to_owned),
        choice: options.map(str::to_owned).collect(),
    })
}

/// Collects the timeouts. An action can be listed once per level and role; the longest timeout
/// applies.
fn collect_action_timeouts(root: Node<'_, '_>) -> BTreeMap<String, Duration> {
    let mut times = BTreeMap::new();
    for action in list_items(root, "actions", "action") {
        let Some(name) = action.attribute("name") else {
            continue;
        };
        let time = action.attribute("timeout").and_then(parse_duration);
        let known = times.entry(name.to_owned()).or_insert(Duration::ZERO);
        *known = time.unwrap_or(super::agent::DEFAULT_TIMEOUT).max(*known);
    }
    times
}

fn list_items<'a, 'input: 'a>(
    root: Node<'a, 'input>,
    above: &'static str,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'input>> {
    let lists = root.children().filter(move |node| node.has_tag_name(above));
    let nodes = lists.flat_map(|list| list.children());
    nodes.filter(move |node| node.has_tag_name(name))
}

/// Returns the text of the child element `name` as one line.
fn child_text_as_line(node: Node<'_, '_>, name: &str) -> String {
    let found = node.children().find(|child| child.has_tag_name(name));
    let text = found.and_then(|found| found.text()).unwrap_or_default();
    text.split_whitespace().collect::<Vec<&str>>().join(" ")
}

/// Parses a duration in Pacemaker's syntax: `20`, `20s`, `500ms`, `10min`, `1h` or `PT1M30S`.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim().to_ascii_lowercase();
    let is_iso = text.starts_with("pt");
    let (mut rest, mut sum) = (text.trim_start_matches("pt"), Duration::ZERO);
    loop {
        let (number, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        let letters = after.bytes().take_while(|byte| !byte.is_ascii_digit());
        let (unit, after) = after.split_at(letters.count());
        let unit = match unit.trim() {
            "us" | "usec" => Duration::from_micros(1),
            "ms" | "msec" => Duration::from_millis(1),
            "" | "s" | "sec" => Duration::from_secs(1),
            "m" | "min" => Duration::from_mins(1),
            "h" | "hr" => Duration::from_hours(1),
            _ => return None,
        };
        sum = sum.checked_add(unit * number.parse::<u32>().ok()?)?;
        if after.is_empty() {
            return Some(sum);
        }
        rest = is_iso.then_some(after)?;
    }
}

#[cfg(test)]
mod tests {
    use super::{parse, parse_duration};
    use std::time::Duration;

    const AGENT: &str = r#"<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="web" version="1.0">
<version>1.1</version>
<longdesc lang="en">Long.</longdesc>
<shortdesc lang="en">A web
  server</shortdesc>
<parameters>
<parameter name="file" unique-group="file" required="1">
<shortdesc lang="en">Its file</shortdesc><content type="string" default=""/>
</parameter>
<parameter name="mode"><content type="select" default="a"><option value="a"/><option value="b"/></content></parameter>
</parameters>
<actions>
<action name="start" timeout="40s"/>
<action name="monitor" depth="0" timeout="20" interval="10s"/>
<action name="monitor" depth="10" timeout="1m"/>
<action name="stop"/>
</actions>
</resource-agent>"#;

    #[test]
    fn metadata_provides_summary_timeouts_and_parameters() {
        let description = parse(AGENT).unwrap();
        assert_eq!(description.about, "A web server");
        let seconds = |action: &str| description.times[action].as_secs();
        assert_eq!(
            ["start", "monitor", "stop"].map(seconds),
            [40, 60, 20],
            "the longest of all levels"
        );
        let check = |given: &[(&str, &str)]| {
            let given = given.iter();
            let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            description.check(&given.collect()).map_err(|error| error.0)
        };
        assert_eq!(check(&[("file", "x"), ("mode", "b")]), Ok(()));
        assert_eq!(
            check(&[("mode", "b")]).unwrap_err(),
            "a parameter is missing: file (Its file)"
        );
        assert_eq!(
            check(&[("file", "x"), ("mode", "c")]).unwrap_err(),
            "invalid value \"c\" for mode, by default a; valid values: a, b"
        );
        assert_eq!(
            check(&[("fiel", "x")]).unwrap_err(),
            "unknown parameter \"fiel\"; valid parameters:\n  file (Its file)\n  mode, by default a"
        );
        assert_eq!(
            check(&[("stop", "9")]).unwrap_err(),
            "unknown parameter \"stop\"; did you mean stop_s?"
        );
    }

    #[test]
    fn invalid_metadata_is_rejected() {
        for text in ["", "usage: web {start|stop}", "<a/>", "<resource-agent>"] {
            assert!(parse(text).is_err(), "{text}");
        }
        // Exponential entity expansion.
        let mut bomb = "<!DOCTYPE r [<!ENTITY a0 'x'>".to_owned();
        for n in 1..40 {
            let before = n - 1;
            bomb += &format!("<!ENTITY a{n} '&a{before};&a{before};'>");
        }
        assert!(parse(&(bomb + "]><resource-agent>&a39;</resource-agent>")).is_err());
    }

    #[test]
    fn times_are_read_as_pacemaker_reads_them() {
        let read = |text| parse_duration(text).map(|time| time.as_millis());
        assert_eq!(
            ["20", "20s", "500ms"].map(read),
            [20_000, 20_000, 500].map(Some)
        );
        assert_eq!(
            ["2min", "1h", " 5 s"].map(read),
            [120_000, 3_600_000, 5000].map(Some)
        );
        assert_eq!(
            ["", "s", "-1", "1 week"].map(parse_duration),
            [None::<Duration>; 4]
        );
    }
}
