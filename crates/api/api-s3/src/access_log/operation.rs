//! The names that AWS's access logs give to requests, such as `REST.GET.OBJECT`. A request has one before it is routed.

use http::Method;
use http::request::Parts;

use super::RequestDoor;
use crate::address::Target;
use crate::query::Query;

/// The sub-resources, and their names on a bucket. The first that a request has names it.
const SUBRESOURCES: [(&str, &str); 32] = [
    ("uploadId", "UPLOAD"),
    ("uploads", "UPLOADS"),
    ("accelerate", "ACCELERATE"),
    ("acl", "ACL"),
    ("analytics", "ANALYTICS"),
    ("attributes", "OBJECT_ATTRIBUTES"),
    ("bundle", "BUNDLE"),
    ("cors", "CORS"),
    ("delete", "MULTI_OBJECT_DELETE"),
    ("encryption", "ENCRYPTION"),
    ("intelligent-tiering", "INTELLIGENT_TIERING"),
    ("inventory", "INVENTORY"),
    ("legal-hold", "OBJECT_LOCK_LEGALHOLD"),
    ("lifecycle", "LIFECYCLE"),
    ("location", "LOCATION"),
    ("logging", "LOGGING_STATUS"),
    ("metrics", "METRICS"),
    ("notification", "NOTIFICATION"),
    ("object-lock", "OBJECT_LOCK_CONFIGURATION"),
    ("ownershipControls", "OWNERSHIP_CONTROLS"),
    ("policy", "BUCKETPOLICY"),
    ("policyStatus", "POLICY_STATUS"),
    ("publicAccessBlock", "PUBLIC_ACCESS_BLOCK"),
    ("replication", "REPLICATION"),
    ("requestPayment", "REQUEST_PAYMENT"),
    ("restore", "RESTORE"),
    ("retention", "OBJECT_LOCK_RETENTION"),
    ("select", "SELECT"),
    ("tagging", "TAGGING"),
    ("versioning", "VERSIONING"),
    ("versions", "BUCKETVERSIONS"),
    ("website", "WEBSITE"),
];

pub(super) fn is_copy(head: &Parts) -> bool {
    head.headers.contains_key("x-amz-copy-source")
}

pub(super) fn name(head: &Parts, door: RequestDoor<'_>, target: &Target) -> String {
    let (method, is_object) = (&head.method, target.key().is_some());
    let query = Query::parse(head.uri.query()).ok();
    let has = |name: &str| query.as_ref().is_some_and(|query| query.has(name));
    let subresource = SUBRESOURCES.iter().find(|(name, _)| has(name)).map(|(_, kind)| *kind);
    let kind = match (door, subresource) {
        _ if method == Method::OPTIONS => "PREFLIGHT",
        (RequestDoor::Website, _) => "OBJECT",
        (_, Some("UPLOAD")) if method == Method::PUT => "PART",
        (_, Some("TAGGING")) if is_object => "OBJECT_TAGGING",
        (_, Some(kind)) => kind,
        (_, None) if is_object || method == Method::POST => "OBJECT",
        (_, None) => "BUCKET",
    };
    match door {
        RequestDoor::Website => format!("WEBSITE.{method}.{kind}"),
        RequestDoor::Rest(_) if method == Method::PUT && is_copy(head) => {
            format!("REST.COPY.{kind}")
        }
        RequestDoor::Rest(_) => format!("REST.{method}.{kind}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::Domains;

    #[test]
    fn requests_have_aws_names() {
        for (method, uri, expected) in [
            ("GET", "/abc?list-type=2", "REST.GET.BUCKET"),
            ("HEAD", "/abc/k?partNumber=1", "REST.HEAD.OBJECT"),
            ("PUT", "/abc/k?partNumber=1&uploadId=u", "REST.PUT.PART"),
            ("POST", "/abc/k?uploadId=u", "REST.POST.UPLOAD"),
            ("POST", "/abc", "REST.POST.OBJECT"),
            ("GET", "/abc/k?tagging", "REST.GET.OBJECT_TAGGING"),
            ("OPTIONS", "/abc/k?acl", "REST.OPTIONS.PREFLIGHT"),
        ] {
            let request = http::Request::builder().method(method).uri(uri).body(());
            let (head, ()) = request.expect(uri).into_parts();
            let target = Target::resolve("", head.uri.path(), &Domains::new(&[])).expect(uri);
            assert_eq!(name(&head, RequestDoor::Rest(""), &target), expected);
        }
    }
}
