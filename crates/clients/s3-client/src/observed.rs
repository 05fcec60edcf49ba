//! The result of looking for something that may be unreadable.

/// A fact about a store. Only [`Self::Absent`] may justify a removal, and [`Self::Unknown`] proves no equality.
///
/// `==` compares two observations, not the things observed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Observed<T, Cause = String> {
    /// The store returned it.
    Present(T),
    /// The store answered that it does not exist.
    #[default]
    Absent,
    /// The store refused the read, failed, or gave an unreadable answer.
    Unknown(Cause),
}

impl<T, Cause> Observed<T, Cause> {
    /// Borrows the value and the cause.
    pub const fn as_ref(&self) -> Observed<&T, &Cause> {
        match self {
            Self::Present(value) => Observed::Present(value),
            Self::Absent => Observed::Absent,
            Self::Unknown(cause) => Observed::Unknown(cause),
        }
    }

    /// Converts a present value.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Observed<U, Cause> {
        match self {
            Self::Present(value) => Observed::Present(convert(value)),
            Self::Absent => Observed::Absent,
            Self::Unknown(cause) => Observed::Unknown(cause),
        }
    }

    /// Whether the read failed.
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// The value, or `None` if it is absent.
    ///
    /// # Errors
    /// The cause, if it is unknown.
    pub fn known(self) -> Result<Option<T>, Cause> {
        match self {
            Self::Present(value) => Ok(Some(value)),
            Self::Absent => Ok(None),
            Self::Unknown(cause) => Err(cause),
        }
    }
}

impl<T, Cause> From<Result<Option<T>, Cause>> for Observed<T, Cause> {
    fn from(read: Result<Option<T>, Cause>) -> Self {
        match read {
            Ok(Some(value)) => Self::Present(value),
            Ok(None) => Self::Absent,
            Err(cause) => Self::Unknown(cause),
        }
    }
}
