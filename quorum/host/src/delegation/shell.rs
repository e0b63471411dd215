//! Splits shell code into simple commands, without running or fully parsing it.

use std::mem::take;

/// Returns the words of each command. Quotes end with their line, so that a construct which is
/// misread hides nothing after it.
pub(super) fn commands(script: &str) -> Vec<Vec<String>> {
    let script = script.replace("\\\n", " ");
    let mut splitter = Splitter::default();
    let mut lines = script.lines();
    while let Some(line) = lines.next() {
        splitter.read_line(line);
        if let Some(end) = printed_document_end(line) {
            lines.find(|line| line.trim() == end);
        }
    }
    splitter.commands
}

/// Returns the delimiter of a here-document that is only text, such as a usage message.
fn printed_document_end(line: &str) -> Option<&str> {
    let (_, rest) = line.trim_start().strip_prefix("cat ")?.split_once("<<")?;
    let end = rest.trim_start_matches('-').split_whitespace().next()?;
    (!rest.contains(['|', '<'])).then(|| end.trim_matches(['"', '\'', '\\', ';']))
}

#[derive(Default)]
struct Splitter {
    commands: Vec<Vec<String>>,
    current: Partial,
    /// The commands that a substitution has interrupted, each with the character that ends it.
    outer: Vec<(Partial, char)>,
}

#[derive(Default)]
struct Partial {
    words: Vec<String>,
    word: String,
    quote: Option<char>,
}

impl Splitter {
    fn read_line(&mut self, line: &str) {
        let mut characters = line.chars().peekable();
        while let Some(next) = characters.next() {
            let closes = self.outer.last().is_some_and(|(_, end)| *end == next);
            match (self.current.quote, next) {
                (Some(quote), _) if quote == next => self.current.quote = None,
                (Some('\''), _) => self.current.word.push(next),
                (_, '\\') => self.current.word.extend(characters.next()),
                (None, _) if closes => self.end_substitution(),
                (_, '`') => self.outer.push((take(&mut self.current), '`')),
                (_, '$') if characters.next_if_eq(&'(').is_some() => {
                    self.outer.push((take(&mut self.current), ')'));
                }
                (None, '"' | '\'') => self.current.quote = Some(next),
                (None, '#') if self.current.word.is_empty() => break,
                (None, ';' | '&' | '|' | '(' | ')') => self.end_command(),
                (None, ' ' | '\t' | '>' | '<') => self.end_word(),
                _ => self.current.word.push(next),
            }
        }
        while !self.outer.is_empty() {
            self.end_substitution();
        }
        self.end_command();
    }

    /// Continues the outer command. A lone `$` stands for output that is unknown.
    fn end_substitution(&mut self) {
        self.end_word();
        let output = match &self.current.words[..] {
            [tool, .., name] if tool == "which" || tool == "command" => name.clone(),
            // This is how a command stores a script of several lines.
            [tool, format, text] if tool == "printf" && format == "%b" => {
                text.replace("\\n", "\n").replace("\\t", " ")
            }
            _ => "$".to_owned(),
        };
        self.end_command();
        self.current = self.outer.pop().unwrap_or_default().0;
        self.current.word.push_str(&output);
    }

    fn end_word(&mut self) {
        let word = take(&mut self.current.word);
        if word == "{" {
            self.end_command();
        } else if !word.is_empty() {
            self.current.words.push(word);
        }
    }

    fn end_command(&mut self) {
        self.end_word();
        let words = take(&mut self.current).words;
        if !words.is_empty() {
            self.commands.push(words);
        }
    }
}
