//! Parses a configuration file. Each key is validated in isolation here; `checks` compares the keys
//! with each other.

use super::pieces::{Piece, Pieces, TooLong};
use super::validation_errors::{ValidationErrors, nearest, suggestion};
use super::values::SourceValue;
use super::{CLUSTER, Configuration, FILE_BYTES_MAX, SECTIONS, keys_of};
use crate::base::disclosure::HIDDEN;
use quorum_api::units::{FAILBACK_DAYS, split_failback};
use quorum_core::database::{Database, ENTRY_OVERHEAD_BYTES, Key, Refusal, Value};
use quorum_core::views::{Form, check_name, fields_of, form_of};
use std::collections::BTreeMap;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The keys outside any table.
const TOP_LEVEL_KEYS: [&str; 9] = [
    "cluster",
    "prune",
    "promise_s",
    "tolerate_s",
    "retry",
    "accept_no_barrier",
    "accept_no_witness",
    "secrets",
    "apps",
];

/// Characters that word processors and web pages put in the place of quotes, spaces and hyphens.
const TYPOGRAPHIC_CHARS: [char; 7] = ['“', '”', '„', '‘', '’', '\u{a0}', '–'];

type Item<'a> = &'a Spanned<DeValue<'a>>;

impl Configuration {
    /// Parses a file's text, with any line endings and an optional byte-order mark.
    ///
    /// # Errors
    /// Returns the validation errors, each with its line.
    pub fn read(text: &str) -> Result<Self, ValidationErrors> {
        Self::read_within(text, |_| Ok(()))
    }

    /// Like [`Self::read`], but gives up as soon as `database` could not hold the file's contents.
    pub(crate) fn read_for(text: &str, database: &Database) -> Result<Self, ValidationErrors> {
        Self::read_within(text, |bytes| {
            if bytes <= database.bytes() {
                return Ok(());
            }
            database.check_room_for(bytes)
        })
    }

    /// Reads up to the first piece that has errors. `check_room` gets a lower bound on the size of
    /// the database.
    fn read_within(
        text: &str,
        check_room: impl Fn(usize) -> Result<(), Refusal>,
    ) -> Result<Self, ValidationErrors> {
        let mut errors = ValidationErrors::default();
        if text.len() > FILE_BYTES_MAX {
            errors.record_error(None, || {
                format!("the file exceeds the limit of {FILE_BYTES_MAX} bytes")
            });
            return Err(errors);
        }
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        if let Some(at) = text.find(HIDDEN) {
            let why = "this export lacks values that only root sees; export again with sudo";
            let line = text[..at].matches('\n').count() + 1;
            errors.record_error(Some(line), || why.to_owned());
            return Err(errors);
        }
        let (mut read, mut tally) = (Self::default(), Tally::default());
        for piece in Pieces::of(&text) {
            if !errors.is_empty() {
                return Err(errors);
            }
            let piece = match piece {
                Ok(piece) => piece,
                Err(TooLong(line)) => {
                    let why = "invalid TOML: a bracket is not closed, or the value is too long";
                    errors.record_error(Some(line), || why.to_owned());
                    return Err(errors);
                }
            };
            let parsed = DeTable::parse(&piece.text);
            let mut reader = Reader {
                text: &piece.text,
                line_ends: piece.text.match_indices('\n').map(|(at, _)| at).collect(),
                line_offset: piece.line_offset,
                read: &mut read,
                tally: &mut tally,
                errors: &mut errors,
            };
            match &parsed {
                Ok(table) => reader.parse_piece(&piece, table.get_ref()),
                Err(error) => {
                    reader.report_syntax_error(error);
                    return Err(errors);
                }
            }
            check_room(tally.value_bytes.max(tally.name_bytes))?;
        }
        tally.report_missing_keys(&read, &mut errors);
        errors.into_result(read)
    }
}

/// What the pieces so far mean for the rest of the file.
#[derive(Default)]
struct Tally {
    /// The line of each table header, and of each top-level key that has no database key.
    defined: BTreeMap<String, usize>,
    /// The tables that lack a required key so far: their line, their database key and that key.
    incomplete: Vec<(usize, String, &'static str)>,
    /// The size of the values and their keys.
    value_bytes: usize,
    /// The size of the names of tables and secrets, each of which stands for a longer key.
    name_bytes: usize,
}

impl Tally {
    fn report_missing_keys(&self, read: &Configuration, errors: &mut ValidationErrors) {
        for (line, above, needed) in &self.incomplete {
            if !read.lines.contains_key(&format!("{above}/{needed}")) {
                errors.record_error(Some(*line), || {
                    format!("{} has no {needed}", to_dotted_key(above))
                });
            }
        }
        if read.prune && read.cluster.is_none() {
            errors.record_error(self.defined.get("prune").copied(), || {
                "`prune` requires the name of the cluster: add cluster = \"NAME\"".to_owned()
            });
        }
    }
}

/// Reads one piece of a file.
struct Reader<'a> {
    text: &'a str,
    line_ends: Vec<usize>,
    line_offset: usize,
    read: &'a mut Configuration,
    tally: &'a mut Tally,
    errors: &'a mut ValidationErrors,
}

