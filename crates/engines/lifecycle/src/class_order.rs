//! The order of AWS's storage classes, and the least size that each takes. An operator's own class has neither.

use types::StorageClass;

use crate::rule::TransitionMinimum;

/// The default minimum size of an object that a rule moves.
const TRANSITION_MIN_BYTES: u64 = 128 * 1024;

/// From warm to cold. A transition never goes back in this list.
const WARM_TO_COLD: [&str; 8] = [
    "STANDARD",
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
    "INTELLIGENT_TIERING",
    "ONEZONE_IA",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
];

/// The position of a class of AWS, 0 for the warmest.
pub(crate) fn coldness(class: &StorageClass) -> Option<usize> {
    WARM_TO_COLD.iter().position(|name| *name == class.as_str())
}

/// Whether both classes are AWS's, and `class` is the colder one.
pub(crate) fn is_colder(class: &StorageClass, other: &StorageClass) -> bool {
    coldness(class).zip(coldness(other)).is_some_and(|(class, other)| class > other)
}

/// The size of the smallest object that a rule without a size filter moves to `class`.
pub(crate) fn min_bytes(class: &StorageClass, minimum: TransitionMinimum) -> u64 {
    match (class.as_str(), minimum) {
        ("STANDARD", _) | ("GLACIER" | "DEEP_ARCHIVE", TransitionMinimum::ExceptArchives) => 0,
        _ => coldness(class).map_or(0, |_| TRANSITION_MIN_BYTES),
    }
}
