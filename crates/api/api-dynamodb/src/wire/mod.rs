//! What requests and replies have in common, as JSON.

mod capacity;
pub(crate) mod stream;
mod table;
mod value;

use serde::{Deserialize, Deserializer};

pub(crate) use capacity::{Consumed, Detail};
pub(crate) use table::{
    MANAGED_KEY, RawAttribute, RawIndex, RawKey, RawOnDemand, RawTable, RawThroughput, billing,
    billing_mode, describe, key_schema, table_class,
};
pub(crate) use value::{Raw, RawError, RawItem, Shown, Text, text, to_batch_item, to_item};

/// A whole number as AWS reads it: what is behind the point is cut off, and what is too large is as large as can be.
pub(crate) fn whole<'de, D: Deserializer<'de>>(number: D) -> Result<Option<i64>, D::Error> {
    Ok(Option::<f64>::deserialize(number)?.map(|number| number as i64))
}
