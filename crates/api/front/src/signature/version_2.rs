//! Signature Version 2: in the header of old clients, and in the query of a URL, which boto3, aws-cli 1 and AWS's SDK 2 for JavaScript make for any endpoint that is not AWS's.
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/RESTAuthentication.html>
//!
//! It covers the method, the bucket and the key, the sub-resources and `response-*` parameters of [`SIGNED_PARAMETERS`], `Content-Type`, `Content-MD5`
//! and every `x-amz-*` header. Nothing else of a request is signed: the caller must not let another parameter decide anything.

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, header};
use tenancy::Secret;

/// Query parameters that the signature covers, in the order in which it takes them.
pub const SIGNED_PARAMETERS: [&str; 35] = [
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "defaultObjectAcl",
    "delete",
    "inventory",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "replication",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "restore",
    "select",
    "select-type",
    "storageClass",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// What is signed of a request.
#[derive(Clone, Copy, Debug)]
pub struct Signed<'a> {
    /// The method.
    pub method: &'a str,
    /// The bucket, when the host names it.
    pub host_bucket: Option<&'a str>,
    /// The path as it was sent, still encoded.
    pub path: &'a str,
    /// Name and value of each query parameter, decoded.
    pub query: &'a [(&'a str, &'a str)],
    /// The headers, with those that the query stands for.
    pub headers: &'a HeaderMap,
    /// `Expires` of a URL, or the header `Date`; empty when `x-amz-date` dates the request.
    pub expires: &'a str,
}

impl Signed<'_> {
    /// The text that is signed. `None` when a header that belongs to it is not UTF-8.
    pub fn text(&self) -> Option<String> {
        let only = |name| match self.headers.get(name) {
            Some(value) => std::str::from_utf8(value.as_bytes()).ok().map(str::trim),
            None => Some(""),
        };
        let (md5, kind) =
            (only(header::HeaderName::from_static("content-md5"))?, only(header::CONTENT_TYPE)?);
        let mut text = [self.method, md5, kind, self.expires, ""].join("\n");
        let mut amz = BTreeMap::<&str, Vec<&str>>::new();
        for (name, value) in self.headers {
            if name.as_str().starts_with("x-amz-") {
                let value = std::str::from_utf8(value.as_bytes()).ok()?;
                amz.entry(name.as_str()).or_default().push(value.trim());
            }
        }
        for (name, values) in amz {
            text.extend([name, ":", values.join(",").as_str(), "\n"]);
        }
        if let Some(bucket) = self.host_bucket {
            text.extend(["/", bucket]);
        }
        text.push_str(self.path);
        let mut separator = "?";
        for signed in SIGNED_PARAMETERS {
            for &(name, value) in self.query.iter().filter(|(name, _)| *name == signed) {
                text.extend([separator, name]);
                if !value.is_empty() {
                    text.extend(["=", value]);
                }
                separator = "&";
            }
        }
        Some(text)
    }
}

/// Whether `secret` has made `signature`, which is in Base64, for this text. The comparison takes the same time wherever they differ.
pub(super) fn is_signature(signature: &str, text: &str, secret: &Secret) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.expose().as_bytes());
    STANDARD.decode(signature).is_ok_and(|tag| hmac::verify(&key, text.as_bytes(), &tag).is_ok())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn text(signed: Signed<'_>) -> String {
        signed.text().expect("a text")
    }

    #[test]
    fn parameters_are_in_their_order() {
        assert!(SIGNED_PARAMETERS.is_sorted());
    }

    #[test]
    fn the_example_of_aws() {
        let signed = Signed {
            method: "GET",
            host_bucket: Some("awsexamplebucket1"),
            path: "/photos/puppy.jpg",
            query: &[],
            headers: &HeaderMap::new(),
            expires: "1175139620",
        };
        let text = text(signed);
        assert_eq!(text, "GET\n\n\n1175139620\n/awsexamplebucket1/photos/puppy.jpg");
        // Made with Python's hmac, from AWS's example keys.
        const SIGNATURE: [u8; 20] = [
            0xd4, 0xda, 0x38, 0x9a, 0xae, 0x44, 0x4d, 0xfd, 0x36, 0xcf, 0xc6, 0x9e, 0xb7, 0xdb,
            0xe8, 0xcb, 0xa8, 0x2e, 0x8b, 0xa1,
        ];
        let signature = STANDARD.encode(SIGNATURE);
        let secret = Secret::new("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY");
        assert!(is_signature(&signature, &text, &secret));
        assert!(!is_signature(&signature, &text, &Secret::new("another")));
        assert!(!is_signature(&signature, &text.replace("puppy", "kitten"), &secret));
        assert!(!is_signature(&STANDARD.encode(&SIGNATURE[..19]), &text, &secret));
        assert!(!is_signature("", &text, &secret));
    }

    #[test]
    fn headers_and_parameters_are_covered() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("x-amz-meta-b", " two "),
            ("x-amz-meta-a", "1"),
            ("x-amz-meta-a", "2"),
            ("content-type", "text/plain"),
            ("content-md5", "md5"),
            ("range", "bytes=0-1"),
        ] {
            headers.append(name, HeaderValue::from_static(value));
        }
        let signed = Signed {
            method: "PUT",
            host_bucket: None,
            path: "/bucket/a%20b",
            query: &[
                ("uploadId", "u"),
                ("x-id", "UploadPart"),
                ("uploads", ""),
                ("partNumber", "1"),
                ("response-content-type", "a/b; c"),
            ],
            headers: &headers,
            expires: "5",
        };
        let expected = "PUT\nmd5\ntext/plain\n5\nx-amz-meta-a:1,2\nx-amz-meta-b:two\n\
                        /bucket/a%20b?partNumber=1&response-content-type=a/b; c&uploadId=u&uploads";
        assert_eq!(text(signed), expected);
    }
}
