//! Turns the library's expressions into ours, and refuses all that S3 Select lacks.

use sqlparser::ast::{self, BinaryOperator as Binary, Ident, UnaryOperator as Unary};
use time::OffsetDateTime;

use crate::error::{SelectError, SelectResult, clip};
use crate::functions::{Arithmetic, Function};
use crate::query::{Aggregate, Comparison, Expr, PathStep, Query};
use crate::value::{Node, parse_number};

/// The place of an expression.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clause {
    Column,
    /// `WHERE`, or the argument of an aggregate.
    Filter,
}

pub(super) struct Compiler {
    pub(super) query: Query,
    /// The name of the record.
    alias: String,
    now_ms: u64,
    /// Set once a column reads the record outside an aggregate.
    reads_record: bool,
}

pub(super) fn steps_of(path: &[Ident]) -> SelectResult<Vec<PathStep>> {
    let step = |it: &Ident| match (it.quote_style, it.value.as_str()) {
        (Some('['), "*") => Ok(PathStep::Each),
        (Some('['), index) => index
            .parse()
            .map(PathStep::Index)
            .map_err(|_| SelectError::unsupported("an index is a whole number")),
        (quote, text) => Ok(PathStep::Name { text: text.to_owned(), is_exact: quote.is_some() }),
    };
    path.iter().map(step).collect()
}

fn negated(is_negated: bool, expr: Expr) -> Expr {
    if is_negated { Expr::Not(Box::new(expr)) } else { expr }
}

fn number(text: &str) -> SelectResult<Expr> {
    Ok(Expr::Literal(parse_number(text).ok_or_else(SelectError::overflow)?.into_node()))
}

impl Compiler {
    pub(super) fn new(query: Query, alias: String, now_ms: u64) -> Self {
        Self { query, alias, now_ms, reads_record: false }
    }

    pub(super) fn finish(self) -> SelectResult<Query> {
        match self.reads_record && !self.query.aggregates.is_empty() {
            true => Err(SelectError::unsupported("with an aggregate, each column must be one")),
            false => Ok(self.query),
        }
    }

    /// Whether `expr` is `s.*`.
    pub(super) fn is_whole_record(&self, expr: &ast::Expr) -> bool {
        matches!(expr, ast::Expr::CompoundIdentifier(path) if self.steps(path) == Ok(vec![PathStep::Each]))
    }

    fn steps(&self, path: &[Ident]) -> SelectResult<Vec<PathStep>> {
        // `_1` alone is the first column; on AWS it also names a record that has no alias.
        let is_record = |first: &Ident| {
            first.value.eq_ignore_ascii_case(&self.alias) || (first.value == "_1" && path.len() > 1)
        };
        steps_of(if path.first().is_some_and(is_record) { &path[1..] } else { path })
    }

    pub(super) fn compile(&mut self, expr: &ast::Expr, clause: Clause) -> SelectResult<Expr> {
        use ast::Expr as Sql;
        Ok(match expr {
            Sql::Value(literal) => match &literal.value {
                ast::Value::Number(text, _) => number(text)?,
                ast::Value::SingleQuotedString(text) => Expr::Literal(Node::Text(text.clone())),
                ast::Value::Boolean(flag) => Expr::Literal(Node::Bool(*flag)),
                ast::Value::Null => Expr::Literal(Node::Null),
                _ => {
                    return Err(SelectError::unsupported(
                        "a literal is a number, a text, a boolean or NULL",
                    ));
                }
            },
            Sql::CompoundIdentifier(path) => self.path(path, clause)?,
            Sql::Tuple(items) if items.len() == 1 => self.compile(&items[0], clause)?,
            Sql::Named { expr, name } => match &**expr {
                Sql::Tuple(arguments) => self.call(&name.value, arguments, clause)?,
                _ => return Err(SelectError::unsupported("AS belongs after a column")),
            },
            Sql::BinaryOp { left, op, right } => binary(op, self.all([left, right], clause)?)?,
            Sql::UnaryOp { op: Unary::Not, expr } => negated(true, self.compile(expr, clause)?),
            Sql::UnaryOp { op: Unary::Plus, expr } => self.compile(expr, clause)?,
            Sql::UnaryOp { op: Unary::Minus, expr } => match &**expr {
                Sql::Value(ast::ValueWithSpan { value: ast::Value::Number(text, _), .. }) => {
                    number(&format!("-{text}"))?
                }
                _ => binary(
                    &Binary::Minus,
                    [Expr::Literal(Node::Int(0)), self.compile(expr, clause)?],
                )?,
            },
            Sql::IsNull(value) | Sql::IsNotNull(value) => {
                let test = Expr::Call(Function::IsNull, vec![self.compile(value, clause)?]);
                negated(matches!(expr, Sql::IsNotNull(_)), test)
            }
            Sql::IsTrue(value)
            | Sql::IsNotTrue(value)
            | Sql::IsFalse(value)
            | Sql::IsNotFalse(value) => {
                let wanted = matches!(expr, Sql::IsTrue(_) | Sql::IsNotTrue(_));
                let test = Expr::Call(Function::Is(wanted), vec![self.compile(value, clause)?]);
                negated(matches!(expr, Sql::IsNotTrue(_) | Sql::IsNotFalse(_)), test)
            }
            Sql::Between { expr, negated: not, low, high } => {
                negated(*not, Expr::Between(Box::new(self.all([expr, low, high], clause)?)))
            }
            Sql::Like { negated: not, any: false, expr, pattern, escape_char } => {
                let arguments = [expr, pattern].into_iter().chain(escape_char).map(|it| &**it);
                negated(*not, Expr::Call(Function::Like, self.list(arguments, clause)?))
            }
            Sql::Case { operand, conditions, else_result, .. } => {
                let operand = operand.as_ref().map(|it| self.compile(it, clause)).transpose()?;
                let branches =
                    conditions.iter().map(|it| self.all([&it.condition, &it.result], clause));
                let branches = branches.collect::<SelectResult<_>>()?;
                let other = else_result
                    .as_ref()
                    .map_or(Ok(Expr::Literal(Node::Null)), |it| self.compile(it, clause))?;
                Expr::Case(operand.map(Box::new), branches, Box::new(other))
            }
            other => {
                return Err(SelectError::unsupported(format!(
                    "S3 Select lacks `{}`",
                    clip(&other.to_string())
                )));
            }
        })
    }

