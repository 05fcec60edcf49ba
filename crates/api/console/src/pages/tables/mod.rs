//! The pages on tables: their list, their items, PartiQL, their settings, and their backups, exports and imports. All speak DynamoDB's API.

mod backups;
mod browse;
mod exports;
mod filter;
mod grid;
mod history;
mod imports;
mod item;
mod item_text;
mod list;
mod partiql;
mod recovery;
mod settings;
mod shape;

use super::buckets::actions;
use crate::files::embed;
use crate::routes::Audience::SignedIn;
use crate::routes::{FormAction, MenuSection, Route};

const LIST: &[FormAction] = actions! {
    "CreateTable" "The table was created." list::create;
};

const BACKUPS: &[FormAction] = actions! {
    "BackUpChosenTable" "The backup has started." backups::create_of_chosen;
    "RestoreTableBackup" "The restore has started." backups::restore;
    "DeleteTableBackup" "The backup was deleted." backups::delete;
};

const EXPORTS: &[FormAction] = actions! {
    "ExportTable" "The export has started." exports::create;
};

const IMPORT: &[FormAction] = actions! {
    "ImportTable" "The import has started." imports::create;
};

const NEW_ITEM: &[FormAction] = actions! {
    "CreateItem" "The item was created." item::create;
};

const ITEM: &[FormAction] = actions! {
    "SaveItem" "The item was saved." item::save;
    "DeleteItem" "The item was deleted." item::delete;
};

const PARTIQL: &[FormAction] = actions! {
    "RunStatement" "The statement ran." partiql::run;
};

const SETTINGS: &[FormAction] = actions! {
    "CreateIndex" "The index was created. You can query it once it is built." settings::create_index;
    "DeleteIndex" "The index was deleted." settings::delete_index;
    "SetTimeToLive" "The time to live was saved." settings::set_time_to_live;
    "SetTableRecovery" "Point-in-time recovery was saved." recovery::set;
    "RestoreTableToTime" "The restore has started." recovery::restore_to_time;
    "CreateTableBackup" "The backup has started." backups::create;
    "SetTableProtection" "The deletion protection was saved." settings::set_protection;
    "DeleteTable" "The table was deleted." settings::delete_table;
};

macro_rules! page {
    ($path:literal, $name:literal, $handler:path, $actions:expr) => {
        Route::page($path, $name, SignedIn, |visit| Box::pin($handler(visit)), $actions)
    };
}

pub(super) static SECTION: MenuSection = MenuSection {
    name: "tables",
    routes: &[
        page!("/tables", "Tables", list::show, LIST),
        // No table can have the name `-`.
        page!("/tables/-/backups", "TableBackups", backups::show, BACKUPS),
        page!("/tables/-/exports", "TableExports", exports::show, EXPORTS),
        page!("/tables/-/imports", "TableImports", imports::show, &[]),
        page!("/tables/-/import", "NewTableImport", imports::show_form, IMPORT),
        page!("/tables/{table}", "TableItems", browse::show, &[]),
        page!("/tables/{table}/new", "NewTableItem", item::show_new, NEW_ITEM),
        page!("/tables/{table}/item", "TableItem", item::show, ITEM),
        page!("/tables/{table}/partiql", "TablePartiql", partiql::show, PARTIQL),
        page!("/tables/{table}/settings", "TableSettings", settings::show, SETTINGS),
    ],
    files: embed![
        "templates/tables/list.html",
        "templates/tables/parts.html",
        "templates/tables/frame.html",
        "templates/tables/browse.html",
        "templates/tables/item.html",
        "templates/tables/partiql.html",
        "templates/tables/settings.html",
        "templates/tables/recovery.html",
        "templates/tables/section.html",
        "templates/tables/transfers.html",
        "templates/tables/backups.html",
        "templates/tables/exports.html",
        "templates/tables/imports.html",
        "templates/tables/import.html",
        "templates/moment.html",
        "assets/tables.css",
        "assets/moment.js",
    ],
};
