//! The condition keys that faces and sessions supply. Only warnings depend on this list, no decision does.

/// The names of each service, in lower case. A name that ends with `/` takes the key of a tag.
const KEYS: [(&str, &str); 6] = [
    (
        "aws",
        "federatedprovider referer requesttag/ resourcetag/ sourceaccount sourcearn sourceidentity tagkeys useragent",
    ),
    (
        "dynamodb",
        "attributes enclosingoperation firstpartitionkeyvalues fourthpartitionkeyvalues fulltablescan leadingkeys \
         returnconsumedcapacity returnvalues secondpartitionkeyvalues select thirdpartitionkeyvalues",
    ),
    ("iam", "permissionsboundary policyarn resourcetag/"),
    ("ldap", "user username"),
    (
        "s3",
        "authtype delimiter functionname if-match if-none-match inventoryaccessibleoptionalfields \
         locationconstraint max-keys object-lock-legal-hold \
         object-lock-mode object-lock-remaining-retention-days object-lock-retain-until-date \
         objectcreationoperation prefix requestobjecttag/ requestobjecttagkeys signatureage signatureversion \
         tlsversion versionid x-amz-acl x-amz-content-sha256 x-amz-copy-source x-amz-grant-full-control \
         x-amz-grant-read x-amz-grant-read-acp x-amz-grant-write x-amz-grant-write-acp x-amz-metadata-directive \
         x-amz-object-ownership x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id \
         x-amz-server-side-encryption-customer-algorithm x-amz-storage-class x-amz-website-redirect-location",
    ),
    ("sts", "externalid rolesessionname sourceidentity transitivetagkeys"),
];

/// Whether the list has `key`, which is in lower case, or the key is a claim of an OIDC provider.
pub(super) fn contains(key: &str) -> bool {
    let Some((service, name)) = key.split_once(':') else { return false };
    match KEYS.iter().find(|(known, _)| *known == service) {
        Some((_, names)) => names.split(' ').any(|it| name.split_inclusive('/').next() == Some(it)),
        // A provider's name is a host, which may have a port and a path.
        None => {
            service.contains(['.', '/', '[']) || name.starts_with(|it: char| it.is_ascii_digit())
        }
    }
}