/// The location of a table in the configuration.
#[derive(Clone, Copy)]
struct TableLocation<'a> {
    /// The key of the table's object, such as `groups/web`.
    object: &'a str,
    /// The database key of this TOML table. It names either the object itself or one of the
    /// object's resources.
    above: &'a str,
    /// The kind of object whose fields the table has.
    fields: &'a str,
}

impl<'a> Reader<'a> {
    fn line(&self, at: usize) -> usize {
        self.line_ends.partition_point(|end| *end < at) + 1 + self.line_offset
    }

    fn report_syntax_error(&mut self, error: &toml::de::Error) {
        let line = error.span().map(|span| self.line(span.start));
        let text = line.and_then(|line| self.text.lines().nth(line - 1 - self.line_offset));
        let text = text.unwrap_or_default();
        let hint = if text.contains(TYPOGRAPHIC_CHARS) {
            "; replace the typographic quotes, dashes or spaces on this line with plain ones"
        } else if self.text.trim_start().starts_with('<') {
            "; to convert a CIB, use qctl pacemaker import"
        } else if text.starts_with("```") {
            "; remove this line, which is Markdown"
        } else if text.contains('\\') {
            "; use single quotes for a string that contains backslashes"
        } else {
            ""
        };
        let message = error.message();
        self.errors
            .record_error(line, || format!("invalid TOML: {message}{hint}"));
    }

    /// The entries of a table, in the order of the file.
    fn entries(&self, table: &'a DeTable<'a>) -> Vec<(usize, &'a str, Item<'a>)> {
        let entries = table.iter().map(|(key, item)| {
            let name: &str = key.get_ref();
            (self.line(key.span().start), name, item)
        });
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by_key(|(line, ..)| *line);
        entries
    }

    /// Returns the entries of `item`, or records an error if it is not a table.
    fn table_entries(
        &mut self,
        line: usize,
        key: &str,
        item: Item<'a>,
    ) -> Vec<(usize, &'a str, Item<'a>)> {
        if let Some(table) = item.get_ref().as_table() {
            return self.entries(table);
        }
        self.errors.record_error(Some(line), || {
            format!(
                "{} must be a table, with single brackets",
                to_dotted_key(key)
            )
        });
        Vec::new()
    }

    /// Returns the value, or records its error.
    fn value_or_record_error<T>(
        &mut self,
        line: usize,
        name: &str,
        value: Result<T, String>,
    ) -> Option<T> {
        let note = |why| {
            self.errors
                .record_error(Some(line), || format!("{name} {why}"));
        };
        value.map_err(note).ok()
    }

    fn parse_piece(&mut self, piece: &Piece, table: &'a DeTable<'a>) {
        self.parse_top_level(table);
        // The header of an array of tables may be repeated, and has been reported as unexpected.
        if self.errors.is_empty() {
            for (line, name) in &piece.headers {
                self.define(*line, name);
            }
        }
    }

    fn define(&mut self, line: usize, name: &str) {
        if let Some(first) = self.tally.defined.insert(name.to_owned(), line) {
            self.report_duplicate(line, first);
        }
    }

    fn report_duplicate(&mut self, line: usize, first: usize) {
        self.errors.record_error(Some(line), || {
            format!("invalid TOML: duplicate key; the first is on line {first}")
        });
    }

