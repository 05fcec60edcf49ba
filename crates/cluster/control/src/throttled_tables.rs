//! The notes of `status` on tables that refuse requests. The retries of an SDK hide these refusals, so its user sees
//! only a slow store.

use std::collections::BTreeSet;

use tables::throughput::{Access, ThrottledTable};

use crate::words::counted;

const NAMED_MAX: usize = 5;

/// One note for each limit in `reported`, which has the reports of all machines.
pub(crate) fn notes<'a>(reported: impl Iterator<Item = &'a ThrottledTable>) -> Vec<String> {
    let limits = BTreeSet::from_iter(reported);
    let mut notes = Vec::from_iter(limits.iter().take(NAMED_MAX).map(|limit| sentence(limit)));
    if limits.len() > NAMED_MAX {
        let more = counted(limits.len() - NAMED_MAX, "more limit", "more limits");
        notes.push(format!("{more} of tables or indexes throttled requests in the last 5 minutes"));
    }
    notes
}

fn sentence(throttled: &ThrottledTable) -> String {
    let ThrottledTable { tenant, table, index, access, units, is_on_demand } = throttled;
    let index = index.as_ref().map_or(String::new(), |index| format!("index {index} of "));
    let kind = match access {
        Access::Read => "read",
        Access::Write => "write",
    };
    let limit = counted(units, &format!("{kind} unit"), &format!("{kind} units"));
    let remedy = match is_on_demand {
        true => "raise or remove its OnDemandThroughput with UpdateTable",
        false => {
            "raise its capacity or set the billing mode PAY_PER_REQUEST with UpdateTable, or start each machine with \
             --ignore-provisioned-capacity"
        }
    };
    format!(
        "{index}table {table} of tenant {tenant} throttled {kind}s in the last 5 minutes, because it allows {limit} a \
         second: {remedy}"
    )
}

#[cfg(test)]
mod tests {
    use types::{AccountId, TableName};

    use super::*;

    fn throttled(name: &str) -> ThrottledTable {
        ThrottledTable {
            tenant: AccountId::new(7).expect("small"),
            table: TableName::new(name).expect("valid"),
            index: None,
            access: Access::Write,
            units: 1,
            is_on_demand: false,
        }
    }

    #[test]
    fn a_limit_is_named_once_with_its_remedy() {
        let of_index = ThrottledTable {
            index: Some("by_day".to_owned()),
            access: Access::Read,
            units: 20,
            is_on_demand: true,
            ..throttled("Orders")
        };
        let notes = notes([throttled("Music"), of_index, throttled("Music")].iter());
        let [music, orders] = notes.as_slice() else { panic!("{notes:?}") };
        assert!(
            music.starts_with("table Music of tenant 000000000007 throttled writes"),
            "{music}"
        );
        assert!(
            music.contains("1 write unit a") && music.ends_with("--ignore-provisioned-capacity")
        );
        assert!(orders.starts_with("index by_day of table Orders"), "{orders}");
        assert!(orders.contains("20 read units a second: raise or remove its OnDemandThroughput"));
    }

    #[test]
    fn many_limits_are_counted() {
        let all = Vec::from_iter((0..8).map(|number| throttled(&format!("table{number}"))));
        let notes = notes(all.iter());
        assert!(notes.len() == 6 && notes[5].starts_with("3 more limits"), "{notes:?}");
    }
}
