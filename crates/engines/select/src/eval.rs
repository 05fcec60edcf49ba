//! Evaluates an expression on a record, with SQL's three truth values.

use crate::error::SelectResult;
use crate::query::{Comparison, Expr, PathStep};
use crate::value::{Node, Value};

/// A record of any format.
pub(crate) trait Record {
    /// The value at the query's path of this index.
    fn get(&self, path: usize) -> SelectResult<Value<'_>>;

    /// Calls `visit` with the name and the value of each column, for `SELECT *`.
    fn each(&self, visit: &mut dyn FnMut(&str, &Value<'_>));
}

/// A record of JSON or Parquet.
pub(crate) struct TreeRecord<'a> {
    pub(crate) root: &'a Node,
    pub(crate) paths: &'a [Vec<PathStep>],
}

impl Record for TreeRecord<'_> {
    fn get(&self, path: usize) -> SelectResult<Value<'_>> {
        let steps = &self.paths[path][..];
        // A record that is no object is its own first column.
        let is_own_column = !matches!(self.root, Node::Object(_))
            && steps.first().and_then(PathStep::column_index) == Some(0);
        let steps = &steps[usize::from(is_own_column)..];
        let mut node = self.root;
        for (index, step) in steps.iter().enumerate() {
            if *step == PathStep::Each {
                if index + 1 == steps.len() && !matches!(node, Node::Object(_)) {
                    // A list is its items already, and any other value stands for itself.
                    break;
                }
                return all_matches(node, &steps[index..]).map(Value::Matches);
            }
            let Some(next) = child(node, step)? else { return Ok(Value::Missing) };
            node = next;
        }
        Ok(node.value())
    }

    fn each(&self, visit: &mut dyn FnMut(&str, &Value<'_>)) {
        match self.root {
            Node::Object(members) => {
                members.iter().for_each(|(name, node)| visit(name, &node.value()))
            }
            other => visit("_1", &other.value()),
        }
    }
}

/// The record of a path after `FROM` that finds nothing.
pub(crate) struct MissingRecord;

impl Record for MissingRecord {
    fn get(&self, _: usize) -> SelectResult<Value<'_>> {
        Ok(Value::Missing)
    }

    fn each(&self, _: &mut dyn FnMut(&str, &Value<'_>)) {}
}

fn child<'a>(node: &'a Node, step: &PathStep) -> SelectResult<Option<&'a Node>> {
    Ok(match (node, step) {
        (Node::List(items), PathStep::Index(index)) => items.get(*index),
        (Node::Object(members), _) => {
            step.position(members.iter().map(|it| it.0.as_str()))?.map(|at| &members[at].1)
        }
        _ => None,
    })
}

fn all_matches<'a>(start: &'a Node, steps: &[PathStep]) -> SelectResult<Vec<&'a Node>> {
    let mut found = vec![start];
    for step in steps {
        for node in std::mem::take(&mut found) {
            match (node, step) {
                (Node::List(items), PathStep::Each) => found.extend(items),
                (Node::Object(members), PathStep::Each) => {
                    found.extend(members.iter().map(|it| &it.1))
                }
                _ => found.extend(child(node, step)?),
            }
        }
    }
    Ok(found)
}

/// What an expression may read.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) record: &'a dyn Record,
    /// The results of the aggregates, after the last record.
    pub(crate) totals: &'a [Node],
}

fn both(a: Option<bool>, b: Option<bool>) -> Option<bool> {
    if a == Some(false) || b == Some(false) { Some(false) } else { a.and(b) }
}

fn compare(comparison: Comparison, a: &Value<'_>, b: &Value<'_>) -> SelectResult<Option<bool>> {
    Ok(match a.compare(b)? {
        Some(order) => Some(comparison.holds(order)),
        // Values of different types are unequal. An empty field is absent for any type but text.
        None if [a, b].iter().any(|it| it.is_absent() || matches!(it, Value::Field(_))) => None,
        None => (comparison == comparison.mirrored()).then_some(comparison != Comparison::EQUAL),
    })
}

