//! Access control lists in headers and documents, and the limits that a bucket's sharing sets on them.
//!
//! The canonical id of a tenant is the twelve digits of its account.

use http::HeaderMap;
use tenancy::EmailAddress;
use tenancy::policy::acl::{Acl, GRANTS_MAX, Grant, Grantee, ObjectOwnership, Permission};
use tenancy::sharing::BucketSharing;
use types::AccountId;
use xml::{Element, Writer};

use crate::address::clip;
use crate::call::{Call, check_checksum};
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::{checksum_value, only_header};
use crate::mapping;
use crate::reply::Reply;

const HEADER: &str = "x-amz-acl";
/// Room for [`GRANTS_MAX`] grants with display names and indentation.
const DOCUMENT_MAX_BYTES: usize = 64 * 1024;
/// AWS's canonical id for the owner of an object that an anonymous caller wrote.
const ANONYMOUS_ID: &str = "65a011a29cdf8ec533ec3d1ccaae921c";

/// Each permission with its word in documents and its header.
const PERMISSIONS: [(Permission, &str, &str); 5] = [
    (Permission::Read, "READ", "x-amz-grant-read"),
    (Permission::Write, "WRITE", "x-amz-grant-write"),
    (Permission::ReadAcp, "READ_ACP", "x-amz-grant-read-acp"),
    (Permission::WriteAcp, "WRITE_ACP", "x-amz-grant-write-acp"),
    (Permission::FullControl, "FULL_CONTROL", "x-amz-grant-full-control"),
];

const GROUPS: [(Grantee, &str); 3] = [
    (Grantee::AllUsers, "http://acs.amazonaws.com/groups/global/AllUsers"),
    (Grantee::AuthenticatedUsers, "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"),
    (Grantee::LogDelivery, "http://acs.amazonaws.com/groups/s3/LogDelivery"),
];

/// The grants that a canned ACL adds to the owner's full control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CannedAcl {
    Private,
    Group(Grantee, &'static [Permission]),
    BucketOwner(Permission),
}

const CANNED: [(&str, CannedAcl); 8] = {
    use CannedAcl::{BucketOwner, Group, Private};
    use Permission::{FullControl, Read, ReadAcp, Write};
    [
        ("private", Private),
        // Its grantee is Amazon EC2, which does not exist here.
        ("aws-exec-read", Private),
        ("public-read", Group(Grantee::AllUsers, &[Read])),
        ("public-read-write", Group(Grantee::AllUsers, &[Read, Write])),
        ("authenticated-read", Group(Grantee::AuthenticatedUsers, &[Read])),
        ("log-delivery-write", Group(Grantee::LogDelivery, &[Write, ReadAcp])),
        ("bucket-owner-read", BucketOwner(Read)),
        ("bucket-owner-full-control", BucketOwner(FullControl)),
    ]
};

/// An ACL as a request states it. The owner of the resource completes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RequestedAcl {
    /// `x-amz-acl`.
    Canned(CannedAcl),
    /// `x-amz-grant-*`, or a document with the id of the owner that it names.
    Explicit { owner: Option<String>, grants: RequestedGrants },
}

/// The grants of a request: at most [`GRANTS_MAX`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestedGrants {
    resolved: Vec<Grant>,
    by_email: Vec<(EmailAddress, Permission)>,
}

/// A grantee as a request names it.
enum GranteeName {
    Resolved(Grantee),
    Email(EmailAddress),
}

impl From<Vec<Grant>> for RequestedGrants {
    fn from(resolved: Vec<Grant>) -> Self {
        Self { resolved, by_email: Vec::new() }
    }
}

impl RequestedGrants {
    fn len(&self) -> usize {
        self.resolved.len() + self.by_email.len()
    }

    fn add(&mut self, grantee: GranteeName, permission: Permission) -> ApiResult<()> {
        if self.len() == GRANTS_MAX {
            let message = format!("An ACL can have at most {GRANTS_MAX} grants.");
            return Err(ApiError::with(Code::MalformedAcl, message));
        }
        match grantee {
            GranteeName::Resolved(grantee) => self.resolved.push(Grant { grantee, permission }),
            GranteeName::Email(email) => self.by_email.push((email, permission)),
        }
        Ok(())
    }

