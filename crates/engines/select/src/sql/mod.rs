//! Parses `SELECT … FROM S3Object … [WHERE …] [LIMIT …]` within limits.

mod compile;
mod dialect;

use sqlparser::ast;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use self::compile::{Clause, Compiler, steps_of};
use self::dialect::{SelectDialect, is_word, parse_name, parse_path};
use crate::error::{SelectError, SelectResult};
use crate::memory::Reservation;
use crate::query::{PathStep, Query};

/// As on AWS.
const TEXT_MAX_BYTES: usize = 256 << 10;
/// Of parentheses, calls and other nesting.
const DEPTH_MAX: usize = 64;
/// Words and operators. A chain such as `1+1+…` is as deep as it is long, and `IN` copies its left side.
const OPERATORS_MAX: usize = 2048;

/// The clauses of a query, as the library gives them.
struct Statement {
    columns: Vec<(ast::Expr, Option<ast::Ident>)>,
    from: Vec<ast::Ident>,
    alias: Option<ast::Ident>,
    filter: Option<ast::Expr>,
    limit: Option<u64>,
}

pub(crate) fn parse(text: &str, now_ms: u64, memory: &mut Reservation) -> SelectResult<Query> {
    let too_long =
        |what| Err(SelectError::new("ExpressionTooLong", format!("the query has over {what}")));
    if text.len() > TEXT_MAX_BYTES {
        return too_long("256 KiB");
    }
    memory.add((text.len() * size_of::<TokenWithSpan>()) as u64)?;
    let tokens = Tokenizer::new(&SelectDialect, text.trim_start_matches('\u{feff}'))
        .tokenize_with_location();
    let tokens = tokens.map_err(|error| SelectError::new("LexerInvalidChar", error.to_string()))?;
    let is_free = |token: &Token| {
        matches!(
            token,
            Token::Whitespace(_)
                | Token::Comma
                | Token::Period
                | Token::Number(..)
                | Token::SingleQuotedString(_)
        )
    };
    if tokens.iter().filter(|it| !is_free(&it.token)).count() > OPERATORS_MAX {
        return too_long("2,048 names and operators");
    }
    // Only lists can be long.
    let items = tokens.iter().filter(|it| it.token == Token::Comma).count();
    memory.add((items * size_of::<ast::Expr>()) as u64)?;
    let mut parser = Parser::new(&SelectDialect)
        .with_recursion_limit(DEPTH_MAX)
        .with_tokens_with_locations(tokens);
    match parse_statement(&mut parser) {
        Ok(statement) => statement.compile(now_ms),
        Err(ParserError::RecursionLimitExceeded) => too_long("64 levels of nesting"),
        Err(ParserError::ParserError(message) | ParserError::TokenizerError(message)) => Err(
            SelectError::new("ParseUnexpectedToken", &message[..message.floor_char_boundary(300)]),
        ),
    }
}

fn parse_statement(parser: &mut Parser<'_>) -> Result<Statement, ParserError> {
    parser.expect_keyword_is(Keyword::SELECT)?;
    if is_word(&parser.peek_token_ref().token, "distinct") {
        return parser.expected("an expression (S3 Select has no DISTINCT)", parser.peek_token());
    }
    let columns = match parser.consume_token(&Token::Mul) {
        true => Vec::new(),
        false => parser
            .parse_comma_separated(|parser| Ok((parser.parse_expr()?, parse_alias(parser)?)))?,
    };
    parser.expect_keyword_is(Keyword::FROM)?;
    if !is_word(&parser.peek_token_ref().token, "s3object") {
        return parser.expected("S3Object", parser.peek_token());
    }
    let (from, alias) = (parse_path(parser)?, parse_alias(parser)?);
    let filter = parser.parse_keyword(Keyword::WHERE).then(|| parser.parse_expr()).transpose()?;
    let limit =
        parser.parse_keyword(Keyword::LIMIT).then(|| parser.parse_literal_uint()).transpose()?;
    let _ = parser.consume_token(&Token::SemiColon);
    if parser.peek_token_ref().token != Token::EOF {
        return parser.expected(
            "the end (S3 Select has no joins, GROUP BY or ORDER BY)",
            parser.peek_token(),
        );
    }
    Ok(Statement { columns, from, alias, filter, limit })
}

fn parse_alias(parser: &mut Parser<'_>) -> Result<Option<ast::Ident>, ParserError> {
    let next = &parser.peek_token_ref().token;
    let is_clause =
        ["from", "where", "limit", "group", "order", "join"].iter().any(|it| is_word(next, it));
    if is_clause || !matches!(next, Token::Word(_)) {
        return Ok(None);
    }
    let _ = parser.parse_keyword(Keyword::AS);
    parse_name(parser).map(Some)
}

impl Statement {
    fn compile(self, now_ms: u64) -> SelectResult<Query> {
        let mut from = steps_of(&self.from[1..])?;
        if from.len() > DEPTH_MAX {
            return Err(SelectError::new(
                "ExpressionTooLong",
                "the path after FROM has over 64 steps",
            ));
        }
        // A file is a list of its roots, so `S3Object[*]` is `S3Object`.
        if from.first() == Some(&PathStep::Each) {
            from.remove(0);
        }
        let alias = self
            .alias
            .or_else(|| self.from.iter().rfind(|it| it.quote_style != Some('[')).cloned());
        let query = Query { from, limit: self.limit, ..Query::default() };
        let mut compiler =
            Compiler::new(query, alias.map(|it| it.value).unwrap_or_default(), now_ms);
        compiler.query.filter =
            self.filter.map(|it| compiler.compile(&it, Clause::Filter)).transpose()?;
        if !matches!(&self.columns[..], [(only, None)] if compiler.is_whole_record(only)) {
            for (index, (expr, alias)) in self.columns.into_iter().enumerate() {
                let own = match &expr {
                    ast::Expr::CompoundIdentifier(path) => {
                        path.last().filter(|it| it.quote_style != Some('['))
                    }
                    _ => None,
                };
                let name = alias
                    .as_ref()
                    .or(own)
                    .map_or_else(|| format!("_{}", index + 1), |it| it.value.clone());
                let expr = compiler.compile(&expr, Clause::Column)?;
                compiler.query.columns.push((name, expr));
            }
        }
        compiler.finish()
    }
}
