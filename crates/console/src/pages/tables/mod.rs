//! The pages on tables.

use crate::routes::MenuSection;

pub(super) static SECTION: MenuSection = MenuSection { name: "tables", routes: &[], files: &[] };