    /// Replaces each e-mail address by its tenant's account. The answer reveals the tenants' addresses, so authorize the ACL first.
    pub(crate) async fn resolve(self, call: &Call) -> ApiResult<Vec<Grant>> {
        let mut grants = self.resolved;
        for (email, permission) in self.by_email {
            let found = Box::pin(call.shared.config.gate.tenant_with_email(&email)).await;
            let found = found.map_err(mapping::refusal)?;
            let account = found.ok_or_else(|| unresolvable(&email.to_string()))?;
            grants.push(Grant { grantee: Grantee::Account(account), permission });
        }
        Ok(grants)
    }
}

impl RequestedAcl {
    /// Reads `x-amz-acl` or `x-amz-grant-*`.
    pub(crate) fn from_headers(headers: &HeaderMap) -> ApiResult<Option<Self>> {
        let mut grants = RequestedGrants::default();
        for (permission, _, header) in PERMISSIONS {
            for value in headers.get_all(header) {
                for text in value.to_str().unwrap_or_default().split(',') {
                    grants.add(header_grantee(header, text)?, permission)?;
                }
            }
        }
        match (only_header(headers, HEADER)?.filter(|name| !name.is_empty()), grants.len() == 0) {
            (None, true) => Ok(None),
            (None, false) => Ok(Some(Self::Explicit { owner: None, grants })),
            (Some(_), false) => Err(ApiError::with(
                Code::InvalidRequest,
                "Specifying both Canned ACLs and Header Grants is not allowed",
            )),
            (Some(name), true) => {
                let found = CANNED.iter().find(|(known, _)| *known == name);
                let unknown =
                    || ApiError::argument(HEADER, clip(name), "There is no such canned ACL.");
                Ok(Some(Self::Canned(found.ok_or_else(unknown)?.1)))
            }
        }
    }

    /// Reads the ACL of PutBucketAcl or PutObjectAcl from the headers or the body, and checks it against `sharing`. Authorize first.
    pub(crate) async fn of_replacement(call: &mut Call, sharing: BucketSharing) -> ApiResult<Self> {
        if sharing.ownership == ObjectOwnership::BucketOwnerEnforced {
            return Err(not_supported());
        }
        call.note_new_acl();
        let requested = Self::read(call).await?.resolve_emails(call).await?;
        requested.check_grantees(call, sharing).await?;
        Ok(requested)
    }

    /// Whether it needs [`Self::resolve_emails`].
    pub(crate) fn has_emails(&self) -> bool {
        matches!(self, Self::Explicit { grants, .. } if !grants.by_email.is_empty())
    }

    /// See [`RequestedGrants::resolve`].
    pub(crate) async fn resolve_emails(self, call: &Call) -> ApiResult<Self> {
        let Self::Explicit { owner, grants } = self else { return Ok(self) };
        Ok(Self::Explicit { owner, grants: grants.resolve(call).await?.into() })
    }

    /// Reads the one ACL that an object under enforced ownership takes: the document that GetObjectAcl gives. `s3cmd cp` sends it back.
    pub(crate) async fn of_restatement(call: &mut Call, owner: AccountId) -> ApiResult<Self> {
        if Self::from_headers(&call.headers)?.is_some() {
            return Err(not_supported());
        }
        let requested = Self::read(call).await?;
        let is_same =
            requested.to_acl(Some(owner), owner).is_ok_and(|it| it == Acl::private(owner));
        if is_same { Ok(requested) } else { Err(not_supported()) }
    }

    async fn read(call: &mut Call) -> ApiResult<Self> {
        let in_headers = Self::from_headers(&call.headers)?;
        let verify = |headers: &HeaderMap, bytes: &[u8]| {
            checksum_value(headers)?.map_or(Ok(()), |declared| check_checksum(&declared, bytes))
        };
        let document = call.document("AccessControlPolicy", DOCUMENT_MAX_BYTES, verify).await;
        let document = document.map_err(|error| match error.code() {
            Code::MalformedXml => Code::MalformedAcl.into(),
            _ => error,
        })?;
        match (in_headers, document) {
            (Some(requested), None) => Ok(requested),
            (None, Some(document)) => Self::from_document(&document),
            (Some(_), Some(_)) => Err(Code::UnexpectedContent.into()),
            (None, None) => {
                let error = ApiError::new(Code::MissingSecurityHeader);
                Err(error.detail("MissingHeaderName", HEADER))
            }
        }
    }

