//! The ids under which a target keeps the source's versions.

use aws_lc_rs::digest::{self, SHA256};

use crate::stores::{NULL_ID, StoreKind};

/// The number in an id of Undercroft or MinIO, in one spelling.
fn digits_of(id: &str) -> Option<String> {
    let digits = id.replace('-', "").to_ascii_lowercase();
    let is_uuid = id.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    ((is_uuid || id.len() == 32)
        && digits.len() == 32
        && digits.bytes().all(|it| it.is_ascii_hexdigit()))
    .then_some(digits)
}

/// The id under which a target of `kind` keeps the version `id` of a source of `origin`. An id that it cannot spell
/// becomes a UUID that every run derives alike.
pub(crate) fn id_in_target(id: &str, origin: StoreKind, kind: StoreKind) -> String {
    if id == NULL_ID || (origin == StoreKind::Undercroft && kind == origin) {
        return id.to_owned();
    }
    let derived = || types::hex::encode(&digest::digest(&SHA256, id.as_bytes()).as_ref()[..16]);
    let digits = digits_of(id).unwrap_or_else(derived);
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-")
}

/// The form in which ids are compared.
pub(crate) fn same_id(id: &str) -> String {
    digits_of(id).unwrap_or_else(|| id.to_owned())
}

#[cfg(test)]
mod tests {
    use super::StoreKind::{Minio, S3, Undercroft};
    use super::*;

    #[test]
    fn ids_stay_where_the_target_can_spell_them() {
        let own = "0123456789abcdef0123456789abcdef";
        let uuid = "01234567-89ab-cdef-0123-456789abcdef";
        assert_eq!(id_in_target(uuid, Minio, Undercroft), uuid);
        assert_eq!(id_in_target(own, Undercroft, Undercroft), own);
        assert_eq!(id_in_target(own, Undercroft, Minio), uuid);
        let derived = id_in_target("3HL4kqtJlcpXroDTDmJ+rmSpXd3dIbrHY", S3, Undercroft);
        assert!(digits_of(&derived).is_some() && derived != id_in_target("other", S3, Undercroft));
    }
}
