//! Compares a device's parameters with the XML in which its agent describes itself.
//!
//! An agent ignores a parameter that it does not know, and writes it to the system log with its
//! value. A misspelt name must therefore be found before the agent receives any secret.

use super::Parameter;
use roxmltree::{Document, ParsingOptions};

/// Parameters with which an agent exits successfully without contacting its device.
const INFORMATIONAL: [&str; 2] = ["help", "version"];

/// Parameters with which an agent logs its dialogue with the device, passwords included.
const TRACING: [&str; 2] = ["verbose", "verbose_level"];

/// Returns an error that continues a sentence whose subject is the agent.
pub(super) fn validate(xml: &str, parameters: &[Parameter]) -> Result<(), String> {
    let options = ParsingOptions {
        allow_dtd: true,
        ..ParsingOptions::default()
    };
    let document = Document::parse_with_options(xml.trim(), options)
        .map_err(|why| format!("prints invalid metadata: {why}"))?;
    // Agents accept hyphens and underscores alike.
    let find = |tag: &str, name: &str| {
        let mut elements = document.descendants().filter(|one| one.has_tag_name(tag));
        elements.find(|one| {
            one.attribute("name")
                .is_some_and(|own| own.replace('-', "_") == name)
        })
    };
    for action in ["off", "status"] {
        if find("action", action).is_none() {
            return Err(format!(
                "has no action {action}, so it cannot prove that a machine is off"
            ));
        }
    }
    // Only agents that fence a fabric or a disk ask for automatic unfencing.
    if find("action", "on").is_some_and(|on| on.attribute("automatic") == Some("1")) {
        return Err("cuts off a network or a disk, and switches no machine off".to_owned());
    }
    let has_secret = parameters.iter().any(|one| one.is_secret);
    for Parameter { name: typed, .. } in parameters {
        let name = typed.replace('-', "_");
        if find("parameter", &name).is_none() {
            return Err(format!(
                "has no parameter {typed}; its manual page lists them"
            ));
        }
        if INFORMATIONAL.contains(&name.as_str()) {
            return Err(format!("does not contact the device if {typed} is set"));
        }
        if name == "baremetalsolution" {
            return Err(format!("never reports a machine as off if {typed} is set"));
        }
        if has_secret && TRACING.contains(&name.as_str()) {
            return Err(format!(
                "may write the secret to the system log if {typed} is set"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Parameter, validate};

    const XML: &str = r#"<resource-agent>
        <parameter name="systems_uri"/><parameter name="help"/><parameter name="verbose"/>
        <action name="on" automatic="0"/><action name="off"/><action name="status"/>
        </resource-agent>"#;

    #[test]
    fn agents_and_parameters_that_prove_nothing_are_refused() {
        let check = |xml: &str, name: &str| {
            validate(
                xml,
                &[Parameter {
                    name: name.into(),
                    value: "1".into(),
                    is_secret: true,
                }],
            )
        };
        assert_eq!(check(XML, "systems-uri"), Ok(()));
        for (xml, name, words) in [
            (XML, "system_uri", "no parameter system_uri"),
            (XML, "help", "does not contact"),
            (XML, "verbose", "system log"),
            (
                &XML.replace('0', "1"),
                "systems_uri",
                "switches no machine off",
            ),
            (
                &XML.replace("status", "list"),
                "systems_uri",
                "no action status",
            ),
            ("usage", "systems_uri", "invalid metadata"),
        ] {
            assert!(
                check(xml, name).is_err_and(|why| why.contains(words)),
                "{words}"
            );
        }
    }
}
