//! How bad it is what a check of a store finds.

/// How bad a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Worth knowing; nothing is damaged.
    Note,
    /// Something is damaged and everything can be read.
    Damaged,
    /// A record is wrong.
    Record,
    /// Bytes of an object, or an item of a table, cannot be read.
    Lost,
}