    fn from_document(root: &Element) -> ApiResult<Self> {
        let (mut owner, mut list) = (None, None);
        for child in &root.children {
            let earlier = match child.name.as_str() {
                "Owner" => owner.replace(child),
                "AccessControlList" => list.replace(child),
                _ => Some(child),
            };
            if earlier.is_some() {
                return Err(Code::MalformedAcl.into());
            }
        }
        let owner = owner.map(|owner| field(owner, "ID")).transpose()?.flatten().map(str::to_owned);
        Ok(Self::Explicit { owner, grants: read_grants(list.ok_or(Code::MalformedAcl)?)? })
    }

    /// Refuses public grants under `BlockPublicAcls`, and grants to tenants that do not exist.
    pub(crate) async fn check_grantees(
        &self,
        call: &Call,
        sharing: BucketSharing,
    ) -> ApiResult<()> {
        if sharing.block.blocks_acls && self.is_public() {
            let message = "Access Denied: the setting BlockPublicAcls of the bucket or its tenant refuses public ACLs.";
            return Err(ApiError::with(Code::AccessDenied, message));
        }
        let Self::Explicit { grants, .. } = self else { return Ok(()) };
        for grant in &grants.resolved {
            let Grantee::Account(account) = grant.grantee else { continue };
            if !call.shared.config.gate.has_tenant(account).await.map_err(mapping::refusal)? {
                return Err(invalid_id(&account.to_string()));
            }
        }
        Ok(())
    }

    /// Whether it grants anything to all users or to all authenticated users.
    pub(crate) fn is_public(&self) -> bool {
        match self {
            Self::Canned(CannedAcl::Group(group, _)) => group.is_public(),
            Self::Canned(_) => false,
            Self::Explicit { grants, .. } => {
                grants.resolved.iter().any(|grant| grant.grantee.is_public())
            }
        }
    }

    /// The ACL of a resource of `owner` in a bucket of `bucket_owner`. Refuses a document that names another owner, and
    /// unresolved e-mail addresses, which only a bucket without ACLs leaves.
    pub(crate) fn to_acl(
        &self,
        owner: Option<AccountId>,
        bucket_owner: AccountId,
    ) -> ApiResult<Acl> {
        let to_account =
            |account, permission| Grant { grantee: Grantee::Account(account), permission };
        let mut grants = match self {
            Self::Explicit { owner: Some(id), .. } if *id != canonical_id(owner) => {
                let message = "Access Denied: an ACL cannot change the owner.";
                return Err(ApiError::with(Code::AccessDenied, message));
            }
            Self::Explicit { .. } if self.has_emails() => return Err(not_supported()),
            Self::Explicit { grants, .. } => {
                return Ok(Acl { owner, grants: grants.resolved.clone() });
            }
            Self::Canned(CannedAcl::Group(grantee, permissions)) => permissions
                .iter()
                .map(|&permission| Grant { grantee: *grantee, permission })
                .collect(),
            Self::Canned(_) => Vec::new(),
        };
        grants.extend(owner.map(|owner| to_account(owner, Permission::FullControl)));
        if let Self::Canned(CannedAcl::BucketOwner(permission)) = self
            && owner != Some(bucket_owner)
        {
            grants.push(to_account(bucket_owner, *permission));
        }
        Ok(Acl { owner, grants })
    }
}

/// The error for an ACL on a bucket whose ownership is enforced.
pub(crate) fn not_supported() -> ApiError {
    ApiError::new(Code::AccessControlListNotSupported)
}

/// Reads `id="…"`, `uri="…"` or `emailAddress="…"`; the quotes are optional.
fn header_grantee(header: &'static str, text: &str) -> ApiResult<GranteeName> {
    let (kind, value) = text.split_once('=').unwrap_or_default();
    let value = value.trim().trim_matches('"');
    match kind.trim().to_ascii_lowercase().as_str() {
        "id" => account(value),
        "uri" => group(value),
        "emailaddress" => email(value),
        _ => Err(ApiError::argument(
            header,
            clip(text),
            "A grantee must be id=\"…\", uri=\"…\" or emailAddress=\"…\".",
        )),
    }
}

