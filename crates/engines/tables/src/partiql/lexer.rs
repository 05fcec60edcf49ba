//! Words, literals and signs of a statement.

use std::ops::Range;

use super::error::{Malformed, StatementError};

/// Longest statement.
pub(super) const LENGTH_MAX_BYTES: usize = 8192;

/// A token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A keyword, a name or a function.
    Word(String),
    /// `"…"`: a name, whatever is in it.
    Name(String),
    /// `'…'`
    Text(String),
    /// As it is written.
    Number(String),
    /// One of `( ) [ ] { } << >> . , : = <> != < <= > >= + - * ? ;`.
    Sign(&'static str),
}

/// Longer ones first.
const SIGNS: [&str; 23] = [
    "<<", ">>", "<>", "!=", "<=", ">=", "(", ")", "[", "]", "{", "}", ".", ",", ":", "=", "<", ">",
    "+", "-", "*", "?", ";",
];

/// The tokens of a statement, and where each of them is in it.
pub(super) fn tokens(source: &str) -> Result<Vec<(Token, Range<usize>)>, StatementError> {
    if source.len() > LENGTH_MAX_BYTES {
        return Err(StatementError::TooLong);
    }
    let (mut tokens, mut rest) = (Vec::new(), without_comments(source)?);
    while let Some(first) = rest.chars().next() {
        let (token, behind) = match first {
            '\'' => quoted(rest, '\'').map(|(text, rest)| (Token::Text(text), rest))?,
            '"' => quoted(rest, '"').map(|(name, rest)| (Token::Name(name), rest))?,
            '0'..='9' | '.' if number_len(rest) > 0 => {
                let (number, rest) = rest.split_at(number_len(rest));
                (Token::Number(number.to_owned()), rest)
            }
            'a'..='z' | 'A'..='Z' | '_' => {
                let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
                let (word, rest) = rest.split_at(rest.bytes().take_while(is_part).count());
                (Token::Word(word.to_owned()), rest)
            }
            _ => {
                let sign = SIGNS.iter().find_map(|sign| Some((sign, rest.strip_prefix(sign)?)));
                sign.map(|(sign, rest)| (Token::Sign(sign), rest)).ok_or(Malformed::Unreadable)?
            }
        };
        tokens.push((token, source.len() - rest.len()..source.len() - behind.len()));
        rest = without_comments(behind)?;
    }
    Ok(tokens)
}

/// What is behind the spaces and comments that it begins with.
fn without_comments(source: &str) -> Result<&str, Malformed> {
    let mut rest = source.trim_ascii_start();
    loop {
        rest = if let Some(comment) = rest.strip_prefix("--") {
            comment.split_once('\n').map_or("", |(_, behind)| behind)
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.split_once("*/").ok_or(Malformed::Unreadable)?.1
        } else {
            return Ok(rest);
        }
        .trim_ascii_start();
    }
}

/// What is between quotes, of which two stand for one, and what is behind.
fn quoted(source: &str, quote: char) -> Result<(String, &str), Malformed> {
    let (mut text, mut rest) = (String::new(), source.get(1..).unwrap_or_default());
    loop {
        let (part, behind) = rest.split_once(quote).ok_or(Malformed::Unreadable)?;
        text.push_str(part);
        match behind.strip_prefix(quote) {
            Some(behind) => {
                text.push(quote);
                rest = behind;
            }
            None => return Ok((text, behind)),
        }
    }
}

/// Digits, perhaps with a point before or in them, and with an exponent.
fn number_len(source: &str) -> usize {
    let bytes = source.as_bytes();
    let digits = |from: usize| {
        from + bytes.iter().skip(from).take_while(|byte| byte.is_ascii_digit()).count()
    };
    let mut end = digits(0);
    if bytes.get(end) == Some(&b'.') && digits(end + 1) > end + 1 {
        end = digits(end + 1);
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        if digits(end + 1 + sign) > end + 1 + sign {
            end = digits(end + 1 + sign);
        }
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_cut_where_tokens_end() {
        let tokens = |source: &str| {
            tokens(source).map(|all| all.into_iter().map(|(token, _)| token).collect::<Vec<_>>())
        };
        let found = tokens(r#"a."b""c"[0] <= 'it''s' -1.5e3 <<2>>?"#).expect("tokens");
        let word = |text: &str| Token::Word(text.to_owned());
        let number = |text: &str| Token::Number(text.to_owned());
        let expected = [
            word("a"),
            Token::Sign("."),
            Token::Name("b\"c".to_owned()),
            Token::Sign("["),
            number("0"),
            Token::Sign("]"),
            Token::Sign("<="),
            Token::Text("it's".to_owned()),
            Token::Sign("-"),
            number("1.5e3"),
            Token::Sign("<<"),
            number("2"),
            Token::Sign(">>"),
            Token::Sign("?"),
        ];
        assert_eq!(found, expected);
        assert_eq!(tokens("-- x\n .5e1 /* y -- */ a -- z"), Ok(vec![number(".5e1"), word("a")]));
        let refused = Err(StatementError::Malformed(Malformed::Unreadable));
        for unreadable in ["'abc", "\"abc", "a # b", "a /* b", "`1`"] {
            assert_eq!(tokens(unreadable), refused, "{unreadable}");
        }
        assert_eq!(tokens(&" ".repeat(8193)), Err(StatementError::TooLong));
    }
}
