//! The running state of `COUNT`, `SUM`, `AVG`, `MIN` and `MAX`.

use std::cmp::Ordering;

use crate::error::{SelectError, SelectResult, clip};
use crate::functions::Arithmetic;
use crate::query::Aggregate;
use crate::value::{Node, Value};

pub(crate) struct Total {
    aggregate: Aggregate,
    count: i64,
    /// The sum or the extreme so far.
    value: Node,
}

impl Total {
    pub(crate) fn new(aggregate: Aggregate) -> Self {
        Self { aggregate, count: 0, value: Node::Null }
    }

    pub(crate) fn take(&mut self, value: Value<'_>) -> SelectResult<()> {
        let value = match (self.aggregate, &value) {
            (Aggregate::Count, _) => value,
            (Aggregate::Sum | Aggregate::Avg, _) | (_, Value::Field(_)) => value.to_number()?,
            (_, Value::Nested(_) | Value::Matches(_)) => {
                return Err(SelectError::arguments("MIN and MAX take no list or object"));
            }
            _ => value,
        };
        if value.is_null() {
            return Ok(());
        }
        self.count += 1;
        match self.aggregate {
            Aggregate::Count => {}
            _ if self.count == 1 => self.value = value.into_node(),
            Aggregate::Sum | Aggregate::Avg => self.value = sum(&self.value.value(), &value)?,
            Aggregate::Min => self.keep_if(Ordering::Less, value)?,
            Aggregate::Max => self.keep_if(Ordering::Greater, value)?,
        }
        Ok(())
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.value.heap_bytes()
    }

    pub(crate) fn result(&self) -> SelectResult<Node> {
        Ok(match self.aggregate {
            Aggregate::Count => Node::Int(self.count),
            Aggregate::Avg => {
                // A decimal divisor keeps the fraction of an average of integers.
                let count = Node::Decimal(i128::from(self.count).into());
                Arithmetic::Divide.apply(&self.value.value(), &count.value())?.into_node()
            }
            Aggregate::Sum | Aggregate::Min | Aggregate::Max => self.value.clone(),
        })
    }

    /// NaN counts as the greatest number, so that the order of the rows does not matter.
    fn keep_if(&mut self, wanted: Ordering, value: Value<'_>) -> SelectResult<()> {
        let is_nan = |it: &Value<'_>| matches!(it, Value::Float(number) if number.is_nan());
        let extreme = self.value.value();
        // A text may compare with a number, but has another order among texts.
        let are_alike = value.as_str().is_some() == extreme.as_str().is_some();
        let order = match value.compare(&extreme)?.filter(|_| are_alike) {
            Some(order) => order,
            None if are_alike && (is_nan(&value) || is_nan(&extreme)) => {
                is_nan(&value).cmp(&is_nan(&extreme))
            }
            None => {
                return Err(SelectError::arguments(format!(
                    "MIN and MAX cannot compare {:?} with {:?}; CAST them to one type",
                    clip(&value.to_text()),
                    clip(&extreme.to_text())
                )));
            }
        };
        drop(extreme);
        if order == wanted {
            self.value = value.into_node();
        }
        Ok(())
    }
}

/// Unlike `+`, a sum of integers may grow beyond 64 bits.
fn sum(a: &Value<'_>, b: &Value<'_>) -> SelectResult<Node> {
    match (a, b) {
        (Value::Int(a), Value::Int(b)) => Ok(Node::whole(i128::from(*a) + i128::from(*b))),
        _ => Ok(Arithmetic::Add.apply(a, b)?.into_node()),
    }
}