    fn parse_top_level(&mut self, table: &'a DeTable<'a>) {
        for (line, name, item) in self.entries(table) {
            let written = SourceValue::new(self.text, item);
            if let Some(field) = keys_of(CLUSTER).find(|field| field.name == name) {
                if let Some(value) = self.value_or_record_error(line, name, written.as_field(field))
                {
                    self.set(line, CLUSTER, format!("{CLUSTER}/{name}"), value);
                }
                continue;
            }
            if ["cluster", "prune", "secrets"].contains(&name) {
                self.define(line, name);
            }
            match name {
                "cluster" => {
                    let text = written.as_text();
                    let text = text.and_then(|text| check_name(&text).map(|()| text));
                    self.read.cluster = self.value_or_record_error(line, name, text);
                }
                "prune" => {
                    let flag = written.as_text().and_then(|text| Form::Flag.parse(&text));
                    self.read.prune =
                        self.value_or_record_error(line, name, flag) == Some(Value::Flag(true));
                }
                "secrets" => self.parse_application_secrets(line, written),
                "apps" => self.parse_applications(line, "apps", item),
                section if SECTIONS.contains(&section) => self.parse_section(line, section, item),
                _ => self.errors.record_error(Some(line), || {
                    let hint = suggestion(name, TOP_LEVEL_KEYS.into_iter().chain(SECTIONS));
                    format!("unknown key {name:?}; {hint}")
                }),
            }
        }
    }

    fn parse_section(&mut self, line: usize, section: &str, item: Item<'a>) {
        for (line, name, item) in self.table_entries(line, section, item) {
            let checked = if ["types", "alerts"].contains(&section) {
                check_key_name(name)
            } else {
                check_name(name)
            };
            if self.accept_name(line, name, checked) {
                let object = format!("{section}/{name}");
                self.read.add(&object);
                let place = TableLocation {
                    object: &object,
                    above: &object,
                    fields: section,
                };
                self.parse_settings(line, place, item);
            }
        }
    }

    fn accept_name(&mut self, line: usize, name: &str, checked: Result<(), String>) -> bool {
        let checked = checked.map_err(|why| format!("{name:?} {why}"));
        self.value_or_record_error(line, "the name", checked)
            .is_some()
    }

    fn parse_settings(&mut self, line: usize, place: TableLocation<'_>, item: Item<'a>) {
        let TableLocation { above, fields, .. } = place;
        if !self.read.lines.contains_key(above) {
            self.read.lines.insert(above.to_owned(), line);
            self.tally.name_bytes += above.len();
        }
        let entries = self.table_entries(line, above, item);
        let needed = match fields {
            "resources" => Some("kind"),
            "networks" => Some("prefix"),
            _ => None,
        };
        if let Some(needed) = needed
            && item.get_ref().is_table()
            && !entries.iter().any(|(_, name, _)| *name == needed)
        {
            self.tally.incomplete.push((line, above.to_owned(), needed));
        }
        let has_days = entries.iter().any(|(_, name, _)| *name == FAILBACK_DAYS);
        for (line, name, item) in entries {
            if let Some(field) = keys_of(fields).find(|field| field.name == name) {
                let written = SourceValue::new(self.text, item);
                let failback = item.get_ref().as_str();
                let failback = failback.filter(|_| field.form == Form::Failback);
                let value = match failback.and_then(split_failback) {
                    None => written.as_field(field),
                    Some(_) if has_days => Err(format!("has days, so remove {FAILBACK_DAYS}")),
                    Some((hours, days)) => {
                        let key = format!("{above}/{FAILBACK_DAYS}");
                        self.set(line, place.object, key, Value::Text(days.to_string()));
                        field.form.parse(&hours)
                    }
                };
                if let Some(value) = self.value_or_record_error(line, name, value) {
                    self.set(line, place.object, format!("{above}/{name}"), value);
                }
                continue;
            }
            match name {
                _ if !tables_in(fields).contains(&name) => {
                    self.report_unknown_key(line, place, name, item);
                }
                "resources" => self.parse_resources(line, place, item),
                "parameters" => self.parse_parameters(line, place, item),
                _ => self.parse_secrets(line, place, item),
            }
        }
    }

    fn report_unknown_key(
        &mut self,
        line: usize,
        place: TableLocation<'_>,
        name: &str,
        item: Item<'a>,
    ) {
        let TableLocation { above, fields, .. } = place;
        self.errors.record_error(Some(line), || {
            let known = keys_of(fields).map(|field| field.name);
            let known = known.chain(tables_in(fields).iter().copied());
            let is_near = nearest(name, known.clone()).is_some();
            let hint = if fields_of(fields).iter().any(|field| field.name == name) {
                "this key is runtime state and cannot be set in a file".to_owned()
            } else if TOP_LEVEL_KEYS.contains(&name) && !is_near {
                "move the key above the first table in the file".to_owned()
            } else if !is_near && item.get_ref().is_table() {
                let hint = suggestion(name, known);
                format!("{hint}; a name with a dot in it needs quotes")
            } else if !is_near && tables_in(fields).contains(&"parameters") {
                format!("to set a parameter, use parameters.{name}")
            } else {
                suggestion(name, known)
            };
            format!("unknown key {name:?} in {}; {hint}", to_dotted_key(above))
        });
    }

