//! The places on one machine that hold a current copy of its keyring, or of its own files.

use serde::{Deserialize, Serialize};
use types::DriveId;

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyHolders {
    /// The drives that have it.
    pub drives: Vec<DriveId>,
    /// Set when a place that lies on no drive has it.
    pub is_off_the_drives: bool,
}

impl CopyHolders {
    /// Whether a copy is known to remain if only the drives of `staying` do.
    pub fn has_copy_with(&self, staying: &[DriveId]) -> bool {
        self.is_off_the_drives || staying.iter().any(|it| self.drives.contains(it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_that_stays_replaces_one_that_leaves() {
        let [old, removed, new] = [1, 2, 3].map(DriveId::new);
        let mut holders = CopyHolders { drives: vec![old, removed], is_off_the_drives: false };
        assert!(!holders.has_copy_with(&[new]));
        assert!(holders.has_copy_with(&[old]));
        assert!(CopyHolders { is_off_the_drives: true, ..holders.clone() }.has_copy_with(&[new]));
        assert!(!CopyHolders::default().has_copy_with(&[new]), "an unplugged drive may have it");
        holders.drives.push(new);
        assert!(holders.has_copy_with(&[new]));
    }
}
