//! Words and signs of an expression.

use super::error::ExpressionError;

/// Longest expression.
const LENGTH_MAX_BYTES: usize = 4096;

/// What a token is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sort {
    /// A word: a name, a keyword or a function.
    Word,
    /// `#word`
    Name,
    /// `:word`
    Value,
    /// Digits.
    Index,
    /// One of `( ) [ ] . , = <> < <= > >= + -`, or something that means nothing.
    Sign,
    /// Behind the last one.
    End,
}

/// A token, and where it is in the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Token<'a> {
    pub(super) sort: Sort,
    pub(super) text: &'a str,
    begin: usize,
}

/// All tokens of an expression, the last one [`Sort::End`].
#[derive(Debug)]
pub(super) struct Tokens<'a> {
    source: &'a str,
    all: Vec<Token<'a>>,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(source: &'a str) -> Result<Self, ExpressionError> {
        if source.len() > LENGTH_MAX_BYTES {
            return Err(ExpressionError::TooLong(source.len()));
        }
        let (mut all, mut rest) = (Vec::new(), source);
        loop {
            rest = rest.trim_ascii_start();
            let begin = source.len() - rest.len();
            let (sort, len) = first(rest);
            let (text, behind) = rest.split_at(len);
            all.push(Token { sort, text, begin });
            rest = behind;
            if sort == Sort::End {
                break;
            }
        }
        match all.len() {
            1 => Err(ExpressionError::Empty),
            _ => Ok(Self { source, all }),
        }
    }

    /// The one at this place; behind the last one, there are only ends.
    pub(super) fn get(&self, at: usize) -> Token<'a> {
        let end = Token { sort: Sort::End, text: "", begin: self.source.len() };
        self.all.get(at).copied().unwrap_or(end)
    }

    /// That the one at this place cannot stand there.
    pub(super) fn unexpected(&self, at: usize) -> ExpressionError {
        let token = self.get(at);
        let from = at.checked_sub(1).map_or(0, |before| self.get(before).begin);
        let next = self.get(at + 1);
        let to = next.begin + next.text.len();
        let near = self.source.get(from..to).unwrap_or_default().trim_ascii();
        let token = if token.sort == Sort::End { "<EOF>" } else { token.text };
        ExpressionError::Syntax { token: token.to_owned(), near: near.to_owned() }
    }
}

/// The first token of a text without spaces at its beginning, and its length.
fn first(text: &str) -> (Sort, usize) {
    let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let word = |from: usize| from + text.bytes().skip(from).take_while(|b| is_part(b)).count();
    match text.as_bytes() {
        [] => (Sort::End, 0),
        [b'#', next, ..] if is_part(next) => (Sort::Name, word(1)),
        [b':', next, ..] if is_part(next) => (Sort::Value, word(1)),
        [b'0'..=b'9', ..] => {
            (Sort::Index, text.bytes().take_while(|byte| byte.is_ascii_digit()).count())
        }
        // A word does not begin with `_`: such an attribute is told by a `#name`.
        [byte, ..] if byte.is_ascii_alphabetic() => (Sort::Word, word(0)),
        [b'<', b'>' | b'=', ..] | [b'>', b'=', ..] => (Sort::Sign, 2),
        _ => (Sort::Sign, text.chars().next().map_or(0, char::len_utf8)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(text: &str) -> Vec<&str> {
        let tokens = Tokens::new(text).expect("it is not empty");
        tokens.all.iter().map(|token| token.text).collect()
    }

    #[test]
    fn texts_are_cut_where_tokens_end() {
        assert_eq!(tokens(" a.#b[10]<=:c "), ["a", ".", "#b", "[", "10", "]", "<=", ":c", ""]);
        assert_eq!(tokens("a<>b!é#"), ["a", "<>", "b", "!", "é", "#", ""]);
        assert_eq!(tokens("_a b_c #_d :_e"), ["_", "a", "b_c", "#_d", ":_e", ""]);
        assert_eq!(Tokens::new(" \t\n").expect_err("empty"), ExpressionError::Empty);
        let long = "a".repeat(4097);
        assert_eq!(Tokens::new(&long).expect_err("long"), ExpressionError::TooLong(4097));
    }

    #[test]
    fn what_is_told_is_the_token_with_its_neighbours() {
        let told = |text: &str, at| Tokens::new(text).expect("tokens").unexpected(at).to_string();
        assert_eq!(told("!!!", 0), r#"Syntax error; token: "!", near: "!!""#);
        assert_eq!(told("f(_x)", 2), r#"Syntax error; token: "_", near: "(_x""#);
        assert_eq!(told("ADD hits : incr", 2), r#"Syntax error; token: ":", near: "hits : incr""#);
        assert_eq!(told("a = :v ", 3), r#"Syntax error; token: "<EOF>", near: ":v""#);
    }
}
