//! The XML of a CIB: its sections, references between elements, sets of attributes, scores and
//! times.

use quorum_resources::kinds::parse_pacemaker_duration;
use roxmltree::{Document, Node, ParsingOptions};
use std::collections::BTreeMap;

/// The score that Pacemaker treats as `INFINITY`.
pub(super) const INFINITY: i64 = 1_000_000;

/// Maximum nesting depth. The parser uses stack for each level, and no real CIB is deeper.
const DEPTH_MAX: usize = 64;

/// Maximum number of XML elements and text nodes. No real CIB has more.
const NODES_MAX: u32 = 4_000_000;

/// Maximum number of attributes read for one element, including those of referenced sets.
const PAIRS_MAX: usize = 1024;

pub(super) type Element<'a> = Node<'a, 'a>;

/// Attribute values by name.
pub(super) type Pairs<'a> = BTreeMap<&'a str, &'a str>;

pub(super) fn parse(text: &str) -> Result<Document<'_>, String> {
    if max_nesting_depth(text) > DEPTH_MAX {
        return Err(format!(
            "elements are nested more than {DEPTH_MAX} levels deep"
        ));
    }
    let options = ParsingOptions {
        nodes_limit: NODES_MAX,
        ..ParsingOptions::default()
    };
    Document::parse_with_options(text.trim_start(), options).map_err(|why| why.to_string())
}

/// Returns the maximum nesting depth. The result is accurate only for the well-formed part of the
/// text.
fn max_nesting_depth(text: &str) -> usize {
    let (mut depth, mut deepest, mut rest) = (0_usize, 0, text);
    while let Some((_, tag)) = rest.split_once('<') {
        let skipped = [("!--", "-->"), ("![CDATA[", "]]>"), ("?", "?>")];
        if let Some((_, end)) = skipped.iter().find(|(begin, _)| tag.starts_with(begin)) {
            rest = tag.split_once(end).map_or("", |(_, rest)| rest);
            continue;
        }
        let mut quote = None;
        let end = tag.find(|c| {
            match (quote, c) {
                (None, '"' | '\'') => quote = Some(c),
                (Some(open), _) if open == c => quote = None,
                _ => {}
            }
            quote.is_none() && c == '>'
        });
        let (tag, after) = tag.split_at(end.unwrap_or(tag.len()));
        if tag.starts_with('/') {
            depth = depth.saturating_sub(1);
        } else if !tag.ends_with('/') {
            depth += 1;
        }
        (deepest, rest) = (deepest.max(depth), after);
    }
    deepest
}

/// The configuration of a CIB.
pub(super) struct Cib<'a> {
    /// The elements right below `configuration`.
    pub(super) sections: Vec<Element<'a>>,
    ids: BTreeMap<&'a str, Element<'a>>,
    /// The ids of the primitives that use each template.
    template_users: BTreeMap<&'a str, Vec<&'a str>>,
}

/// The agent of a primitive. A part that the CIB omits is empty.
#[derive(Clone, Copy)]
pub(super) struct Agent<'a> {
    pub(super) class: &'a str,
    pub(super) provider: &'a str,
    pub(super) name: &'a str,
}

/// The merged attribute sets of an element.
#[derive(Default)]
pub(super) struct Attributes<'a> {
    pub(super) pairs: Pairs<'a>,
    /// The ids of the attribute sets that could not be read, because they depend on a rule or
    /// contain a dangling reference.
    pub(super) unread: Vec<&'a str>,
}