    fn parse_resources(&mut self, line: usize, group: TableLocation<'_>, item: Item<'a>) {
        let all = format!("{}/resources", group.above);
        for (line, name, item) in self.table_entries(line, &all, item) {
            if self.accept_name(line, name, check_name(name)) {
                let place = TableLocation {
                    object: group.object,
                    above: &format!("{all}/{name}"),
                    fields: "resources",
                };
                self.parse_settings(line, place, item);
            }
        }
    }

    fn parse_parameters(&mut self, line: usize, place: TableLocation<'_>, item: Item<'a>) {
        let all = format!("{}/parameters", place.above);
        for (line, name, item) in self.table_entries(line, &all, item) {
            if !self.accept_name(line, name, check_key_name(name)) {
                continue;
            }
            let key = format!("{all}/{name}");
            let written = SourceValue::new(self.text, item);
            let text = match written.value.as_bool() {
                // `notify` is the only boolean parameter of any built-in type.
                Some(flag) if name == "notify" => Ok(Value::Flag(flag).to_string()),
                Some(_) | None => written.as_text(),
            };
            let value = text.map(Value::Text).and_then(|value| {
                form_of(&key).map_or(Ok(()), |field| field.form.check(&value))?;
                Ok(value)
            });
            if let Some(value) = self.value_or_record_error(line, name, value) {
                self.set(line, place.object, key, value);
            }
        }
    }

    fn parse_secrets(&mut self, line: usize, place: TableLocation<'_>, item: Item<'a>) {
        let names = SourceValue::new(self.text, item).as_list();
        for name in self
            .value_or_record_error(line, "secrets", names)
            .unwrap_or_default()
        {
            if self.accept_name(line, &name, check_key_name(&name)) {
                let key = format!("{}/parameters/{name}", place.above);
                self.tally.name_bytes += key.len();
                self.read.add(place.object).secrets.insert(key);
            }
        }
    }

    fn parse_application_secrets(&mut self, line: usize, written: SourceValue<'a>) {
        for key in self
            .value_or_record_error(line, "secrets", written.as_list())
            .unwrap_or_default()
        {
            if key.starts_with("apps/") && key.parse::<Key>().is_ok() {
                self.read.add(&key).secrets.insert(key.clone());
            } else {
                self.errors.record_error(Some(line), || {
                    format!(
                        "invalid key {key:?} in secrets; only keys under apps/ are allowed here"
                    )
                });
            }
        }
    }

    /// Both `"shop/limit" = 1` and `shop.limit = 1` are the key `apps/shop/limit`.
    fn parse_applications(&mut self, line: usize, above: &str, item: Item<'a>) {
        for (line, name, item) in self.table_entries(line, above, item) {
            let key = format!("{above}/{name}");
            let parsed = key.parse::<Key>().map(drop);
            if !self.accept_name(
                line,
                name,
                parsed.map_err(|why| format!("is not a valid key: {why}")),
            ) {
                continue;
            }
            if item.get_ref().is_table() {
                self.parse_applications(line, &key, item);
                continue;
            }
            let text = match self.read.lines.get(&key) {
                Some(first) => Err(format!("is already set on line {first}")),
                None => SourceValue::new(self.text, item).as_text(),
            };
            if let Some(text) = self.value_or_record_error(line, &key, text) {
                self.set(line, &key, key.clone(), Value::Text(text));
            }
        }
    }

    fn set(&mut self, line: usize, object: &str, key: String, value: Value) {
        self.tally.value_bytes += ENTRY_OVERHEAD_BYTES + key.len() + value.bytes();
        if let Some(first) = self.read.lines.insert(key.clone(), line) {
            self.report_duplicate(line, first);
        }
        self.read.add(object).values.insert(key, value);
    }
}

/// Returns the keys of an object that are not fields.
fn tables_in(fields: &str) -> &'static [&'static str] {
    match fields {
        "groups" => &["resources"],
        "resources" | "alerts" => &["parameters", "secrets"],
        _ => &[],
    }
}

fn check_key_name(name: &str) -> Result<(), String> {
    Key::check_name(name).map_err(|why| format!("is invalid: {why}"))
}

fn to_dotted_key(key: &str) -> String {
    format!("[{}]", key.replace('/', "."))
}
