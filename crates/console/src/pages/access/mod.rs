//! The pages on access.

use crate::routes::MenuSection;

pub(super) static SECTION: MenuSection = MenuSection { name: "access", routes: &[], files: &[] };