impl<'a> Scope<'a> {
    pub(crate) fn value(self, expr: &'a Expr) -> SelectResult<Value<'a>> {
        Ok(match expr {
            Expr::Literal(node) => node.value(),
            Expr::Missing => Value::Missing,
            Expr::Path(index) => self.record.get(*index)?,
            Expr::Total(index) => self.totals[*index].value(),
            Expr::Call(function, arguments) => {
                let argument = |at: usize| arguments.get(at).map(|it| self.value(it)).transpose();
                function.apply(self.value(&arguments[0])?, argument(1)?, argument(2)?)?
            }
            Expr::Coalesce(items) => {
                let mut values = items.iter().map(|item| self.value(item));
                values
                    .find(|value| !value.as_ref().is_ok_and(Value::is_null))
                    .unwrap_or(Ok(Value::Null))?
            }
            Expr::Case(operand, branches, other) => {
                let operand = operand.as_ref().map(|it| self.value(it)).transpose()?;
                for [when, then] in branches {
                    let holds = match &operand {
                        Some(operand) => compare(Comparison::EQUAL, operand, &self.value(when)?)?,
                        None => self.truth(when)?,
                    };
                    if holds == Some(true) {
                        return self.value(then);
                    }
                }
                self.value(other)?
            }
            Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::Compare(..)
            | Expr::Between(_)
            | Expr::In(..) => self.truth(expr)?.map_or(Value::Null, Value::Bool),
        })
    }

    /// `None` is unknown.
    pub(crate) fn truth(self, expr: &'a Expr) -> SelectResult<Option<bool>> {
        let not = |truth: Option<bool>| truth.map(|it| !it);
        Ok(match expr {
            Expr::And(sides) => match self.truth(&sides[0])? {
                Some(false) => Some(false),
                left => both(left, self.truth(&sides[1])?),
            },
            Expr::Or(sides) => match self.truth(&sides[0])? {
                Some(true) => Some(true),
                left => not(both(not(left), not(self.truth(&sides[1])?))),
            },
            Expr::Not(inner) => not(self.truth(inner)?),
            Expr::Compare(comparison, sides) => {
                compare(*comparison, &self.value(&sides[0])?, &self.value(&sides[1])?)?
            }
            Expr::Between(parts) => {
                let value = self.value(&parts[0])?;
                let above = compare(Comparison::AT_LEAST, &value, &self.value(&parts[1])?)?;
                both(above, compare(Comparison::AT_MOST, &value, &self.value(&parts[2])?)?)
            }
            Expr::In(value, candidates) => self.is_among(&self.value(value)?, candidates)?,
            other => self.value(other)?.to_bool()?,
        })
    }

    fn is_among(self, value: &Value<'_>, candidates: &'a [Expr]) -> SelectResult<Option<bool>> {
        let mut is_known = true;
        let mut equals = |candidate: &Value<'_>| {
            let answer = compare(Comparison::EQUAL, value, candidate)?;
            is_known &= answer.is_some();
            SelectResult::Ok(answer == Some(true))
        };
        for candidate in candidates {
            let candidate = self.value(candidate)?;
            // A list may be one of the candidates, as well as an item of one.
            if matches!(value, Value::Nested(_) | Value::Matches(_)) && equals(&candidate)? {
                return Ok(Some(true));
            }
            let is_found = match candidate {
                Value::Nested(Node::List(items)) => {
                    let mut answers = items.iter().map(|item| equals(&item.value()));
                    answers.find(|answer| *answer != Ok(false)).unwrap_or(Ok(false))?
                }
                Value::Matches(items) => {
                    let mut answers = items.iter().map(|item| equals(&item.value()));
                    answers.find(|answer| *answer != Ok(false)).unwrap_or(Ok(false))?
                }
                single => equals(&single)?,
            };
            if is_found {
                return Ok(Some(true));
            }
        }
        Ok(is_known.then_some(false))
    }
}
