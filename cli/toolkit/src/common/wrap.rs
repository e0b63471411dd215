//! Wraps text for a terminal, so that any command in it can be pasted.
//!
//! A newline is inserted only between clauses, where no command continues. A clause that is wider
//! than the terminal is padded with spaces up to the edge instead, so the terminal itself folds it
//! between two words, and copies it as one line. Quoted text is never padded.

use anstream::adapter::strip_str;

/// The fewest columns in which text still wraps below its own start.
const TEXT_COLUMNS_MIN: usize = 36;

/// A word, or several in quotes.
struct Word<'a> {
    /// The number of spaces before the text.
    gap: usize,
    text: &'a str,
}

/// Returns the number of characters in `text`, without its colours.
pub(super) fn width(text: &str) -> usize {
    strip_str(text).map(|part| part.chars().count()).sum()
}

/// Returns `prefix` followed by `text`, laid out for a terminal with this many `columns`.
pub(super) fn wrap(prefix: &str, text: &str, columns: usize) -> String {
    let columns = columns.max(1);
    let mut indent = width(prefix);
    if indent + TEXT_COLUMNS_MIN > columns {
        indent = indent.min(columns / 5);
    }
    let mut paragraphs = text.lines();
    let first = paragraphs.next().unwrap_or_default();
    let mut page = fill(prefix, first, indent, columns);
    for paragraph in paragraphs {
        page.push('\n');
        page += &fill(&" ".repeat(indent), paragraph.trim_start(), indent, columns);
    }
    page
}

fn fill(prefix: &str, text: &str, indent: usize, columns: usize) -> String {
    let (mut page, mut used) = (prefix.to_owned(), width(prefix));
    let length = |words: &[Word<'_>]| {
        words
            .iter()
            .map(|it| it.gap + width(it.text))
            .sum::<usize>()
    };
    let words = words(text);
    for (index, word) in words.iter().enumerate() {
        let rest = &words[index..];
        let is_first = index == 0 || ends_clause(&words[index - 1], word);
        // Several spaces set off a phrase. It moves as a whole if it can, and so does a clause.
        let phrase = (rest.chunk_by(|_, next| next.gap < word.gap).next()).filter(|_| word.gap > 1);
        let clause =
            (rest.chunk_by(|one, next| !ends_clause(one, next)).next()).filter(|_| is_first);
        let own = width(word.text);
        let mut lengths = phrase.into_iter().chain(clause).map(length);
        let whole = lengths.find(|whole| indent + whole - word.gap <= columns);
        let mut gap = word.gap;
        if used + whole.unwrap_or(gap + own) > columns {
            gap = indent.min(columns.saturating_sub(own));
            if is_first {
                page.truncate(page.trim_end_matches(' ').len());
                page.extend((!page.is_empty()).then_some('\n'));
            } else {
                // A full row leaves no room for the space between the two words.
                gap = gap.max(usize::from(used == columns));
                page += &" ".repeat(columns - used);
            }
            used = 0;
        }
        page += &" ".repeat(gap);
        page += word.text;
        used = (used + gap + own).saturating_sub(1) % columns + 1;
    }
    page.trim_end().to_owned()
}

fn ends_clause(word: &Word<'_>, next: &Word<'_>) -> bool {
    let plain = strip_str(word.text).to_string();
    // Two colons end an IPv6 address, and a dot alone is a directory.
    let has_mark = plain.ends_with([',', ';', '.', ':', ')']) && !plain.ends_with("::");
    let is_punctuated = has_mark && plain.contains(char::is_alphanumeric);
    is_punctuated || next.gap > 1 || next.text.starts_with('(')
}

/// Splits `text` at its spaces, except between single quotes or backticks.
fn words(mut text: &str) -> Vec<Word<'_>> {
    let mut words = Vec::new();
    loop {
        let rest = text.trim_start_matches([' ', '\t']);
        if rest.is_empty() {
            return words;
        }
        let mut end = 0;
        while let Some(next) = rest[end..].chars().next().filter(|it| !" \t".contains(*it)) {
            // An apostrophe follows a letter.
            let opens = "'`".contains(next) && !rest[..end].ends_with(char::is_alphanumeric);
            end += next.len_utf8();
            end += (rest[end..].find(next).filter(|_| opens)).map_or(0, |quoted| quoted + 1);
        }
        let gap = text.len() - rest.len();
        let word;
        (word, text) = rest.split_at(end);
        words.push(Word { gap, text: word });
    }
}

#[cfg(test)]
mod tests {
    use super::{strip_str, wrap};

    #[test]
    fn command_moves_to_the_next_line_as_a_whole() {
        let advice = "start a, or run qctl cluster start on it. If it is gone for good:";
        assert_eq!(
            wrap("NEXT      ", &format!("{advice} qctl node evict a"), 80),
            format!("NEXT      {advice}\n          qctl node evict a")
        );
    }

    #[test]
    fn at_any_width_a_command_is_pasted_whole_and_no_word_is_cut() {
        for command in [
            "qctl cluster invite --witness | ssh THIRD qctl witness join",
            "qctl cluster recover --disk NEW --without a --without b",
            "qctl resource set web.app command='echo one,  and (two)'",
            "qctl group set web only=a,b",
            "multipathd reconfigure && cp -r . /srv && ping fe80:: -c 1",
            "`umount /srv/größe`",
        ] {
            for text in [
                format!("{command}   (shows the cause)"),
                format!("if that lasts, run {command} on the node that has the newest copy of it"),
                format!("the node's group is held ({command}), so it stays where it is"),
            ] {
                for columns in 0..120 {
                    let wrapped = wrap("          ", &text, columns);
                    assert!(wrapped.split_whitespace().eq(text.split_whitespace()));
                    let words = shlex::split(command).unwrap().join(" ");
                    let pastes = |line: &str| {
                        let line = shlex::split(&line.replace("node's", "")).unwrap();
                        line.join(" ").contains(&words)
                    };
                    assert!(wrapped.lines().any(pastes), "{columns}:\n{wrapped}");
                    for line in wrapped.lines().filter(|_| columns > 40) {
                        let line = Vec::from_iter(line.chars());
                        let mut edges = (columns..line.len()).step_by(columns);
                        assert!(edges.all(|edge| line[edge - 1..=edge].contains(&' ')));
                    }
                }
            }
        }
    }

    #[test]
    fn phrase_stays_together_and_colours_take_no_room() {
        let text = "\x1b[32mis online on frankfurt\x1b[0m   if frankfurt fails: b";
        let at = |columns| strip_str(&wrap("web  ", text, columns)).to_string();
        assert_eq!(
            at(51),
            "web  is online on frankfurt   if frankfurt fails: b"
        );
        assert_eq!(
            at(50),
            "web  is online on frankfurt\n     if frankfurt fails: b"
        );
    }

    #[test]
    fn text_after_a_wide_prefix_continues_further_left() {
        let name = "n".repeat(70);
        assert_eq!(
            wrap(&format!("{name}  "), "has failed:\n  no such file", 80),
            format!("{name}\n{0:16}has failed:\n{0:16}no such file", "")
        );
    }
}
