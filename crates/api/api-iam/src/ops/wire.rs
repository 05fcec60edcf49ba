//! The parameters and elements that several operations share.

use iam::{EntityKind, EntityRef, Identity, IdentityRecord, Page, PageRequest, PolicyUsage};
use tenancy::action::iam::IamAction;
use tenancy::identity::EntityHead;

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::params::invalid;
use crate::xml::Xml;

const MARKER_MAX_BYTES: usize = 320;

impl Call {
    /// The action that has the operation's name.
    pub(super) fn action(&self) -> ApiResult<IamAction> {
        let unknown = || ApiError::new(Code::ServiceFailure, "The operation has no action.");
        IamAction::of_operation(self.operation).ok_or_else(unknown)
    }

    /// The entity of this kind that the request names.
    pub(super) fn target(&self, kind: EntityKind) -> ApiResult<EntityRef<'_>> {
        let is_by_arn = matches!(kind, EntityKind::Policy | EntityKind::Provider);
        let name = [kind.title(), if is_by_arn { "Arn" } else { "Name" }].concat();
        Ok(kind.named(self.params.required(&name)?))
    }

    pub(super) fn path_prefix(&self) -> &str {
        self.params.get("PathPrefix").unwrap_or("/")
    }

    pub(super) fn page(&self) -> ApiResult<PageRequest> {
        let max_items = self.params.number("MaxItems")?.unwrap_or(100);
        if !(1..=1000).contains(&max_items) {
            return Err(invalid("MaxItems", "have a value from 1 to 1000"));
        }
        let marker = self.params.get("Marker").unwrap_or_default();
        if marker.len() > MARKER_MAX_BYTES {
            return Err(invalid("Marker", "be the marker of the previous page"));
        }
        Ok(PageRequest { marker: marker.to_owned(), max_items: max_items as usize })
    }
}

/// The sort key of a list of entities.
pub(super) fn by_name(head: &EntityHead) -> String {
    head.name.to_ascii_lowercase()
}

impl Xml {
    pub(super) fn page<T>(
        self,
        name: &str,
        page: &Page<T>,
        write: impl Fn(Self, &T) -> Self,
    ) -> Self {
        self.members(name, &page.items, write).marker(page.marker.as_deref())
    }

    /// Ends a page.
    pub(super) fn marker(self, marker: Option<&str>) -> Self {
        self.text("IsTruncated", marker.is_some()).optional("Marker", marker)
    }

    pub(super) fn name_and_id(self, kind: EntityKind, head: &EntityHead) -> Self {
        self.text(&format!("{}Name", kind.title()), &head.name)
            .text(&format!("{}Id", kind.title()), &head.id)
    }

    pub(super) fn head(self, kind: EntityKind, head: &EntityHead, arn: &str) -> Self {
        self.text("Path", &head.path)
            .name_and_id(kind, head)
            .text("Arn", arn)
            .time("CreateDate", head.created_at_ms)
    }

    /// A user, group, role or policy as lists show it.
    pub(super) fn listed(self, identity: &Identity) -> Self {
        let xml = self.head(identity.record.kind(), identity.head(), &identity.arn);
        match &identity.record {
            IdentityRecord::Role(role) => xml
                .document("AssumeRolePolicyDocument", &role.trust.text)
                .optional("Description", role.description.as_deref())
                .text("MaxSessionDuration", role.max_session_seconds),
            IdentityRecord::Policy(policy) => xml
                .text("DefaultVersionId", format!("v{}", policy.default_version))
                .text("IsAttachable", true)
                .optional("Description", policy.description.as_deref())
                .time(
                    "UpdateDate",
                    policy.versions.last().map_or(policy.head.created_at_ms, |it| it.created_at_ms),
                ),
            _ => xml,
        }
    }

    /// The same with its boundary and tags.
    pub(super) fn detailed(self, identity: &Identity) -> Self {
        let mut xml = self.listed(identity);
        if let Some(arn) = &identity.boundary_arn {
            xml = xml.nest("PermissionsBoundary", |xml| {
                xml.text("PermissionsBoundaryType", "Policy").text("PermissionsBoundaryArn", arn)
            });
        }
        let tags = &identity.head().tags;
        if tags.is_empty() { xml } else { xml.tags(tags) }
    }

    pub(super) fn tags(self, tags: &[(String, String)]) -> Self {
        self.members("Tags", tags, |xml, (key, value)| xml.text("Key", key).text("Value", value))
    }

    pub(super) fn usage(self, usage: PolicyUsage) -> Self {
        self.text("AttachmentCount", usage.attachments)
            .text("PermissionsBoundaryUsageCount", usage.boundaries)
    }
}
