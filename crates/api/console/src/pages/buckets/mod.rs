//! The list of buckets, the page that has all settings of a bucket, and the page of who can reach it.

mod access;
mod access_log;
mod cors;
pub(super) mod encryption;
mod event_rules;
mod event_targets;
mod feeds;
mod general;
mod lifecycle;
mod list;
pub(super) mod listing;
mod permissions;
mod policy;
mod settings;
mod snapshots;
mod statements;
pub(super) mod stored;

use crate::files::embed;
use crate::routes::Audience::SignedIn;
use crate::routes::{FormAction, MenuSection, Route};

/// A table of forms: name, notice and handler.
macro_rules! actions {
    ($($name:literal $notice:literal $handler:path;)*) => {
        &[$($crate::routes::FormAction::new($name, $notice, |visit| Box::pin($handler(visit)))),*]
    };
}
pub(super) use actions;

const LIST: &[FormAction] = actions! {
    "CreateBucket" "The bucket was created." list::create;
};

const SETTINGS: &[FormAction] = actions! {
    "EnableVersioning" "Versioning is on." general::enable_versioning;
    "SuspendVersioning" "Versioning is suspended." general::suspend_versioning;
    "SetObjectLock" "Object lock is on, and its default was saved." general::set_lock;
    "TakeSnapshot" "The snapshot was taken." snapshots::take;
    "ForkSnapshot" "The fork was created." snapshots::fork;
    "DeleteSnapshot" "The snapshot was deleted." snapshots::delete;
    "SaveLifecycleRule" "The lifecycle rule was saved." lifecycle::save;
    "DeleteLifecycleRule" "The lifecycle rule was deleted." lifecycle::delete;
    "AllowPublicRead" "Anyone can now read these objects." access::allow_reading;
    "EndPublicRead" "The policy no longer has this public prefix." access::end_reading;
    "MakeBucketPrivate" "The bucket is private." access::make_private;
    "SaveBucketPolicy" "The bucket policy was saved." access::save_policy;
    "SetPublicAccessBlock" "The public access block was saved." access::set_block;
    "SaveCorsRule" "The CORS rule was saved." cors::save;
    "DeleteCorsRule" "The CORS rule was deleted." cors::delete;
    "AddEventRule" "The bucket now sends these events." event_rules::add;
    "DeleteEventRule" "The rule for events was deleted." event_rules::delete;
    "CreateEventQueue" "The queue is ready. Add a rule to send events to it." event_rules::create_queue;
    "CreateWebhook" "The webhook was created." event_rules::create_webhook;
    "SetBucketEncryption" "The default encryption was saved." encryption::save;
    "EnableAccessLog" "The access log is on." access_log::enable;
    "DisableAccessLog" "The access log is off." access_log::disable;
    "SetBucketTag" "The tag was saved." general::set_tag;
    "DeleteBucketTag" "The tag was deleted." general::delete_tag;
    "SetBucketQuota" "The quota was saved." general::set_quota;
    "DeleteBucket" "The bucket was deleted." general::delete_bucket;
};

pub(super) static SECTION: MenuSection = MenuSection {
    name: "buckets",
    routes: &[
        Route::page("/buckets", "Buckets", SignedIn, |visit| Box::pin(list::show(visit)), LIST),
        Route::page(
            "/buckets/{bucket}/settings",
            "BucketSettings",
            SignedIn,
            |visit| Box::pin(settings::show(visit)),
            SETTINGS,
        ),
        Route::page(
            "/buckets/{bucket}/permissions",
            "BucketPermissions",
            SignedIn,
            |visit| Box::pin(permissions::show(visit)),
            &[],
        ),
    ],
    files: embed![
        "templates/buckets/list.html",
        "templates/buckets/parts.html",
        "templates/buckets/settings.html",
        "templates/buckets/access.html",
        "templates/buckets/versions.html",
        "templates/buckets/snapshots.html",
        "templates/buckets/lifecycle.html",
        "templates/buckets/cors.html",
        "templates/buckets/feeds.html",
        "templates/buckets/webhook.html",
        "templates/buckets/protection.html",
        "templates/buckets/permissions.html",
        "assets/buckets.css",
    ],
};
