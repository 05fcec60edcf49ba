//! The ids of new copies. An id is random, but tells whether its copy was rebuilt.
//!
//! A copy is rebuilt only for a blob that has a record. So if that record is absent, the blob has been collected, and the
//! copy is garbage even while the blob's writer lives.

use runtime::Entropy;
use types::CopyId;

/// The upper half of a rebuilt copy's id. Release 0.4 draws it by chance for one copy in four billion.
const REBUILT: u64 = 0x5245_4255 << 32;
const LOWER_HALF: u64 = u32::MAX as u64;

/// For a copy that is written with its blob.
pub(crate) fn original(entropy: &dyn Entropy) -> CopyId {
    loop {
        let id = CopyId::new(entropy.nonzero_u64());
        if !is_rebuilt(id) {
            return id;
        }
    }
}

/// For a copy that a repair or a move writes.
pub(crate) fn rebuilt(entropy: &dyn Entropy) -> CopyId {
    CopyId::new(REBUILT | (entropy.nonzero_u64() & LOWER_HALF))
}

/// Whether a repair or a move wrote the copy. Those of release 0.4 look like originals.
pub fn is_rebuilt(id: CopyId) -> bool {
    id.get() & !LOWER_HALF == REBUILT
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// Gives these numbers, the last one first.
    struct Draws(Mutex<Vec<u64>>);

    impl Entropy for Draws {
        fn fill(&self, buffer: &mut [u8]) {
            let number = self.0.lock().pop().expect("a number");
            buffer.copy_from_slice(&number.to_be_bytes());
        }
    }

    #[test]
    fn an_original_never_looks_rebuilt() {
        let draws = Draws(Mutex::new(vec![7, 0x5245_4255_0000_0001]));
        assert_eq!(original(&draws), CopyId::new(7));
    }

    #[test]
    fn a_rebuilt_copy_has_the_stored_mark() {
        let id = rebuilt(&Draws(Mutex::new(vec![0x0123_4567_89ab_cdef])));
        assert_eq!(id, CopyId::new(0x5245_4255_89ab_cdef));
        assert!(is_rebuilt(id));
    }
}
