//! Lists and creates buckets, and aborts their leftover uploads.

use std::collections::BTreeSet;

use http::Method;

use crate::{BucketClient, S3Error, S3Request};

/// The first guess for a server's region. S3 refuses it as a location constraint.
pub const DEFAULT_REGION: &str = "us-east-1";

impl BucketClient {
    /// The names of all buckets of the server, in order.
    ///
    /// # Errors
    /// [`S3Error::Malformed`] also for a virtual-hosted address, whose root lists objects.
    #[runtime::boxed]
    pub async fn list_buckets(&self) -> Result<Vec<String>, S3Error> {
        let mut names = BTreeSet::new();
        let mut tokens = BTreeSet::new();
        let mut request = self.server(Method::GET, "/");
        loop {
            let page = request.element("ListAllMyBucketsResult").await?;
            for list in page.all("Buckets") {
                names.extend(list.all("Bucket").map(|bucket| bucket.at("Name").to_owned()));
            }
            let token = page.at("ContinuationToken");
            if token.is_empty() {
                return Ok(Vec::from_iter(names));
            }
            if !tokens.insert(token.to_owned()) {
                return Err(S3Error::Malformed);
            }
            request = self.server(Method::GET, "/").query("continuation-token", token);
        }
    }

    /// Creates the bucket in the server's region. `prepare` adds headers to the request.
    ///
    /// # Errors
    /// [`S3Error`].
    pub async fn create_bucket(
        &self,
        prepare: impl Fn(S3Request) -> S3Request,
    ) -> Result<(), S3Error> {
        let guess = self.region();
        match prepare(self.creation()).send().await {
            // The document has named the wrong region too.
            Err(_) if self.region() != guess => prepare(self.creation()).send().await.map(drop),
            // A server may take signatures for any region, and buckets only for its own.
            Err(error) if error.mentions("locationconstraint") && guess != DEFAULT_REGION => {
                prepare(self.bucket(Method::PUT)).send().await.map(drop)
            }
            reply => reply.map(drop),
        }
    }

    fn creation(&self) -> S3Request {
        let request = self.bucket(Method::PUT);
        let region = self.region();
        if region == DEFAULT_REGION {
            return request;
        }
        let mut document = xml::Writer::new();
        document.open_root("CreateBucketConfiguration");
        document.text("LocationConstraint", &region);
        document.close("CreateBucketConfiguration");
        request.document(document.finish())
    }

    /// Aborts up to 1,000 unfinished uploads to `key`, also those of other writers.
    ///
    /// # Errors
    /// [`S3Error`].
    #[runtime::boxed]
    pub async fn abort_uploads(&self, key: &str) -> Result<(), S3Error> {
        let request = self.bucket(Method::GET).query("uploads", "").query("prefix", key);
        let listing = request.element("ListMultipartUploadsResult").await?;
        for upload in &listing.children {
            let id = upload.at("UploadId");
            // Without an id, a server might delete the object.
            if upload.at("Key") == key && !id.is_empty() {
                self.object(Method::DELETE, key).query("uploadId", id).answer().await?;
            }
        }
        Ok(())
    }
}
