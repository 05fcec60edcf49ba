//! Decides the form of one attempt, and the concession that answers its refusal. It sends no request.

use std::collections::{BTreeMap, VecDeque};

use types::limits::PART_MIN_BYTES;

use super::concessions::{Concession, is_mismatch};
use super::{
    BUFFERED_MAX_BYTES, UploadChecksum, UploadDescription, UploadFeature, UploadLayout, UploadPart,
};
use crate::reply::PARTS_MAX;
use crate::{S3Error, S3Request};

/// The length of the parts that the uploader chooses.
const PART_BYTES: u64 = 64 << 20;
const BODY_MAX_BYTES: u64 = 5 << 30;
const TAGS: &str = "x-amz-tagging";
const CLASS: &str = "x-amz-storage-class";

pub(super) enum PlannedBodies {
    Whole(UploadPart),
    /// `md5` is the expected digest of the parts' digests.
    Parts {
        parts: Vec<UploadPart>,
        md5: Option<[u8; 16]>,
    },
}

pub(super) struct UploadPlan {
    pub(super) bodies: PlannedBodies,
    pub(super) checksum: Option<UploadChecksum>,
    pub(super) digests_first: bool,
    pub(super) dropped: Vec<UploadFeature>,
    /// The optional features that this attempt still has.
    spare: Vec<Concession>,
}

impl UploadPlan {
    pub(super) fn new(
        description: &UploadDescription,
        headers: &BTreeMap<String, Vec<u8>>,
        concessions: &[Concession],
    ) -> Self {
        let mut dropped = Vec::new();
        let mut spare = Vec::new();
        for feature in [
            UploadFeature::Checksum,
            UploadFeature::StorageClass,
            UploadFeature::Tags,
            UploadFeature::Layout,
        ] {
            match concession_of(feature, description, headers) {
                Some(concession) if concessions.contains(&concession) => dropped.push(feature),
                other => spare.extend(other),
            }
        }
        let checksum =
            description.checksum.as_ref().filter(|_| !dropped.contains(&UploadFeature::Checksum));
        let UploadDescription { len, md5, .. } = *description;
        // A copy can have such a checksum although it has parts. Only a single PUT can carry it.
        let needs_put =
            len <= BODY_MAX_BYTES && checksum.is_some_and(|it| it.is_full_object && !it.is_crc());
        let mut keeps_parts = false;
        let mut bodies = match &description.layout {
            UploadLayout::Whole if len <= BODY_MAX_BYTES => whole(len, md5),
            UploadLayout::Any if len <= BODY_MAX_BYTES && md5.is_some() => whole(len, md5),
            _ if needs_put => whole(len, None),
            UploadLayout::Parts(parts)
                if is_valid(parts, len) && !dropped.contains(&UploadFeature::Layout) =>
            {
                keeps_parts = true;
                PlannedBodies::Parts { parts: parts.clone(), md5 }
            }
            _ if len <= PART_BYTES => whole(len, None),
            _ => PlannedBodies::Parts { parts: even_parts(len), md5: None },
        };
        let is_whole = matches!(bodies, PlannedBodies::Whole(_));
        let checksum = checksum
            .filter(|it| if it.is_full_object { is_whole || it.is_crc() } else { keeps_parts });
        bodies.set_checksums(checksum);
        if checksum.is_none() && description.checksum.is_some() {
            dropped.push(UploadFeature::Checksum);
        }
        match description.layout {
            UploadLayout::Whole if !is_whole => dropped.push(UploadFeature::Layout),
            UploadLayout::Parts(_) if !keeps_parts => dropped.push(UploadFeature::Layout),
            _ => {}
        }
        dropped.sort_unstable();
        dropped.dedup();
        let digests_first = concessions.contains(&Concession::DigestFirst);
        Self { bodies, checksum: checksum.cloned(), digests_first, dropped, spare }
    }

    /// Removes the headers of dropped features.
    pub(super) fn trim(&self, mut request: S3Request) -> S3Request {
        for (feature, header) in [(UploadFeature::Tags, TAGS), (UploadFeature::StorageClass, CLASS)]
        {
            if self.dropped.contains(&feature) {
                request.headers.remove(header);
            }
        }
        request
    }

    /// The change that may overcome `error`. A denial has none: the operator must grant the right.
    pub(super) fn concession_to(&self, error: &S3Error) -> Option<Concession> {
        if !matches!(error.status(), Some(400 | 501)) {
            return None;
        }
        let lacks_digest = |it: &UploadPart| {
            it.len > BUFFERED_MAX_BYTES && it.md5.is_none() && it.checksum.is_none()
        };
        if ["InvalidRequest", "MissingContentMD5"].contains(&error.code())
            && !self.digests_first
            && self.bodies.all().iter().any(lacks_digest)
        {
            return Some(Concession::DigestFirst);
        }
        let named = self.spare.iter().rfind(|concession| match concession {
            // The checksum may be the wrong one of the two, but only an MD5 can prove that.
            Concession::NoChecksum(_) if is_mismatch(error) => self.bodies.has_md5(),
            Concession::NoChecksum(_) => {
                error.code() == "InvalidPart" || error.mentions("checksum")
            }
            Concession::NoClass(_) => {
                error.code() == "InvalidStorageClass" || error.mentions(CLASS)
            }
            Concession::NoTags => error.code() == "InvalidTag" || error.mentions("tagging"),
            Concession::EvenParts => error.code() == "InvalidPart",
            Concession::DigestFirst => false,
        });
        named.cloned()
    }

