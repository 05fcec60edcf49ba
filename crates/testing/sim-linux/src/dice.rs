//! Seeded chance.

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A seeded generator, with the draws that a simulation needs.
pub struct Dice(RefCell<fastrand::Rng>);

impl Dice {
    /// The same seed gives the same draws.
    pub fn new(seed: u64) -> Self {
        Self(RefCell::new(fastrand::Rng::with_seed(seed)))
    }

    /// Dice whose draws do not shift those of these.
    pub fn split(&self) -> Self {
        Self::new(self.any())
    }

    /// Continues with the draws of `other`.
    pub fn replace(&self, other: Self) {
        self.0.swap(&other.0);
    }

    /// Any 64 bits.
    pub fn any(&self) -> u64 {
        self.0.borrow_mut().u64(..)
    }

    /// A number in `range`.
    pub fn within(&self, range: RangeInclusive<u64>) -> u64 {
        self.0.borrow_mut().u64(range)
    }

    /// An index into `len` items, of which there must be one.
    pub fn index(&self, len: usize) -> usize {
        self.0.borrow_mut().usize(..len)
    }

    /// True with the probability `chance`.
    pub fn happens(&self, chance: f64) -> bool {
        chance > 0.0 && self.0.borrow_mut().f64() < chance
    }

    /// A time up to `most`.
    pub fn up_to(&self, most: Duration) -> Duration {
        most.mul_f64(self.0.borrow_mut().f64())
    }

    /// A time in `range`, in which each order of magnitude is equally likely.
    pub fn scale(&self, range: RangeInclusive<Duration>) -> Duration {
        let ratio = range.end().div_duration_f64(*range.start());
        range.start().mul_f64(ratio.powf(self.0.borrow_mut().f64()))
    }

    /// One of `items`, unless there is none.
    pub fn pick<T>(&self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let items: Vec<T> = items.into_iter().collect();
        self.0.borrow_mut().choice(items)
    }

    /// One of `items`, of which there must be one.
    pub fn one_of<T: Copy>(&self, items: &[T]) -> T {
        items[self.index(items.len())]
    }

    /// Fills `bytes`.
    pub fn fill(&self, bytes: &mut [u8]) {
        self.0.borrow_mut().fill(bytes);
    }
}