    fn list<'e>(
        &mut self,
        items: impl IntoIterator<Item = &'e ast::Expr>,
        clause: Clause,
    ) -> SelectResult<Vec<Expr>> {
        items.into_iter().map(|item| self.compile(item, clause)).collect()
    }

    fn all<const N: usize>(
        &mut self,
        items: [&ast::Expr; N],
        clause: Clause,
    ) -> SelectResult<[Expr; N]> {
        Ok(self.list(items, clause)?.try_into().expect("one expression for each item"))
    }

    fn path(&mut self, path: &[Ident], clause: Clause) -> SelectResult<Expr> {
        if matches!(path, [only] if only.quote_style.is_none() && only.value.eq_ignore_ascii_case("missing"))
        {
            return Ok(Expr::Missing);
        }
        let mut steps = self.steps(path)?;
        // As a value, `s.tags[*]` is `s.tags`.
        if steps.iter().filter(|step| **step == PathStep::Each).count() == 1 {
            steps.pop_if(|last| *last == PathStep::Each);
        }
        self.reads_record |= clause == Clause::Column;
        self.query.paths.push(steps);
        Ok(Expr::Path(self.query.paths.len() - 1))
    }

    fn call(&mut self, name: &str, arguments: &[ast::Expr], clause: Clause) -> SelectResult<Expr> {
        use Aggregate::{Avg, Count, Max, Min, Sum};
        let aggregates = [("count", Count), ("sum", Sum), ("avg", Avg), ("min", Min), ("max", Max)];
        if let Some((_, aggregate)) = aggregates.into_iter().find(|(known, _)| *known == name) {
            let ([only], Clause::Column) = (arguments, clause) else {
                return Err(SelectError::unsupported(
                    "an aggregate has one argument, and stands only in a column",
                ));
            };
            let argument = self.compile(only, Clause::Filter)?;
            self.query.aggregates.push((aggregate, argument));
            return Ok(Expr::Total(self.query.aggregates.len() - 1));
        }
        let written = arguments;
        let mut arguments = self.list(written, clause)?;
        Ok(match (name, arguments.len()) {
            ("in" | "not in", 1..) => {
                // A candidate keeps its last wildcard, which also finds the members of an object.
                for candidate in written.iter().zip(&arguments).skip(1) {
                    if let (ast::Expr::CompoundIdentifier(path), Expr::Path(index)) = candidate {
                        self.query.paths[*index] = self.steps(path)?;
                    }
                }
                negated(name != "in", Expr::In(Box::new(arguments.remove(0)), arguments))
            }
            ("is missing" | "is not missing", 1) => {
                negated(name != "is missing", Expr::Call(Function::IsMissing, arguments))
            }
            ("coalesce", 1..) => Expr::Coalesce(arguments),
            ("utcnow", 0) => {
                let now =
                    OffsetDateTime::from_unix_timestamp_nanos(i128::from(self.now_ms) * 1_000_000);
                Expr::Literal(now.map_or(Node::Null, Node::Time))
            }
            _ => Expr::Call(Function::find(name, &mut arguments)?, arguments),
        })
    }
}

fn binary(operator: &Binary, sides: [Expr; 2]) -> SelectResult<Expr> {
    let function = match operator {
        Binary::And => return Ok(Expr::And(Box::new(sides))),
        Binary::Or => return Ok(Expr::Or(Box::new(sides))),
        Binary::Plus => Function::Arithmetic(Arithmetic::Add),
        Binary::Minus => Function::Arithmetic(Arithmetic::Subtract),
        Binary::Multiply => Function::Arithmetic(Arithmetic::Multiply),
        Binary::Divide => Function::Arithmetic(Arithmetic::Divide),
        Binary::Modulo => Function::Arithmetic(Arithmetic::Remainder),
        Binary::StringConcat => Function::Concat,
        _ => {
            let comparison = match operator {
                Binary::Eq => Comparison::EQUAL,
                Binary::GtEq => Comparison::AT_LEAST,
                Binary::LtEq => Comparison::AT_MOST,
                Binary::NotEq => Comparison([true, false, true]),
                Binary::Lt => Comparison([true, false, false]),
                Binary::Gt => Comparison([false, false, true]),
                _ => {
                    return Err(SelectError::unsupported(format!(
                        "S3 Select lacks the operator {operator}"
                    )));
                }
            };
            return Ok(Expr::Compare(comparison, Box::new(sides)));
        }
    };
    Ok(Expr::Call(function, sides.into()))
}
