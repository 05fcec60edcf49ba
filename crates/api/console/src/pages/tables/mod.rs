//! The pages on tables: their list, their items, PartiQL and their settings. All speak DynamoDB's API.

mod browse;
mod grid;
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
    "CreateIndex" "The index was created. It answers once it has read all items." settings::create_index;
    "DeleteIndex" "The index was deleted." settings::delete_index;
    "SetTimeToLive" "The time to live was saved." settings::set_time_to_live;
    "SetTableRecovery" "Point-in-time recovery was saved." recovery::set;
    "RestoreTableToTime" "The new table is being filled." recovery::restore_to_time;
    "CreateTableBackup" "The backup has begun." recovery::create_backup;
    "RestoreTableBackup" "The new table is being filled." recovery::restore_backup;
    "DeleteTableBackup" "The backup was deleted." recovery::delete_backup;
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
    ],
};