impl<'a> Cib<'a> {
    /// Accepts a whole CIB, or only its `configuration` or `resources` element.
    pub(super) fn of(document: &'a Document<'a>) -> Result<Self, String> {
        let root = document.root_element();
        let sections: Vec<Element<'a>> = match name(root) {
            "cib" => {
                let configuration = children_named(root, "configuration").next();
                children(configuration.ok_or("the <configuration> element is missing")?).collect()
            }
            "configuration" => children(root).collect(),
            "resources" => vec![root],
            other => return Err(format!("the root element is <{other}>, not <cib>")),
        };
        let all = sections.iter().flat_map(Node::descendants);
        let all = all.filter(|one| !["resource_ref", "obj_ref", "node"].contains(&name(*one)));
        let ids = all.filter_map(|one| Some((one.attribute("id")?, one)));
        let mut cib = Self {
            ids: ids.collect(),
            sections,
            template_users: BTreeMap::new(),
        };
        for primitive in cib.primitives() {
            if let Some(template) = primitive.attribute("template") {
                cib.template_users
                    .entry(template)
                    .or_default()
                    .push(id(primitive));
            }
        }
        Ok(cib)
    }

    /// Returns all primitives, including those in groups, clones and bundles.
    pub(super) fn primitives(&self) -> impl Iterator<Item = Element<'a>> + use<'a> {
        let all = self.section("resources").into_iter();
        all.flat_map(|section| section.descendants())
            .filter(|one| name(*one) == "primitive")
    }

    pub(super) fn template(&self, primitive: Element<'_>) -> Option<Element<'a>> {
        self.get(primitive.attribute("template")?)
    }

    pub(super) fn agent(&self, primitive: Element<'a>) -> Agent<'a> {
        let source = self.template(primitive).unwrap_or(primitive);
        let part = |name| source.attribute(name).unwrap_or_default();
        Agent {
            class: part("class"),
            provider: part("provider"),
            name: part("type"),
        }
    }

    /// Merges a primitive's attribute sets with those of its template, group and clone.
    pub(super) fn inherited_attributes(
        &self,
        primitive: Element<'a>,
        sets: &str,
    ) -> Attributes<'a> {
        let containers = primitive.ancestors().skip(1);
        let containers = containers.take_while(|one| name(*one) != "resources");
        let mut merged = self.attributes(Some(primitive), sets);
        for source in self.template(primitive).into_iter().chain(containers) {
            let more = self.attributes(Some(source), sets);
            merged.unread.extend(more.unread);
            for (name, value) in more.pairs {
                merged.pairs.entry(name).or_insert(value);
            }
        }
        merged
    }

    /// Returns whether a primitive, or its group or clone, has `target-role=Stopped`.
    pub(super) fn is_disabled(&self, primitive: Element<'a>) -> bool {
        let meta = self
            .inherited_attributes(primitive, "meta_attributes")
            .pairs;
        meta.get("target-role")
            .is_some_and(|role| role.eq_ignore_ascii_case("stopped"))
    }

    pub(super) fn section(&self, section: &str) -> Option<Element<'a>> {
        self.sections
            .iter()
            .copied()
            .find(|one| name(*one) == section)
    }

    /// Returns the elements of a section.
    pub(super) fn section_elements(
        &self,
        section: &str,
    ) -> impl Iterator<Item = Element<'a>> + use<'a> {
        self.section(section).into_iter().flat_map(children)
    }

    pub(super) fn get(&self, id: &str) -> Option<Element<'a>> {
        self.ids.get(id).copied()
    }

    /// Follows the element's `id-ref`, if it has one.
    pub(super) fn resolve_id_ref(&self, element: Element<'a>) -> Option<Element<'a>> {
        element
            .attribute("id-ref")
            .map_or(Some(element), |id| self.get(id))
    }

    /// Merges the attribute sets named `sets`. A set with a higher score takes precedence. With
    /// equal scores, the earlier set takes precedence.
    pub(super) fn attributes(&self, of: Option<Element<'a>>, sets: &str) -> Attributes<'a> {
        let mut found = Attributes::default();
        let mut readable = Vec::new();
        for set in of.into_iter().flat_map(|of| children_named(of, sets)) {
            match self.resolve_id_ref(set) {
                Some(set) if readable.len() < PAIRS_MAX => readable.push(set),
                Some(_) | None => found.unread.push(id(set)),
            }
        }
        readable.sort_by_key(|set| -set.attribute("score").and_then(parse_score).unwrap_or(0));
        let mut left = PAIRS_MAX;
        for set in readable {
            // Old Pacemaker versions wrap the name-value pairs in an extra element.
            let all = set.descendants().take(4 * left + 1);
            let all: Vec<Element<'a>> = all.collect();
            if all.len() > 4 * left || all.iter().any(|one| name(*one) == "rule") {
                found.unread.push(id(set));
                left = left.saturating_sub(all.len() / 4);
                continue;
            }
            for pair in all.into_iter().filter(|one| name(*one) == "nvpair") {
                left = left.saturating_sub(1);
                let read = self.resolve_id_ref(pair).and_then(|source| {
                    let name = pair
                        .attribute("name")
                        .or_else(|| source.attribute("name"))?;
                    Some((name, source.attribute("value")))
                });
                match read {
                    Some((_, None | Some("#default"))) => {}
                    Some((name, Some(value))) => {
                        found.pairs.entry(name).or_insert(value);
                    }
                    None => found.unread.push(id(pair)),
                }
            }
        }
        found
    }

    /// Returns the resources that a reference means: the members of a tag, the users of a template,
    /// or else the resource itself.
    pub(super) fn expand_reference(&self, reference: &'a str) -> Vec<&'a str> {
        match self.get(reference) {
            Some(tag) if name(tag) == "tag" => children(tag).map(id).take(PAIRS_MAX).collect(),
            Some(template) if name(template) == "template" => self
                .template_users
                .get(reference)
                .cloned()
                .unwrap_or_default(),
            Some(_) | None => vec![reference],
        }
    }
}

pub(super) fn name<'a>(element: Element<'a>) -> &'a str {
    element.tag_name().name()
}

/// Returns the name that identifies an element in messages.
pub(super) fn id(element: Element<'_>) -> &str {
    let id = element
        .attribute("id")
        .or_else(|| element.attribute("id-ref"));
    id.unwrap_or_else(|| name(element))
}

pub(super) fn children(element: Element<'_>) -> impl Iterator<Item = Element<'_>> {
    element.children().filter(Node::is_element)
}

pub(super) fn children_named<'a>(
    element: Element<'a>,
    wanted: &str,
) -> impl Iterator<Item = Element<'a>> {
    children(element).filter(move |one| name(*one) == wanted)
}

pub(super) fn parse_score(text: &str) -> Option<i64> {
    match text.trim().to_ascii_uppercase().as_str() {
        "INFINITY" | "+INFINITY" => Some(INFINITY),
        "-INFINITY" => Some(-INFINITY),
        number => Some(number.parse::<i64>().ok()?.clamp(-INFINITY, INFINITY)),
    }
}

/// Adds two scores. A ban (`-INFINITY`) overrides everything else.
pub(super) fn add_scores(one: i64, other: i64) -> i64 {
    match (one.min(other), one.max(other)) {
        (least, _) if least == -INFINITY => -INFINITY,
        (_, INFINITY) => INFINITY,
        _ => (one + other).clamp(-INFINITY, INFINITY),
    }
}

pub(super) fn parse_flag(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Parses a duration into seconds, rounding up.
pub(super) fn parse_seconds(text: &str) -> Option<i64> {
    let micros = parse_pacemaker_duration(text)?.as_micros();
    micros.div_ceil(1_000_000).try_into().ok()
}
