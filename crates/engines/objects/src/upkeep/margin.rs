//! How many more drives the most endangered blob bears, as far as this process knows: the smallest margin of any repair
//! task. A census reads them all, now and then; what this process files in between counts at once.

use parking_lot::Mutex;

/// See the module.
#[derive(Default)]
pub(crate) struct Margins {
    known: Mutex<Known>,
    /// Held by a census, so that one ends before the next begins.
    pub(crate) census: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy, Default)]
struct Known {
    /// Smallest margin by the last census; the outer `None` before the first one.
    counted: Option<Option<u8>>,
    /// Smallest margin of tasks filed before the census under way began, if there is one.
    before: Option<u8>,
    /// Smallest margin of tasks filed since then.
    since: Option<u8>,
}

/// The smaller one, where there are two.
fn least(left: Option<u8>, right: Option<u8>) -> Option<u8> {
    left.into_iter().chain(right).min()
}

impl Margins {
    /// A repair task with this margin is about to be written, or was.
    pub(crate) fn note(&self, margin: u8) {
        let mut known = self.known.lock();
        known.since = least(known.since, Some(margin));
    }

    /// A census begins: it sees every task that was written until now.
    pub(crate) fn begin(&self) {
        let mut known = self.known.lock();
        known.before = least(known.before, known.since.take());
    }

    /// The census that began last has ended, with this smallest margin.
    pub(crate) fn counted(&self, smallest: Option<u8>) {
        let mut known = self.known.lock();
        (known.counted, known.before) = (Some(smallest), None);
    }

    /// The smallest margin; the outer `None` while no census has ended yet.
    pub(crate) fn smallest(&self) -> Option<Option<u8>> {
        let known = *self.known.lock();
        Some(least(known.counted?, least(known.before, known.since)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_filed_during_a_census_outlives_it() {
        let margins = Margins::default();
        margins.note(1);
        assert_eq!(margins.smallest(), None, "nothing is known before the first census");
        margins.begin();
        margins.note(2);
        margins.counted(None);
        assert_eq!(margins.smallest(), Some(Some(2)), "the census may not have seen it");
        margins.begin();
        assert_eq!(margins.smallest(), Some(Some(2)));
        // That census failed: what was filed before it is not forgotten.
        margins.begin();
        assert_eq!(margins.smallest(), Some(Some(2)));
        margins.counted(Some(3));
        assert_eq!(margins.smallest(), Some(Some(3)));
    }
}