    /// The sets of concessions to try after a 501 that names no header. Each set follows all its subsets, so the first
    /// that succeeds drops nothing in vain.
    pub(super) fn guesses(&self) -> VecDeque<Vec<Concession>> {
        let mut sets: Vec<Vec<Concession>> = vec![Vec::new()];
        for concession in self.spare.iter().filter(|it| **it != Concession::EvenParts) {
            let mut larger = sets.clone();
            for set in &mut larger {
                set.push(concession.clone());
            }
            sets.append(&mut larger);
        }
        sets.into_iter().skip(1).collect()
    }
}

impl UploadDescription {
    /// Whether S3's limits allow its layout. Otherwise the uploader cuts other parts, and cannot verify [`Self::md5`].
    pub fn keeps_layout(&self) -> bool {
        !UploadPlan::new(self, &BTreeMap::new(), &[]).dropped.contains(&UploadFeature::Layout)
    }
}

impl PlannedBodies {
    fn all(&self) -> &[UploadPart] {
        match self {
            Self::Whole(body) => std::slice::from_ref(body),
            Self::Parts { parts, .. } => parts,
        }
    }

    /// Whether MD5s of the source cover every byte.
    fn has_md5(&self) -> bool {
        matches!(self, Self::Parts { md5: Some(_), .. })
            || self.all().iter().all(|it| it.md5.is_some())
    }

    fn set_checksums(&mut self, checksum: Option<&UploadChecksum>) {
        match self {
            Self::Whole(body) => body.checksum = checksum.map(|it| it.value.clone()),
            Self::Parts { parts, .. } => {
                // Garage answers a HEAD of a part with the object's checksum.
                let is_echoed = |object: &UploadChecksum| {
                    (parts.len() > 1 || !object.is_full_object)
                        && parts.iter().all(|part| {
                            part.checksum.as_ref().is_some_and(|it| object.has_value(it))
                        })
                };
                if checksum.is_none_or(is_echoed) {
                    parts.iter_mut().for_each(|part| part.checksum = None);
                }
            }
        }
    }
}

/// `None` if the object lacks the feature, or must keep it.
fn concession_of(
    feature: UploadFeature,
    description: &UploadDescription,
    headers: &BTreeMap<String, Vec<u8>>,
) -> Option<Concession> {
    match feature {
        _ if !description.optional.contains(&feature) => None,
        UploadFeature::Tags => headers.contains_key(TAGS).then_some(Concession::NoTags),
        UploadFeature::StorageClass => headers.get(CLASS).cloned().map(Concession::NoClass),
        UploadFeature::Checksum => {
            Some(Concession::NoChecksum(description.checksum.as_ref()?.algorithm.clone()))
        }
        UploadFeature::Layout => {
            let UploadLayout::Parts(parts) = &description.layout else { return None };
            let [first, middle @ .., last] = parts.as_slice() else { return None };
            let is_uneven = last.len > first.len || middle.iter().any(|it| it.len != first.len);
            is_uneven.then_some(Concession::EvenParts)
        }
    }
}

fn whole(len: u64, md5: Option<[u8; 16]>) -> PlannedBodies {
    PlannedBodies::Whole(UploadPart { len, md5, ..UploadPart::default() })
}

/// Whether S3 takes these parts as an object of `len` bytes.
fn is_valid(parts: &[UploadPart], len: u64) -> bool {
    (1..=PARTS_MAX).contains(&parts.len())
        && parts.iter().all(|it| it.len <= BODY_MAX_BYTES)
        && parts.iter().rev().skip(1).all(|it| it.len >= PART_MIN_BYTES)
        && parts.iter().map(|it| it.len).sum::<u64>() == len
}

/// The parts that the uploader chooses for `len` bytes.
pub fn even_parts(len: u64) -> Vec<UploadPart> {
    let step = PART_BYTES.max(len.div_ceil(PARTS_MAX as u64));
    let lengths = (0..len.div_ceil(step)).map(|index| step.min(len - index * step));
    (1..)
        .zip(lengths)
        .map(|(number, len)| UploadPart { number, len, ..UploadPart::default() })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_objects_stay_within_the_limits_of_s3() {
        for (len, count) in [(5 << 30, 1), ((5 << 30) + 1, 81), (5 << 40, 10_000)] {
            let description =
                UploadDescription { len, layout: UploadLayout::Whole, ..Default::default() };
            let plan = UploadPlan::new(&description, &BTreeMap::new(), &[]);
            assert_eq!(plan.bodies.all().len(), count);
            assert_eq!(plan.bodies.all().iter().map(|it| it.len).sum::<u64>(), len);
            assert_eq!(plan.dropped.is_empty(), count == 1);
        }
    }
}
