//! The pages on usage.

use crate::routes::MenuSection;

pub(super) static SECTION: MenuSection = MenuSection { name: "usage", routes: &[], files: &[] };
