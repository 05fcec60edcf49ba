//! Extensions of requests and replies that only a client in this process can use, such as the console.
//!
//! S3 identifies an object by its ETag and a date in whole seconds, so it cannot tell two writes of equal bytes apart.
//! Its replies also encode metadata ambiguously. These extensions are exact, and grant no right.

use std::collections::BTreeMap;

use types::Revision;

/// The extension of a request to S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExactRequest {
    /// HeadObject adds [`StoredFacts`] to its reply.
    Describe,
    /// DeleteObject fails its precondition unless the object still has this revision.
    DeleteAt(Revision),
}

/// The extension of a reply to HeadObject.
#[derive(Clone, Debug)]
pub struct StoredFacts {
    /// Changes with each write of the object or of its properties.
    pub revision: Revision,
    /// The user's metadata as it is stored, by its names without `x-amz-meta-`.
    pub metadata: BTreeMap<String, String>,
}