fn account(id: &str) -> ApiResult<GranteeName> {
    id.parse().map(Grantee::Account).map(GranteeName::Resolved).map_err(|_| invalid_id(id))
}

fn email(address: &str) -> ApiResult<GranteeName> {
    address.parse().map(GranteeName::Email).map_err(|_| unresolvable(address))
}

fn invalid_id(id: &str) -> ApiError {
    let message = "Invalid id. Use the twelve digits of a tenant's account.";
    ApiError::argument("CanonicalUser/ID", clip(id), message)
}

fn group(uri: &str) -> ApiResult<GranteeName> {
    let found = GROUPS
        .iter()
        .find(|(_, known)| *known == uri)
        .map(|(group, _)| GranteeName::Resolved(*group));
    found.ok_or_else(|| ApiError::argument("Group/URI", clip(uri), "Invalid group uri"))
}

fn unresolvable(address: &str) -> ApiError {
    ApiError::new(Code::UnresolvableGrantByEmailAddress).detail("EmailAddress", clip(address))
}

fn field<'e>(parent: &'e Element, name: &str) -> ApiResult<Option<&'e str>> {
    Ok(parent.only(name).map_err(|_| Code::MalformedAcl)?.map(str::trim))
}

/// Reads an element whose children are `Grant` elements.
pub(crate) fn read_grants(list: &Element) -> ApiResult<RequestedGrants> {
    let mut grants = RequestedGrants::default();
    for grant in &list.children {
        let grantee = grant.children.iter().find(|child| child.name == "Grantee");
        let word = field(grant, "Permission")?;
        let permission = PERMISSIONS.iter().find(|(_, known, _)| Some(*known) == word);
        let ("Grant", 2, Some(grantee), Some(&(permission, ..))) =
            (grant.name.as_str(), grant.children.len(), grantee, permission)
        else {
            return Err(Code::MalformedAcl.into());
        };
        let names =
            (field(grantee, "ID")?, field(grantee, "URI")?, field(grantee, "EmailAddress")?);
        let grantee = match names {
            (Some(id), None, _) => account(id)?,
            (None, Some(uri), None) => group(uri)?,
            (None, None, Some(address)) => email(address)?,
            _ => return Err(Code::MalformedAcl.into()),
        };
        grants.add(grantee, permission)?;
    }
    Ok(grants)
}

fn canonical_id(owner: Option<AccountId>) -> String {
    owner.map_or_else(|| ANONYMOUS_ID.to_owned(), |owner| owner.to_string())
}

fn write_id(xml: &mut Writer, owner: Option<AccountId>) {
    let id = canonical_id(owner);
    xml.text("ID", &id);
    xml.text("DisplayName", &id);
}

/// Writes the element `name` for an owner; `None` is the anonymous one.
pub(crate) fn write_owner(xml: &mut Writer, name: &str, owner: Option<AccountId>) {
    xml.open(name);
    write_id(xml, owner);
    xml.close(name);
}

/// Writes the element `name` with a `Grant` for each grant.
pub(crate) fn write_grants(xml: &mut Writer, name: &str, grants: &[Grant]) {
    xml.open(name);
    for grant in grants {
        xml.open("Grant");
        if let Grantee::Account(account) = grant.grantee {
            xml.open_typed("Grantee", "CanonicalUser");
            write_id(xml, Some(account));
        } else {
            xml.open_typed("Grantee", "Group");
            let group = GROUPS.iter().find(|(group, _)| *group == grant.grantee);
            xml.optional("URI", group.map(|(_, uri)| *uri));
        }
        xml.close("Grantee");
        let permission = PERMISSIONS.iter().find(|(known, ..)| *known == grant.permission);
        xml.optional("Permission", permission.map(|(_, word, _)| *word));
        xml.close("Grant");
    }
    xml.close(name);
}

/// The reply of GetBucketAcl and GetObjectAcl.
pub(crate) fn reply(acl: &Acl) -> Reply {
    Reply::xml(document(acl))
}

fn document(acl: &Acl) -> Vec<u8> {
    let mut xml = Writer::new();
    xml.open_root("AccessControlPolicy");
    write_owner(&mut xml, "Owner", acl.owner);
    write_grants(&mut xml, "AccessControlList", &acl.grants);
    xml.close("AccessControlPolicy");
    xml.finish()
}
