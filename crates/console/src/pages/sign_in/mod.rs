//! The pages on sign_in.

use crate::routes::MenuSection;

pub(super) static SECTION: MenuSection = MenuSection { name: "sign_in", routes: &[], files: &[] };
