//! Pages of lists. A marker is the sort key of the next page's first item, so it stays valid when that item is deleted.

/// The part of a list that a caller wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageRequest {
    /// The marker of the previous page; empty for the first.
    pub marker: String,
    /// Most items.
    pub max_items: usize,
}

/// A part of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// Its items, in order.
    pub items: Vec<T>,
    /// Set when more items follow.
    pub marker: Option<String>,
}

impl PageRequest {
    /// The whole list in one page.
    pub fn all() -> Self {
        Self { marker: String::new(), max_items: usize::MAX }
    }

    /// A page of large records ends early, unless the caller wants the whole list.
    pub(crate) fn max_bytes(&self) -> usize {
        if self.max_items == usize::MAX { usize::MAX } else { 4 << 20 }
    }

    /// Sorts a whole list by `key`, and takes this page from it.
    pub fn cut<T>(&self, all: Vec<T>, key: fn(&T) -> String) -> Page<T> {
        let order = self.order(all.iter().map(key).collect());
        let mut all: Vec<_> = all.into_iter().map(Some).collect();
        let items = order.items.into_iter().filter_map(|index| all[index].take()).collect();
        Page { items, marker: order.marker }
    }

    /// The positions of this page's keys. It is not generic, so the sort is compiled once.
    fn order(&self, keys: Vec<String>) -> Page<usize> {
        let mut keys: Vec<_> = keys.into_iter().zip(0..).collect();
        keys.retain(|(key, _)| *key >= self.marker);
        keys.sort_unstable();
        let marker = keys.get(self.max_items).map(|(key, _)| key.clone());
        Page { items: keys.iter().take(self.max_items).map(|(_, index)| *index).collect(), marker }
    }
}
