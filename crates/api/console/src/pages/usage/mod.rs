//! The pages on usage, costs and advice.

mod advice;
mod chart;
mod costs;
mod overview;
mod scope;
mod timeline;

use crate::files::embed;
use crate::routes::Audience::SignedIn;
use crate::routes::{MenuSection, Route};

pub(super) static SECTION: MenuSection = MenuSection {
    name: "usage",
    routes: &[
        Route::page("/usage", "Usage", SignedIn, |v| Box::pin(overview::show(v)), &[]),
        Route::page("/usage/costs", "Costs", SignedIn, |v| Box::pin(costs::show(v)), &[]),
        Route::page("/usage/export", "CostsFile", SignedIn, |v| Box::pin(costs::export(v)), &[]),
        Route::page("/usage/advice", "Advice", SignedIn, |v| Box::pin(advice::show(v)), &[]),
    ],
    files: embed![
        "templates/usage/parts.html",
        "templates/usage/chart.html",
        "templates/usage/overview.html",
        "templates/usage/costs.html",
        "templates/usage/advice.html",
        "templates/usage/denied.html",
        "assets/usage.css",
    ],
};
