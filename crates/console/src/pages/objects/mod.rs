//! The pages on objects.

use crate::routes::MenuSection;

pub(super) static SECTION: MenuSection = MenuSection { name: "buckets", routes: &[], files: &[] };
