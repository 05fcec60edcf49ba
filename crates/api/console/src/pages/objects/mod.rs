//! The objects of a bucket: the list, the page of one object, uploads, downloads and copies.

mod archive;
mod browse;
mod bulk;
mod changes;
mod content;
mod copying;
mod details;
mod listing;
mod names;
mod offers;
mod scan;
pub(super) mod snapshots;
mod upload;

use http::header::AsHeaderName;
use http::{HeaderMap, Method};
use types::UnixMillis;

use super::buckets::actions;
use crate::faces::{FaceCall, FaceClient};
use crate::files::embed;
use crate::problem::Problem;
use crate::reply::Link;
use crate::routes::Audience::SignedIn;
use crate::routes::{FormAction, MenuSection, Route};
use crate::visit::Visit;

/// The forms without a notice answer a script, or with a file or a page of their own.
const LIST: &[FormAction] = actions! {
    "CreateFolder" "The folder was created." browse::create_folder;
    "ScanObjects" "" browse::scan;
    "MeasureFolders" "" bulk::measure;
    "DeleteObjects" "The selection was deleted." bulk::delete;
    "UndeleteObjects" "The object is back." bulk::undelete;
    "DownloadSelection" "" archive::of_selection;
    "BeginUpload" "" upload::begin;
    "FinishUpload" "" upload::finish;
    "CancelUpload" "" upload::cancel;
    "ListTargetBuckets" "" copying::targets::buckets;
    "ListTargetFolders" "" copying::targets::folders;
    "PlanCopies" "" copying::plan::next;
    "CopyOneObject" "The object was copied to this place." copying::transfer::copy;
    "MoveOneObject" "The object was moved to this place." copying::transfer::relocate;
};

const DETAILS: &[FormAction] = actions! {
    "ShareObject" "" details::share;
    "DeleteObject" "The object was deleted." changes::delete;
    "UndeleteObject" "The object is back." bulk::undelete;
    "DeleteVersion" "The version was deleted." changes::delete_version;
    "RestoreVersion" "A copy of the old version is now the current one." copying::transfer::restore_version;
    "SetObjectTag" "The tag was saved." changes::set_tag;
    "DeleteObjectTag" "The tag was deleted." changes::delete_tag;
    "SetRetention" "The retention was saved." changes::set_retention;
    "SetLegalHold" "The legal hold was saved." changes::set_legal_hold;
};

pub(super) static SECTION: MenuSection = MenuSection {
    name: "buckets",
    routes: &[
        Route::page("/buckets/{bucket}", "Objects", SignedIn, |v| Box::pin(browse::show(v)), LIST),
        Route::page(
            "/buckets/{bucket}/object",
            "Object",
            SignedIn,
            |visit| Box::pin(details::show(visit)),
            DETAILS,
        ),
        Route::endpoint(Method::PUT, "/buckets/{bucket}/upload", "Upload", |visit| {
            Box::pin(upload::put(visit))
        }),
        Route::endpoint(Method::GET, "/buckets/{bucket}/download", "Download", |visit| {
            Box::pin(content::download(visit))
        }),
        Route::endpoint(Method::GET, "/buckets/{bucket}/preview", "Preview", |visit| {
            Box::pin(content::preview(visit))
        }),
        Route::endpoint(Method::GET, "/buckets/{bucket}/zip", "DownloadFolder", |visit| {
            Box::pin(archive::of_folder(visit))
        }),
    ],
    files: embed![
        "templates/objects/browse.html",
        "templates/objects/copying.html",
        "templates/objects/details.html",
        "templates/objects/dialogs.html",
        "templates/objects/listing.html",
        "templates/objects/parts.html",
        "templates/objects/versions.html",
        "assets/copies.js",
        "assets/copying.js",
        "assets/destination.js",
        "assets/objects.css",
        "assets/outcome.js",
        "assets/requests.js",
        "assets/scan.js",
        "assets/selection.js",
        "assets/transfer.js",
        "assets/uploads.js",
    ],
};

/// The object that a URL names.
struct NamedObject<'a> {
    client: FaceClient,
    bucket: &'a str,
    key: &'a str,
    /// Empty for the current version.
    version: &'a str,
    /// Empty outside a snapshot.
    snapshot: &'a str,
}

impl<'a> NamedObject<'a> {
    fn of(visit: &'a Visit) -> Result<Self, Problem> {
        let query = &visit.query;
        let current = Self::current(visit, visit.path.text("bucket"), query.text("key"))?;
        Ok(Self { version: query.text("version"), snapshot: query.text("snapshot"), ..current })
    }

    fn current(visit: &Visit, bucket: &'a str, key: &'a str) -> Result<Self, Problem> {
        Ok(Self { client: visit.client()?, bucket, key, version: "", snapshot: "" })
    }

    fn call(&self, method: Method) -> Result<FaceCall<'_>, Problem> {
        let call = self.client.object(method, self.bucket, self.key)?;
        Ok(snapshots::reading(call.query("versionId", self.version), self.snapshot))
    }

    /// The reply has the tags in `x-amz-tagging`, if the visitor may read them.
    fn head_with_tags(&self) -> Result<FaceCall<'_>, Problem> {
        Ok(self.call(Method::HEAD)?.header("x-amz-tagging-directive", "ACCESS"))
    }

    /// The page of the current version.
    fn link(&self) -> Link {
        Link::to(["buckets", self.bucket, "object"]).with("key", self.key)
    }

    fn folder_link(&self) -> Link {
        browse::link(self.bucket, names::split_name(self.key).0)
    }
}

fn header_text(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

fn modified_ms(reply: &HeaderMap) -> Option<i64> {
    let at = UnixMillis::parse_rfc2822(header_text(reply, "last-modified")?)?;
    at.0.try_into().ok()
}
