//! The error of a query, with the code that AWS gives it.

use std::io::ErrorKind;

use saved_files::FileError;

/// A query cannot be run to its end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct SelectError {
    /// AWS's name for the kind of fault.
    pub code: &'static str,
    /// The place and the cause.
    pub message: String,
}

pub(crate) type SelectResult<T> = Result<T, SelectError>;

impl SelectError {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::new("UnsupportedSyntax", message)
    }

    pub(crate) fn arguments(message: impl Into<String>) -> Self {
        Self::new("EvaluatorInvalidArguments", message)
    }

    pub(crate) fn too_long(what: &str) -> Self {
        Self::new("OverMaxRecordSize", format!("{what} is longer than 1 MiB"))
    }

    pub(crate) fn overflow() -> Self {
        Self::new("IntegerOverflow", "a number or a date is out of range")
    }

    pub(crate) fn in_column(self, name: &str) -> Self {
        Self { message: format!("column {:?}: {}", clip(name), self.message), ..self }
    }

    pub(crate) fn in_row(self, row: u64) -> Self {
        Self { message: format!("row {row}: {}", self.message), ..self }
    }
}

impl From<FileError> for SelectError {
    fn from(error: FileError) -> Self {
        let code = match &error {
            FileError::Read(error) if error.kind() == ErrorKind::FileTooLarge => {
                "OverMaxRecordSize"
            }
            FileError::Read(error) if error.kind() == ErrorKind::Unsupported => {
                "InvalidCompressionFormat"
            }
            FileError::Read(error) => {
                return Self::new("TruncatedInput", format!("the file is damaged: {error}"));
            }
            FileError::Encoding(_) => "InvalidTextEncoding",
            FileError::RowTooLong(..) => "OverMaxRecordSize",
            FileError::Row(..) => "CSVParsingError",
        };
        Self::new(code, error.to_string())
    }
}

impl From<std::io::Error> for SelectError {
    fn from(error: std::io::Error) -> Self {
        FileError::Read(error).into()
    }
}

/// The start of a user's text, for a message.
pub(crate) fn clip(text: &str) -> &str {
    &text[..text.floor_char_boundary(64)]
}
