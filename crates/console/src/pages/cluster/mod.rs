//! The pages on cluster.

use crate::routes::MenuSection;

pub(super) static SECTION: MenuSection = MenuSection { name: "cluster", routes: &[], files: &[] };
