//! XML as AWS's protocols use it: escapes, a writer of S3's documents, and a reader into a tree.
//!
//! Not a general XML library. Code that maps a document to a struct uses `quick-xml` with serde.

mod element;
mod escape;
mod reader;
pub mod scan;
mod writer;

pub use element::Element;
pub use escape::EscapeStyle;
pub use reader::Malformed;
pub use writer::Writer;
