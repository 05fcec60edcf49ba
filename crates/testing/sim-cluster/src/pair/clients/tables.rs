//! The clients of DynamoDB: a writer, a scan that spans a change of roles, and the consumer of a stream.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Fate, PairClients, send};
use crate::http::Request;
use crate::site::Site;
use crate::{Checked, Finding};

const TABLE: &str = "table";
const TABLES: &str = "DynamoDB_20120810";
const STREAMS: &str = "DynamoDBStreams_20120810";

/// The first page of a scan.
pub(in crate::pair) struct BegunScan {
    began: Duration,
    seen: Vec<u64>,
    last_key: Value,
}

/// The reply, also if it is the error `tolerated`.
async fn call(
    site: &Site,
    target: [&str; 2],
    input: Value,
    tolerated: &str,
) -> Result<Value, String> {
    let request = Request::new("POST", "/")
        .header("content-type", "application/x-amz-json-1.0")
        .header("x-amz-target", target.join("."))
        .body(input.to_string());
    let response = send(site, "dynamodb", request).await?;
    let is_tolerated = !tolerated.is_empty() && response.error_code() == tolerated;
    if response.status == 200 || is_tolerated {
        Ok(response.json())
    } else {
        Err(format!("{}: {response}", target[1]))
    }
}

fn key(id: u64) -> Value {
    json!({"id": {"N": id.to_string()}})
}

fn id_of(item: &Value) -> Option<u64> {
    item["id"]["N"].as_str()?.parse().ok()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// The items behind `after`, which is null at the start.
async fn scan_rest(site: &Site, mut after: Value) -> Result<Vec<u64>, String> {
    let mut ids = Vec::new();
    loop {
        let input = json!({"TableName": TABLE, "ConsistentRead": true, "ExclusiveStartKey": after});
        let page = call(site, [TABLES, "Scan"], input, "").await?;
        ids.extend(list(&page["Items"]).filter_map(id_of));
        after = page["LastEvaluatedKey"].clone();
        if after.is_null() {
            return Ok(ids);
        }
    }
}

impl PairClients {
    /// May be repeated.
    pub(in crate::pair) async fn create_table(&self, site: &Site) -> Result<(), String> {
        let input = json!({
            "TableName": TABLE,
            "BillingMode": "PAY_PER_REQUEST",
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "N"}],
            "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"},
        });
        call(site, [TABLES, "CreateTable"], input, "ResourceInUseException").await?;
        self.has_table.set(true);
        Ok(())
    }

    pub(super) async fn change_item(&self, site: &Site) {
        if !self.has_table.get() {
            return;
        }
        let victim = self.items.draw_victim(&self.dice);
        let id = victim.unwrap_or_else(|| self.serial());
        self.items.set(id, Fate::Unknown);
        let (operation, member) =
            if victim.is_some() { ("DeleteItem", "Key") } else { ("PutItem", "Item") };
        if call(site, [TABLES, operation], json!({"TableName": TABLE, member: key(id)}), "")
            .await
            .is_ok()
        {
            let now = site.world.now();
            self.items
                .set(id, if victim.is_some() { Fate::Deleted(now) } else { Fate::Present(now) });
        }
    }

    pub(super) async fn audit_items(&self, site: &Site) -> Result<Checked, String> {
        if !self.has_table.get() {
            return Ok(Ok(()));
        }
        let found = scan_rest(site, Value::Null).await?;
        for (id, fate) in self.items.all() {
            let evidence = match (fate, found.contains(&id)) {
                (Fate::Present(at), false) => format!("item {id} of {at:.3?} is gone"),
                (Fate::Deleted(at), true) => format!("item {id} is back, deleted at {at:.3?}"),
                _ => continue,
            };
            return Ok(Err(Finding::new("a copy that counts has all changes of items", evidence)));
        }
        Ok(Ok(()))
    }

    /// `None` if the request fails, or the page is the last.
    pub(in crate::pair) async fn begin_scan(&self, site: &Site) -> Option<BegunScan> {
        let began = site.world.now();
        let limit = 1 + self.items.present(..).len() / 2;
        let input = json!({"TableName": TABLE, "ConsistentRead": true, "Limit": limit});
        let page = call(site, [TABLES, "Scan"], input, "").await.ok()?;
        let last_key = Some(page["LastEvaluatedKey"].clone()).filter(|key| !key.is_null())?;
        Some(BegunScan { began, seen: list(&page["Items"]).filter_map(id_of).collect(), last_key })
    }

    /// Demands that the whole scan has seen each item once that was there all the time.
    pub(in crate::pair) async fn end_scan(
        &self,
        site: &Site,
        scan: &BegunScan,
    ) -> Result<Checked, String> {
        let rest = scan_rest(site, scan.last_key.clone()).await?;
        for id in self.items.present(..scan.began) {
            let times = scan.seen.iter().chain(&rest).filter(|seen| **seen == id).count();
            if times != 1 {
                let evidence = format!("it has seen item {id} {times} times");
                return Ok(Err(Finding::new("a scan continues at the other site", evidence)));
            }
        }
        Ok(Ok(()))
    }

    /// Demands a record of each item that was written after `unread_from`.
    pub(in crate::pair) async fn audit_stream(
        &self,
        site: &Site,
        unread_from: Duration,
    ) -> Result<Checked, String> {
        let table = call(site, [TABLES, "DescribeTable"], json!({"TableName": TABLE}), "").await?;
        let arn = &table["Table"]["LatestStreamArn"];
        let stream = call(site, [STREAMS, "DescribeStream"], json!({"StreamArn": arn}), "").await?;
        let mut recorded = BTreeSet::new();
        for shard in list(&stream["StreamDescription"]["Shards"]) {
            let input = json!({"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"});
            let start = call(site, [STREAMS, "GetShardIterator"], input, "").await?;
            let mut iterator = start["ShardIterator"].clone();
            while !iterator.is_null() {
                let page =
                    call(site, [STREAMS, "GetRecords"], json!({"ShardIterator": iterator}), "")
                        .await?;
                if list(&page["Records"]).next().is_none() {
                    break;
                }
                recorded
                    .extend(list(&page["Records"]).filter_map(|it| id_of(&it["dynamodb"]["Keys"])));
                iterator = page["NextShardIterator"].clone();
            }
        }
        let lost = self.items.present(unread_from..).into_iter().find(|id| !recorded.contains(id));
        let finding =
            |id| Finding::new("stream records follow, or are named", format!("item {id} has none"));
        Ok(lost.map_or(Ok(()), |id| Err(finding(id))))
    }
}
