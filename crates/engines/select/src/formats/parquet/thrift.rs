//! Walks a structure in Thrift's compact form without building it, so that its sizes can be checked.
//!
//! The library reads a known field by its id, whatever type the file declares. A check must therefore refuse a wrong
//! type, or the library would see other values than the check did.

use super::unreadable;
use crate::error::{SelectError, SelectResult};

/// Stands in a path for any item of a list.
pub(super) const ITEM: i16 = 0;
const DEPTH_MAX: usize = 16;
const LIST_MAX_ITEMS: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ThriftValue {
    Bool,
    Byte,
    Int(i64),
    Double,
    /// With its length.
    Binary(u64),
    List,
    Struct,
}

/// Takes the field ids that lead to a value, the value, and the number of bytes behind it. A list or a structure comes
/// after its parts.
type Visit<'v> = dyn FnMut(&[i16], ThriftValue, usize) -> SelectResult<()> + 'v;

/// The unread bytes.
pub(super) struct ByteCursor<'a>(pub(super) &'a [u8]);

pub(super) fn damaged() -> SelectError {
    unreadable("a page or the footer is damaged")
}

/// Visits all values of the structure at the start of `bytes`, and returns its length.
pub(super) fn walk(bytes: &[u8], visit: &mut Visit<'_>) -> SelectResult<u64> {
    let mut cursor = ByteCursor(bytes);
    cursor.fields(&mut Vec::new(), visit)?;
    Ok((bytes.len() - cursor.0.len()) as u64)
}

impl ThriftValue {
    pub(super) fn is_int(self) -> bool {
        matches!(self, Self::Int(_))
    }

    /// A count or a length, which is an `i32` that is not negative.
    pub(super) fn size(self) -> SelectResult<u64> {
        match self {
            Self::Int(size @ 0..=0x7fff_ffff) => Ok(size as u64),
            _ => Err(damaged()),
        }
    }
}

impl<'a> ByteCursor<'a> {
    pub(super) fn take(&mut self, len: u64) -> SelectResult<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len as usize).ok_or_else(damaged)?;
        self.0 = rest;
        Ok(taken)
    }

    pub(super) fn varint(&mut self) -> SelectResult<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(damaged())
    }

    pub(super) fn zigzag(&mut self) -> SelectResult<i64> {
        let number = self.varint()?;
        Ok((number >> 1) as i64 ^ -((number & 1) as i64))
    }

    fn fields(&mut self, path: &mut Vec<i16>, visit: &mut Visit<'_>) -> SelectResult<()> {
        let mut id = 0_i16;
        loop {
            let header = self.take(1)?[0];
            let kind = header & 0x0f;
            if kind == 0 {
                return Ok(());
            }
            let next = match header >> 4 {
                0 => i16::try_from(self.zigzag()?).ok(),
                step => id.checked_add(step.into()),
            };
            id = next.ok_or_else(damaged)?;
            self.value(kind, id, path, visit)?;
        }
    }

    fn items(&mut self, path: &mut Vec<i16>, visit: &mut Visit<'_>) -> SelectResult<()> {
        let header = self.take(1)?[0];
        let count = match header >> 4 {
            15 => self.varint()?,
            short => u64::from(short),
        };
        if count > LIST_MAX_ITEMS {
            return Err(unreadable("its metadata has a list of over a million items"));
        }
        let kind = match header & 0x0f {
            // In a list, a boolean takes a byte.
            1 | 2 => 3,
            other => other,
        };
        (0..count).try_for_each(|_| self.value(kind, ITEM, path, visit))
    }

    fn value(
        &mut self,
        kind: u8,
        id: i16,
        path: &mut Vec<i16>,
        visit: &mut Visit<'_>,
    ) -> SelectResult<()> {
        if path.len() == DEPTH_MAX {
            return Err(damaged());
        }
        path.push(id);
        let value = match kind {
            1 | 2 => ThriftValue::Bool,
            3 => self.take(1).map(|_| ThriftValue::Byte)?,
            4..=6 => ThriftValue::Int(self.zigzag()?),
            7 => self.take(8).map(|_| ThriftValue::Double)?,
            8 => {
                let len = self.varint()?;
                self.take(len).map(|_| ThriftValue::Binary(len))?
            }
            9 | 10 => self.items(path, visit).map(|()| ThriftValue::List)?,
            12 => self.fields(path, visit).map(|()| ThriftValue::Struct)?,
            _ => return Err(damaged()),
        };
        visit(path, value, self.0.len())?;
        path.pop();
        Ok(())
    }
}
