//! `ReturnConsumedCapacity`, and what it returns.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_ConsumedCapacity.html>

use std::collections::BTreeMap;

use serde::Serialize;
use tables::capacity::{Capacity, Halves};
use tables::throughput::Access;

use crate::validation::{Breaches, Names, name_of};

/// How much is told of what an operation took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Detail {
    /// `NONE`
    #[default]
    Nothing,
    /// `TOTAL`
    Total,
    /// `INDEXES`: of the table and of each index.
    Indexes,
}

const DETAILS: Names<Detail, 3> =
    [("INDEXES", Detail::Indexes), ("TOTAL", Detail::Total), ("NONE", Detail::Nothing)];

/// What was taken.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Consumed {
    table_name: String,
    #[serde(flatten)]
    all: Units,
    #[serde(skip_serializing_if = "Option::is_none")]
    table: Option<Units>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    local_secondary_indexes: BTreeMap<String, Units>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    global_secondary_indexes: BTreeMap<String, Units>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Units {
    capacity_units: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    read_capacity_units: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    write_capacity_units: Option<f64>,
}

fn units(halves: Halves) -> Units {
    let capacity_units = halves as f64 / 2.0;
    Units { capacity_units, read_capacity_units: None, write_capacity_units: None }
}

impl Consumed {
    /// Says what the units were for, as transactions do.
    pub(crate) fn by(mut self, access: Access) -> Self {
        let indexes = [&mut self.local_secondary_indexes, &mut self.global_secondary_indexes];
        let of_indexes = indexes.into_iter().flat_map(BTreeMap::values_mut);
        for units in self.table.iter_mut().chain([&mut self.all]).chain(of_indexes) {
            let told = match access {
                Access::Read => &mut units.read_capacity_units,
                Access::Write => &mut units.write_capacity_units,
            };
            *told = Some(units.capacity_units);
        }
        self
    }
}

impl Detail {
    /// Its name in a request.
    pub(crate) fn name(self) -> Option<&'static str> {
        name_of(&DETAILS, self)
    }

    /// What a request asks for.
    pub(crate) fn read(breaches: &mut Breaches, given: Option<&str>) -> Self {
        breaches.named("returnConsumedCapacity", given, &DETAILS).unwrap_or_default()
    }

    /// What is told of this; nothing is reckoned that nobody wants to know.
    pub(crate) fn tell(self, table: &str, taken: impl FnOnce() -> Capacity) -> Option<Consumed> {
        if self == Self::Nothing {
            return None;
        }
        let taken = taken();
        let mut consumed = Consumed {
            table_name: table.to_owned(),
            all: units(taken.total()),
            table: None,
            local_secondary_indexes: BTreeMap::new(),
            global_secondary_indexes: BTreeMap::new(),
        };
        if self == Self::Indexes {
            let of = |indexes: BTreeMap<String, Halves>| {
                let named = |(name, halves)| (name, units(halves));
                indexes.into_iter().map(named).collect()
            };
            consumed.table = Some(units(taken.table));
            consumed.local_secondary_indexes = of(taken.local);
            consumed.global_secondary_indexes = of(taken.global);
        }
        Some(consumed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_much_is_told_as_is_asked_for() {
        let global = BTreeMap::from([("g".to_owned(), 2)]);
        let taken = Capacity { table: 1, global, ..Capacity::default() };
        let tell = |detail: Detail| {
            serde_json::to_string(&detail.tell("t", || taken.clone())).expect("JSON")
        };
        assert_eq!(tell(Detail::Nothing), "null");
        assert_eq!(tell(Detail::Total), r#"{"TableName":"t","CapacityUnits":1.5}"#);
        let expected = r#"{"TableName":"t","CapacityUnits":1.5,"Table":{"CapacityUnits":0.5},"GlobalSecondaryIndexes":{"g":{"CapacityUnits":1.0}}}"#;
        assert_eq!(tell(Detail::Indexes), expected);
        let written = Detail::Total.tell("t", || taken.clone()).map(|told| told.by(Access::Write));
        assert_eq!(
            serde_json::to_string(&written).expect("JSON"),
            r#"{"TableName":"t","CapacityUnits":1.5,"WriteCapacityUnits":1.5}"#
        );
    }
}
