//! The syntax that S3 Select adds to SQL, as a dialect of `sqlparser`.
//!
//! It also parses what the library would try in several ways or reserve as keywords, so the work stays linear and a column
//! may be called `year`. A path becomes a `CompoundIdentifier` whose subscripts have the quote `[`. A call of any form
//! becomes `Named`, with a `Tuple` of the arguments; a keyword among them becomes a string.

use sqlparser::ast::{Expr, Ident, Value};
use sqlparser::dialect::Dialect;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, Word};

use crate::timestamps;

type Parsed<T = Expr> = Result<T, ParserError>;

#[derive(Debug)]
pub(super) struct SelectDialect;

impl Dialect for SelectDialect {
    fn is_identifier_start(&self, c: char) -> bool {
        c.is_alphabetic() || c == '_'
    }

    fn is_identifier_part(&self, c: char) -> bool {
        c.is_alphanumeric() || c == '_' || c == '$'
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Parsed> {
        use Keyword::{CASE, FALSE, FROM, NOT, NULL, SELECT, TRUE, WHERE};
        let is_call = parser.peek_nth_token_ref(1).token == Token::LParen;
        Some(match &parser.peek_token_ref().token {
            Token::Word(word) if [CASE, FALSE, NOT, NULL, TRUE].contains(&word.keyword) => {
                return None;
            }
            Token::Word(word) if is_timestamp(word) => {
                parse_name(parser).map(|it| call("to_timestamp", vec![text(&it.value)]))
            }
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Minus | Token::Plus => {
                return None;
            }
            Token::Word(word) if ![FROM, SELECT, WHERE].contains(&word.keyword) => match is_call {
                true => parse_call(parser),
                false => parse_path(parser).map(Expr::CompoundIdentifier),
            },
            Token::LParen => parse_list(parser, &Token::RParen).map(Expr::Tuple),
            _ => parser.expected("an expression", parser.peek_token()),
        })
    }

    fn parse_infix(&self, parser: &mut Parser<'_>, left: &Expr, _: u8) -> Option<Parsed> {
        let is = |at, text: &str| is_word(&parser.peek_nth_token_ref(at).token, text);
        let (name, tokens) = match () {
            () if is(0, "in") => ("in", 1),
            () if is(0, "not") && is(1, "in") => ("not in", 2),
            () if is(0, "is") && is(1, "missing") => ("is missing", 2),
            () if is(0, "is") && is(1, "not") && is(2, "missing") => ("is not missing", 3),
            () => return None,
        };
        (0..tokens).for_each(|_| parser.advance_token());
        let rest = match parser.peek_token_ref().token {
            _ if name.starts_with("is") => Ok(Vec::new()),
            Token::LParen => parse_list(parser, &Token::RParen),
            Token::LBracket => parse_list(parser, &Token::RBracket),
            _ => parse_path(parser).map(|path| vec![Expr::CompoundIdentifier(path)]),
        };
        Some(rest.map(|rest| call(name, [left.clone()].into_iter().chain(rest).collect())))
    }
}

pub(super) fn is_word(token: &Token, text: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(text))
}

/// Backticks hold a timestamp such as `2010T` or `2010-01-31`, or else a name. A mistyped timestamp is an error.
fn is_timestamp(word: &Word) -> bool {
    let text = &word.value;
    let has_year = text.get(..4).and_then(timestamps::parse).is_some();
    let has_only_marks = text.chars().all(|c| c.is_ascii_digit() || "-+:.TZ ".contains(c));
    let is_complete = text.contains('T') || text.matches('-').count() >= 2;
    word.quote_style == Some('`') && has_year && has_only_marks && is_complete
}

/// Reads a word, or a text in quotes.
pub(super) fn parse_name(parser: &mut Parser<'_>) -> Parsed<Ident> {
    let next = parser.next_token();
    match next.token {
        Token::Word(word) if word.quote_style.is_none() => Ok(Ident::new(word.value)),
        Token::Word(word) => Ok(Ident::with_quote('"', word.value)),
        Token::SingleQuotedString(text) => Ok(Ident::with_quote('"', text)),
        _ => parser.expected("a name", next),
    }
}

pub(super) fn parse_path(parser: &mut Parser<'_>) -> Parsed<Vec<Ident>> {
    let mut path = vec![parse_name(parser)?];
    loop {
        let is_subscript = parser.consume_token(&Token::LBracket);
        if !is_subscript && !parser.consume_token(&Token::Period) {
            return Ok(path);
        }
        path.push(match parser.peek_token_ref().token {
            Token::Mul | Token::Number(..) => {
                Ident::with_quote('[', parser.next_token().token.to_string())
            }
            _ => parse_name(parser)?,
        });
        if is_subscript {
            parser.expect_token(&Token::RBracket)?;
        }
    }
}

fn parse_list(parser: &mut Parser<'_>, end: &Token) -> Parsed<Vec<Expr>> {
    parser.advance_token();
    let items = parser.parse_comma_separated0(Parser::parse_expr, end.clone())?;
    parser.expect_token(end).map(|_| items)
}

fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    Expr::Named { expr: Box::new(Expr::Tuple(arguments)), name: Ident::new(name) }
}

fn text(text: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(text.to_owned()))
}

fn parse_keyword(parser: &mut Parser<'_>) -> Parsed {
    Ok(text(&parse_name(parser)?.value.to_lowercase()))
}

fn parse_call(parser: &mut Parser<'_>) -> Parsed {
    let (name, mut arguments) = (parse_name(parser)?.value.to_lowercase(), Vec::new());
    parser.advance_token();
    let separator = |parser: &mut Parser<'_>| {
        parser.consume_token(&Token::Comma)
            || parser.parse_keyword(Keyword::FROM)
            || parser.parse_keyword(Keyword::FOR)
    };
    match name.as_str() {
        "count" if parser.consume_token(&Token::Mul) => arguments.push(text("*")),
        "cast" => {
            let value = parser.parse_expr()?;
            parser.expect_keyword_is(Keyword::AS)?;
            arguments = vec![parse_keyword(parser)?, value];
            if parser.peek_token_ref().token == Token::LParen {
                let size = parse_list(parser, &Token::RParen)?;
                // The word in `VARCHAR(MAX)` is no column.
                arguments.extend(
                    size.into_iter().filter(|it| !matches!(it, Expr::CompoundIdentifier(_))),
                );
            }
        }
        "trim" => {
            let side = ["leading", "trailing", "both"]
                .into_iter()
                .find(|it| is_word(&parser.peek_token_ref().token, it));
            arguments.push(if side.is_some() { parse_keyword(parser)? } else { text("both") });
            let first =
                if parser.parse_keyword(Keyword::FROM) { None } else { Some(parser.parse_expr()?) };
            arguments.extend(match first {
                None => [parser.parse_expr()?, text(" ")],
                Some(characters) if parser.parse_keyword(Keyword::FROM) => {
                    [parser.parse_expr()?, characters]
                }
                Some(value) => [value, text(" ")],
            });
        }
        "extract" | "date_add" | "date_diff" => arguments.push(parse_keyword(parser)?),
        _ if parser.peek_token_ref().token == Token::RParen => {}
        _ => arguments.push(parser.parse_expr()?),
    }
    while separator(parser) {
        arguments.push(parser.parse_expr()?);
    }
    parser.expect_token(&Token::RParen).map(|_| call(&name, arguments))
}
