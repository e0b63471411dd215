//! Reads the XML of a definition within bounds, and writes it on one line.

use crate::kinds::Trouble;
use roxmltree::{Document, Node};
use std::fmt::Write as _;

/// The parser and the writer recurse. libvirt's own elements nest about ten deep.
const DEPTH_MAX: usize = 48;

pub(super) fn parse(text: &str) -> Result<Document<'_>, Trouble> {
    if is_too_deep(text) {
        return Err(Trouble(format!(
            "the definition nests more than {DEPTH_MAX} elements"
        )));
    }
    Document::parse(text).map_err(|why| Trouble(format!("the definition is not valid XML: {why}")))
}

fn is_too_deep(mut text: &str) -> bool {
    let mut depth = 0_usize;
    while let Some((_, tag)) = text.split_once('<') {
        let mut others = [("!--", "-->"), ("![CDATA[", "]]>"), ("?", "?>")].into_iter();
        if let Some((rest, end)) =
            others.find_map(|(start, end)| Some((tag.strip_prefix(start)?, end)))
        {
            text = rest.split_once(end).map_or("", |(_, rest)| rest);
            continue;
        }
        let mut quote = None;
        let end = tag.find(|c: char| {
            match quote {
                Some(open) if c == open => quote = None,
                None if c == '"' || c == '\'' => quote = Some(c),
                Some(_) | None => {}
            }
            c == '>' && quote.is_none()
        });
        let (tag, rest) = tag.split_at(end.unwrap_or(tag.len()));
        if tag.starts_with('/') {
            depth = depth.saturating_sub(1);
        } else if !tag.ends_with('/') {
            depth += 1;
        }
        if depth > DEPTH_MAX {
            return true;
        }
        text = rest;
    }
    false
}

/// The children of an element that have this name.
pub(super) fn all<'a, 'i>(
    parent: Node<'a, 'i>,
    name: &'a str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    parent.children().filter(move |one| one.has_tag_name(name))
}

/// The first of them.
pub(super) fn child<'a, 'i>(parent: Node<'a, 'i>, name: &'a str) -> Option<Node<'a, 'i>> {
    all(parent, name).next()
}

/// An attribute of that child.
pub(super) fn attribute<'a>(
    parent: Node<'a, '_>,
    name: &'a str,
    attribute: &str,
) -> Option<&'a str> {
    child(parent, name)?.attribute(attribute)
}

/// The element without comments and indentation. `more` returns what is added at the end of an element, or none to leave it out.
pub(super) fn write(
    element: Node<'_, '_>,
    more: &mut dyn FnMut(Node<'_, '_>) -> Option<String>,
) -> String {
    let Some(added) = more(element) else {
        return String::new();
    };
    let qualified =
        |space: Option<&str>, name: &str| match space.and_then(|uri| element.lookup_prefix(uri)) {
            Some(prefix) => format!("{prefix}:{name}"),
            None => name.to_owned(),
        };
    let name = qualified(element.tag_name().namespace(), element.tag_name().name());
    let mut text = format!("<{name}");
    let parent = element.parent_element();
    for space in element.namespaces() {
        if !parent.is_some_and(|parent| parent.namespaces().any(|known| known == space)) {
            let prefix = space.name().map(|name| format!(":{name}"));
            let (prefix, uri) = (prefix.unwrap_or_default(), escaped(space.uri()));
            let _ = write!(text, " xmlns{prefix}='{uri}'");
        }
    }
    for one in element.attributes() {
        let name = qualified(one.namespace(), one.name());
        let _ = write!(text, " {name}='{}'", escaped(one.value()));
    }
    let mut inner = String::new();
    for one in element.children() {
        if one.is_element() {
            inner += &write(one, more);
        } else if let Some(words) = one
            .text()
            .filter(|words| one.is_text() && !words.trim().is_empty())
        {
            inner += &escaped(words);
        }
    }
    if inner.is_empty() && added.is_empty() {
        return text + "/>";
    }
    format!("{text}>{inner}{added}</{name}>")
}

fn escaped(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() || "<>&'".contains(c) {
            let _ = write!(plain, "&#{};", u32::from(c));
        } else {
            plain.push(c);
        }
    }
    plain
}
