//! Formats a configuration as TOML. Equal configurations give equal text, so that a diff shows only
//! real changes.

use super::{CLUSTER, Configuration, Object, SECTIONS, keys_of};
use quorum_core::database::Value;
use std::fmt::{self, Display, Formatter, Write};
use toml_writer::{ToTomlValue, TomlKeyBuilder, TomlStringBuilder, TomlWrite};

impl Display for Configuration {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(cluster) = &self.cluster {
            writeln!(f, "cluster = {}", Text(cluster))?;
        }
        if self.prune {
            writeln!(
                f,
                "prune = true # `qctl config apply` removes what this file does not list"
            )?;
        }
        if let Some(object) = self.objects.get(CLUSTER) {
            write_settings(f, object, CLUSTER, CLUSTER)?;
        }
        let apps = || self.section("apps");
        let hidden = apps().filter(|(_, one)| !one.secrets.is_empty());
        write_secret_names(f, hidden.map(|(key, _)| format!("apps/{key}")))?;
        for section in SECTIONS {
            for (name, object) in self.section(section) {
                let above = format!("{section}/{name}");
                writeln!(f, "\n[{section}.{}]", Name(name))?;
                write_settings(f, object, &above, section)?;
                for resource in object.resources(&above) {
                    let (group, table) = (Name(name), Name(resource));
                    writeln!(f, "\n[groups.{group}.resources.{table}]")?;
                    let above = format!("{above}/resources/{resource}");
                    write_settings(f, object, &above, "resources")?;
                }
            }
        }
        let values = apps().filter_map(|(key, one)| Some((key, one.values.values().next()?)));
        for (at, (key, value)) in values.enumerate() {
            if at == 0 {
                writeln!(f, "\n[apps]")?;
            }
            writeln!(f, "{} = {}", Name(key), Text(&value.to_string()))?;
        }
        Ok(())
    }
}

fn write_settings(
    f: &mut Formatter<'_>,
    object: &Object,
    above: &str,
    fields: &str,
) -> fmt::Result {
    for field in keys_of(fields) {
        if let Some(value) = object.values.get(&format!("{above}/{}", field.name)) {
            writeln!(f, "{} = {}", field.name, Literal(value))?;
        }
    }
    for (name, value) in object.parameters(above) {
        writeln!(f, "parameters.{} = {}", Name(name), Literal(value))?;
    }
    let parameters = format!("{above}/parameters/");
    let hidden = object.secrets.iter();
    let hidden = hidden.filter_map(|key| key.strip_prefix(&parameters));
    write_secret_names(f, hidden.map(str::to_owned))
}

fn write_secret_names(f: &mut Formatter<'_>, names: impl Iterator<Item = String>) -> fmt::Result {
    let names: Vec<String> = names.collect();
    if names.is_empty() {
        return Ok(());
    }
    writeln!(f, "secrets = {}", Literal(&Value::List(names)))
}

/// A TOML key, quoted if necessary.
struct Name<'a>(&'a str);

impl Display for Name<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match TomlKeyBuilder::new(self.0).as_unquoted() {
            Some(bare) => f.key(bare),
            None => Text(self.0).fmt(f),
        }
    }
}

/// A single-line TOML string.
struct Text<'a>(&'a str);

impl Display for Text<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let text = TomlStringBuilder::new(self.0);
        // The reader takes a plain replacement character for a sign of a wrong encoding.
        if self.0.contains(char::REPLACEMENT_CHARACTER) {
            let quoted = text.as_basic().to_toml_value();
            return f.write_str(&quoted.replace(char::REPLACEMENT_CHARACTER, "\\uFFFD"));
        }
        let plain = text.as_basic_pretty().or_else(|| text.as_literal());
        f.value(plain.unwrap_or_else(|| text.as_basic()))
    }
}

/// A TOML value.
struct Literal<'a>(&'a Value);

impl Display for Literal<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(flag) = self.0.flag() {
            return write!(f, "{flag}");
        }
        if let Some(number) = self.0.number() {
            return write!(f, "{number}");
        }
        let Some(list) = self.0.list() else {
            return Text(self.0.text().unwrap_or_default()).fmt(f);
        };
        f.write_char('[')?;
        for (at, text) in list.iter().enumerate() {
            write!(f, "{}{}", if at == 0 { "" } else { ", " }, Text(text))?;
        }
        f.write_char(']')
    }
}
