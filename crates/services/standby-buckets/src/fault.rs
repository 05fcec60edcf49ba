//! The failure of a slot or a round, and whether a retry can mend it.

use kv::KvError;
use objects::{Failure, ReadError, SiteError};
use standby::{LinkError, PartError};
use types::ErrorKind;

/// A cause may quote the other site, and is stored.
const CAUSE_MAX_CHARS: usize = 300;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) cause: String,
    /// Set if it concerns this version alone, and may last until a person acts. Any other fault holds back the time up to
    /// which the standby counts as complete.
    pub(crate) is_lasting: bool,
    /// Set if a call has not reached the standby's part, or its reply was lost.
    pub(crate) is_of_line: bool,
}

impl Fault {
    pub(crate) fn new(cause: &impl ToString, is_lasting: bool) -> Self {
        Self {
            cause: cause.to_string().chars().take(CAUSE_MAX_CHARS).collect(),
            is_lasting,
            is_of_line: false,
        }
    }

    fn of_kind(cause: &impl ToString, kind: ErrorKind) -> Self {
        Self::new(
            cause,
            !matches!(kind, ErrorKind::Unavailable | ErrorKind::Full | ErrorKind::Unknown),
        )
    }
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        match failure {
            // Too many of the version's drives are gone.
            Failure::Read(ReadError::Unavailable) => Self::new(&failure, true),
            Failure::NoSuchBucket => Self::new(&failure, false),
            _ => Self::of_kind(&failure, failure.kind()),
        }
    }
}

impl From<SiteError> for Fault {
    fn from(error: SiteError) -> Self {
        Self::of_kind(&error, error.kind())
    }
}

impl From<KvError> for Fault {
    fn from(error: KvError) -> Self {
        Self::of_kind(&error, error.kind())
    }
}

impl From<LinkError> for Fault {
    fn from(error: LinkError) -> Self {
        let is_of_line = !matches!(error, LinkError::Part(_));
        Self { is_of_line, ..Self::of_kind(&error, error.kind()) }
    }
}

impl From<PartError> for Fault {
    fn from(error: PartError) -> Self {
        Self::of_kind(&error, error.kind)
    }
}

/// An error of the engine, for the pair and for operators.
pub(crate) fn part_error(error: impl Into<SiteError>) -> PartError {
    let error = error.into();
    PartError::new(error.kind(), error)
}
