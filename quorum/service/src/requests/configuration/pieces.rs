//! Cuts a TOML text into pieces that can be parsed one at a time.
//!
//! The parser needs up to 500 times the size of its input, and all of it before it reports the
//! first error. A piece ends between two statements, and repeats the header of the table that it
//! continues. Rules that span pieces, such as the ban on defining a key twice, are the reader's.

use toml_parser::Source;
use toml_parser::lexer::{Lexer, Token, TokenKind};

/// The parser's memory for a token, in bytes.
const TOKEN_COST: usize = 64;
/// The parser's memory for a token that may begin a table or an array, in bytes.
const TABLE_COST: usize = 1024;
/// The cost at which a piece ends with the current statement.
const PIECE_COST: usize = 4 << 20;
/// Maximum cost of one statement.
const STATEMENT_COST_MAX: usize = 24 << 20;

/// A part of a file that is a TOML document of its own.
pub(super) struct Piece {
    pub(super) text: String,
    /// What must be added to a line number in `text` to get that in the file.
    pub(super) line_offset: usize,
    /// The line and the spelling-independent name of each table header, except a repeated one.
    pub(super) headers: Vec<(usize, String)>,
}

/// The line of a statement that is too long to be parsed.
pub(super) struct TooLong(pub(super) usize);

/// The pieces of a text, whose lines must end with `\n`.
pub(super) struct Pieces<'a> {
    text: &'a str,
    tokens: Lexer<'a>,
    /// The offset and the line number of the next statement.
    at: usize,
    line: usize,
    /// The line that has the last table header.
    header: &'a str,
}

impl<'a> Pieces<'a> {
    pub(super) fn of(text: &'a str) -> Self {
        Self {
            text,
            tokens: Source::new(text).lex(),
            at: 0,
            line: 1,
            header: "",
        }
    }

    /// Skips a key with its value, a header or an empty line, and returns its cost.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other tokens open nothing")]
    fn skip_statement(&mut self, headers: &mut Vec<(usize, String)>) -> Result<usize, TooLong> {
        let (mut cost, mut depth, mut end) = (0, 0_usize, self.text.len());
        for token in &mut self.tokens {
            cost += TOKEN_COST;
            match token.kind() {
                TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket => {
                    depth += 1;
                    cost += TABLE_COST;
                }
                TokenKind::RightSquareBracket | TokenKind::RightCurlyBracket => {
                    depth = depth.saturating_sub(1);
                }
                TokenKind::Dot => cost += TABLE_COST,
                TokenKind::Newline if depth == 0 => {
                    end = token.span().end();
                    break;
                }
                _ => {}
            }
            if cost > STATEMENT_COST_MAX {
                return Err(TooLong(self.line));
            }
        }
        let statement = &self.text[self.at..end];
        if statement
            .trim_start_matches(['\u{feff}', ' ', '\t'])
            .starts_with('[')
        {
            self.header = statement;
            headers.push((self.line, table_name(statement)));
        }
        self.line += statement.matches('\n').count();
        self.at = end;
        Ok(cost)
    }
}

impl Iterator for Pieces<'_> {
    type Item = Result<Piece, TooLong>;

    fn next(&mut self) -> Option<Self::Item> {
        let (from, line, header) = (self.at, self.line, self.header);
        let (mut cost, mut headers) = (0, Vec::new());
        while cost < PIECE_COST && self.at < self.text.len() {
            match self.skip_statement(&mut headers) {
                Ok(more) => cost += more,
                Err(too_long) => {
                    self.at = self.text.len();
                    return Some(Err(too_long));
                }
            }
        }
        (from < self.at).then(|| {
            Ok(Piece {
                text: [header, &self.text[from..self.at]].concat(),
                line_offset: line - 1 - header.matches('\n').count(),
                headers,
            })
        })
    }
}

/// Returns the keys of a header, one on each line.
fn table_name(header: &str) -> String {
    let source = Source::new(header);
    let is_key = |token: &Token| {
        use TokenKind::{Atom, BasicString, LiteralString};
        matches!(token.kind(), Atom | BasicString | LiteralString)
    };
    let keys = source
        .lex()
        .filter(is_key)
        .filter_map(|token| source.get(token));
    let mut name = String::new();
    for key in keys {
        let mut decoded = std::borrow::Cow::Borrowed("");
        key.decode_key(&mut decoded, &mut ());
        name.push_str(&decoded);
        name.push('\n');
    }
    name
}
