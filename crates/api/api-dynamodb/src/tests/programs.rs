//! Requests of well-known clients, and the answers that they depend on.

use super::*;

/// A service whose table has a stream, and the ARN of the stream.
async fn with_stream() -> (Pipeline, Json) {
    let service = with_music().await;
    let stream = json!({ "StreamEnabled": true, "StreamViewType": "KEYS_ONLY" });
    let update = json!({ "TableName": "Music", "StreamSpecification": stream });
    let updated = fine(&service, "UpdateTable", update).await;
    (service, updated["TableDescription"]["LatestStreamArn"].clone())
}

async fn put(service: &Pipeline, artist: &str, title: &str) {
    let put = json!({ "TableName": "Music", "Item": song(artist, title) });
    fine(service, "PutItem", put).await;
}

/// A query of the partition `Ella`, unless it has a key condition of its own.
fn of_ella(mut query: Json) -> Json {
    query["TableName"] = "Music".into();
    query["ExpressionAttributeValues"][":e"] = json!({ "S": "Ella" });
    if query.get("KeyConditionExpression").is_none() {
        query["KeyConditionExpression"] = "Artist = :e".into();
    }
    query
}

#[tokio::test]
async fn key_conditions_go_with_a_filter_and_a_projection() {
    let service = with_music().await;
    for title in ["Misty", "Summertime"] {
        put(&service, "Ella", title).await;
    }
    let keys = json!({
        "Artist": { "ComparisonOperator": "EQ", "AttributeValueList": [{ "S": "Ella" }] },
    });
    let query = json!({
        "TableName": "Music",
        "KeyConditions": keys,
        "FilterExpression": "attribute_not_exists(Genre)",
        "ProjectionExpression": "Song",
    });
    let found = fine(&service, "Query", query).await;
    assert_eq!(
        found["Items"],
        json!([{ "Song": { "S": "Misty" } }, { "Song": { "S": "Summertime" } }])
    );
    let both = of_ella(json!({ "KeyConditions": keys }));
    let (name, text) = refused(&service, "Query", both).await;
    let expected = "Can not use both expression and non-expression parameters in the same request: \
        Non-expression parameters: {KeyConditions} Expression parameters: {KeyConditionExpression}";
    assert_eq!((name.as_str(), text.as_str()), ("ValidationException", expected));
}

#[tokio::test]
async fn a_table_says_how_much_it_bears_and_has() {
    let service = with_music().await;
    put(&service, "Ella", "Misty").await;
    let mut jazz = song("Ella", "Summertime");
    jazz["Genre"] = json!({ "S": "jazz" });
    fine(&service, "PutItem", json!({ "TableName": "Music", "Item": jazz })).await;
    let describe = async || {
        fine(&service, "DescribeTable", json!({ "TableName": "Music" })).await["Table"].clone()
    };
    let table = describe().await;
    let warm = |reads: u64, writes: u64| json!({ "ReadUnitsPerSecond": reads, "WriteUnitsPerSecond": writes, "Status": "ACTIVE" });
    let index = &table["GlobalSecondaryIndexes"][0];
    assert_eq!(
        (&table["WarmThroughput"], &index["WarmThroughput"]),
        (&warm(12000, 4000), &warm(12000, 4000))
    );
    assert_eq!((&index["ItemCount"], &index["IndexSizeBytes"]), (&json!(1), &json!(33)));
    let id = table["TableId"].as_str().expect("an id").to_owned();
    assert_eq!(id.len(), 36, "{id}");

    let throughput = json!({ "ReadCapacityUnits": 7, "WriteCapacityUnits": 3 });
    let update = json!({
        "TableName": "Music",
        "BillingMode": "PROVISIONED",
        "ProvisionedThroughput": throughput,
        "GlobalSecondaryIndexUpdates":
            [{ "Update": { "IndexName": "ByGenre", "ProvisionedThroughput": throughput } }],
    });
    fine(&service, "UpdateTable", update).await;
    let table = describe().await;
    assert_eq!(table["WarmThroughput"], warm(7, 3));
    assert_eq!(table["GlobalSecondaryIndexes"][0]["WarmThroughput"], warm(7, 3));
    assert_eq!(table["TableId"], id.as_str());
    let update = json!({ "TableName": "Music", "BillingMode": "PAY_PER_REQUEST" });
    fine(&service, "UpdateTable", update).await;
    let billing = describe().await["BillingModeSummary"].clone();
    let since = billing["LastUpdateToPayPerRequestDateTime"].as_f64().expect("a time");
    let now = Runtime::real().clock.now().0 as f64 / 1000.0;
    assert!((now - 600.0..now + 1.0).contains(&since), "{billing}");
}

#[tokio::test]
async fn a_closed_shard_is_read_up_to_its_last_number() {
    let (service, arn) = with_stream().await;
    put(&service, "Ella", "Misty").await;
    put(&service, "Nina", "Misty").await;
    let end = json!({ "TableName": "Music", "StreamSpecification": { "StreamEnabled": false } });
    fine(&service, "UpdateTable", end.clone()).await;
    let described = fine(&service, "DescribeStream", json!({ "StreamArn": arn })).await;
    let shard = &described["StreamDescription"]["Shards"][0];
    let read = async |kind: &str, at: Option<&Json>| {
        let mut iterator =
            json!({ "StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": kind });
        if let Some(at) = at {
            iterator["SequenceNumber"] = at.clone();
        }
        let iterator = fine(&service, "GetShardIterator", iterator).await;
        fine(&service, "GetRecords", iterator).await
    };
    let all = read("TRIM_HORIZON", None).await;
    let last = &all["Records"][1]["dynamodb"]["SequenceNumber"];
    assert_eq!(&shard["SequenceNumberRange"]["EndingSequenceNumber"], last);
    for (kind, records) in [("AT_SEQUENCE_NUMBER", 1), ("AFTER_SEQUENCE_NUMBER", 0)] {
        let page = read(kind, Some(last)).await;
        assert_eq!(page["Records"].as_array().map(Vec::len), Some(records), "{kind}");
        assert_eq!(page.get("NextShardIterator"), None, "{kind}");
    }
    let (_, text) = refused(&service, "UpdateTable", end).await;
    assert_eq!(text, "Table has no stream to disable: TableName: Music");
}

#[tokio::test]
async fn a_shard_has_no_children() {
    let (service, arn) = with_stream().await;
    let described = fine(&service, "DescribeStream", json!({ "StreamArn": arn })).await;
    let shard = &described["StreamDescription"]["Shards"][0]["ShardId"];
    let filter =
        |kind: &str| json!({ "StreamArn": arn, "ShardFilter": { "Type": kind, "ShardId": shard } });
    let described = fine(&service, "DescribeStream", filter("CHILD_SHARDS")).await;
    assert_eq!(described["StreamDescription"]["Shards"], json!([]));
    let (name, text) = refused(&service, "DescribeStream", filter("PARENTS")).await;
    assert_eq!(name, "ValidationException");
    assert!(text.contains("Member must satisfy enum value set: [CHILD_SHARDS]"), "{text}");
}

#[tokio::test]
async fn a_shard_is_read_from_a_time_on() {
    let (service, arn) = with_stream().await;
    put(&service, "Ella", "Misty").await;
    let described = fine(&service, "DescribeStream", json!({ "StreamArn": arn })).await;
    let shard = &described["StreamDescription"]["Shards"][0]["ShardId"];
    let since = |more: Json| {
        let mut iterator = json!({
            "StreamArn": arn,
            "ShardId": shard,
            "ShardIteratorType": "AT_TIMESTAMP",
        });
        iterator.as_object_mut().expect("an object").extend(more.as_object().expect("one").clone());
        iterator
    };
    let now = Runtime::real().clock.now().0 as f64 / 1000.0;
    let iterator =
        fine(&service, "GetShardIterator", since(json!({ "Timestamp": now - 600.0 }))).await;
    let records = fine(&service, "GetRecords", iterator).await;
    assert_eq!(records["Records"].as_array().map(Vec::len), Some(1));
    for (more, expected) in [
        (json!({}), "Valid timestamp must be provided when the iterator type is AT_TIMESTAMP"),
        (
            json!({ "Timestamp": now, "SequenceNumber": "1" }),
            "SequenceNumber should not be passed for this iterator type",
        ),
        (
            json!({ "Timestamp": now + 600.0 }),
            "Timestamp parameter cannot be greater than the current timestamp",
        ),
        (
            json!({ "Timestamp": now, "ShardIteratorType": "TRIM_HORIZON" }),
            "Timestamp should not be passed for this iterator type",
        ),
        (json!({ "ShardIteratorType": "AT_SEQUENCE_NUMBER" }), "SequenceNumber cannot be null"),
    ] {
        let (_, text) = refused(&service, "GetShardIterator", since(more)).await;
        assert_eq!(text, format!("One or more parameter values were invalid: {expected}"));
    }
}

#[tokio::test]
async fn queries_filter_by_no_key_of_what_they_look_through() {
    let service = with_music().await;
    put(&service, "Ella", "Misty").await;
    let filtered = |filter: &str| {
        let values = json!({ ":x": { "S": "x" } });
        of_ella(json!({ "FilterExpression": filter, "ExpressionAttributeValues": values }))
    };
    let words = "can only contain non-primary key attributes: Primary key attribute: Song";
    let (_, text) = refused(&service, "Query", filtered("Genre = :x OR Song = :x")).await;
    assert_eq!(text, format!("Filter Expression {words}"));
    let comparison = json!({ "ComparisonOperator": "EQ", "AttributeValueList": [{ "S": "Ella" }] });
    let old = json!({
        "TableName": "Music",
        "KeyConditions": { "Artist": comparison },
        "QueryFilter": { "Song": comparison },
    });
    let (_, text) = refused(&service, "Query", old).await;
    assert_eq!(text, format!("QueryFilter {words}"));
    // An index has other keys than its table, and Scan has no key condition.
    let mut of_index = filtered("Song = :x");
    of_index["IndexName"] = "ByGenre".into();
    of_index["KeyConditionExpression"] = "Genre = :e".into();
    assert_eq!(fine(&service, "Query", of_index).await["Count"], 0);
    let scan = json!({
        "TableName": "Music",
        "FilterExpression": "Song = :x",
        "ExpressionAttributeValues": { ":x": { "S": "Misty" } },
    });
    assert_eq!(fine(&service, "Scan", scan).await["Count"], 1);
}

/// The resource API of boto3 adds one level for each `|`.
#[tokio::test]
async fn conditions_lie_as_deep_as_they_have_operators() {
    let service = with_music().await;
    put(&service, "Ella", "Misty").await;
    let filter = "(".repeat(149) + "Song = :x" + &" OR Song = :x)".repeat(149);
    let scan = json!({
        "TableName": "Music",
        "FilterExpression": filter,
        "ExpressionAttributeValues": { ":x": { "S": "Misty" } },
    });
    assert_eq!(fine(&service, "Scan", scan).await["Count"], 1);
}

#[tokio::test]
async fn an_index_redefines_no_attribute() {
    let service = with_music().await;
    let index = json!({ "Create": {
        "IndexName": "Other",
        "KeySchema": [{ "AttributeName": "Genre", "KeyType": "HASH" }],
        "Projection": { "ProjectionType": "ALL" },
    } });
    let update = json!({
        "TableName": "Music",
        "AttributeDefinitions": [{ "AttributeName": "Genre", "AttributeType": "N" }],
        "GlobalSecondaryIndexUpdates": [index],
    });
    let (name, text) = refused(&service, "UpdateTable", update).await;
    assert_eq!(name, "ValidationException");
    assert!(text.contains("Attributes cannot be redefined."), "{text}");
}

#[tokio::test]
async fn expiry_ends_under_its_own_name() {
    let service = with_music().await;
    let set = |name: &str, is_on: bool| {
        let specification = json!({ "AttributeName": name, "Enabled": is_on });
        json!({ "TableName": "Music", "TimeToLiveSpecification": specification })
    };
    fine(&service, "UpdateTimeToLive", set("ttl", true)).await;
    let (_, text) = refused(&service, "UpdateTimeToLive", set("other", false)).await;
    assert_eq!(
        text,
        "TimeToLive is active on a different AttributeName: current AttributeName is ttl"
    );
    fine(&service, "UpdateTimeToLive", set("ttl", false)).await;
}

#[tokio::test]
async fn a_repeated_transaction_takes_what_reading_does() {
    let service = with_music().await;
    let mut item = song("Ella", "Misty");
    item["Text"] = json!({ "S": "x".repeat(1500) });
    let transaction = json!({
        "TransactItems": [{ "Put": { "TableName": "Music", "Item": item } }],
        "ClientRequestToken": "once",
        "ReturnConsumedCapacity": "TOTAL",
        "ReturnItemCollectionMetrics": "SIZE",
    });
    for (access, units) in [("Write", 4.0), ("Read", 2.0)] {
        let done = fine(&service, "TransactWriteItems", transaction.clone()).await;
        let mut expected = json!({ "TableName": "Music", "CapacityUnits": units });
        expected[format!("{access}CapacityUnits")] = units.into();
        assert_eq!(done, json!({ "ConsumedCapacity": [expected] }));
    }
}

#[tokio::test]
async fn a_query_goes_on_only_where_something_can_follow() {
    let service = with_music().await;
    for title in ["a", "aa", "ab", "m", "z"] {
        put(&service, "Ella", title).await;
    }
    let unmatched = "The provided starting key does not match the range key predicate";
    let alone = "The provided exclusive start key is invalid";
    let outside =
        "The provided starting key is outside query boundaries based on provided conditions";
    let elsewhere = "The query can return at most one row and cannot be restarted";
    for (condition, artist, title, is_forward, expected) in [
        ("", "Ella", "ab", true, Ok(2)),
        ("", "Ella", "ab", false, Ok(2)),
        ("", "Nina", "ab", true, Err(outside)),
        ("Song >= :m", "Ella", "m", true, Ok(1)),
        ("Song >= :m", "Ella", "m", false, Err(unmatched)),
        ("Song >= :m", "Ella", "a", true, Err(unmatched)),
        ("Song <= :m", "Ella", "m", true, Err(unmatched)),
        ("Song <= :m", "Ella", "m", false, Ok(3)),
        ("Song <= :m", "Nina", "a", true, Err(elsewhere)),
        ("Song <= :m", "Nina", "m", true, Err(unmatched)),
        ("Song = :m", "Ella", "m", true, Err(alone)),
        ("Song = :m", "Ella", "a", true, Err(unmatched)),
        ("Song = :m", "Nina", "m", true, Err(elsewhere)),
        ("begins_with(Song, :a)", "Ella", "a", true, Ok(2)),
        ("begins_with(Song, :a)", "Ella", "m", true, Err(unmatched)),
    ] {
        let mut query = of_ella(json!({
            "ExclusiveStartKey": song(artist, title),
            "ScanIndexForward": is_forward,
        }));
        if !condition.is_empty() {
            query["KeyConditionExpression"] = format!("Artist = :e AND {condition}").into();
            let value = if condition.contains(":m") { "m" } else { "a" };
            query["ExpressionAttributeValues"][format!(":{value}")] = json!({ "S": value });
        }
        let case = format!("{condition} behind {artist} {title}, {is_forward}");
        match expected {
            Ok(count) => assert_eq!(fine(&service, "Query", query).await["Count"], count, "{case}"),
            Err(text) => assert_eq!(refused(&service, "Query", query).await.1, text, "{case}"),
        }
    }
    // A page at the end of its range has no key, which the next request would be refused for.
    let last = of_ella(json!({
        "KeyConditionExpression": "Artist = :e AND Song <= :a",
        "ExpressionAttributeValues": { ":a": { "S": "aa" } },
        "Limit": 2,
    }));
    let page = fine(&service, "Query", last).await;
    assert_eq!((&page["Count"], page.get("LastEvaluatedKey")), (&json!(2), None));
}

#[tokio::test]
async fn what_there_is_none_of_is_listed_as_that() {
    let (service, arn) = with_stream().await;
    for (operation, list) in [
        ("ListBackups", "BackupSummaries"),
        ("ListBulkOperations", "BulkOperationsSummaryList"),
        ("ListContributorInsights", "ContributorInsightsSummaries"),
        ("ListExports", "ExportSummaries"),
        ("ListGlobalTables", "GlobalTables"),
        ("ListImports", "ImportSummaryList"),
    ] {
        assert_eq!(fine(&service, operation, json!({})).await, json!({ list: [] }));
    }
    let table = json!({ "TableName": "Music" });
    let found = fine(&service, "DescribeKinesisStreamingDestination", table.clone()).await;
    assert_eq!(found, json!({ "TableName": "Music", "KinesisDataStreamDestinations": [] }));
    let found = fine(&service, "DescribeContributorInsights", table).await;
    assert_eq!(found, json!({ "TableName": "Music", "ContributorInsightsStatus": "DISABLED" }));
    let table = format!("arn:aws:dynamodb:{REGION}:000000000042:table/Music");
    for arn in [&Json::from(table), &arn] {
        let (name, text) =
            refused(&service, "GetResourcePolicy", json!({ "ResourceArn": arn })).await;
        assert_eq!(name, "PolicyNotFoundException");
        assert!(text.ends_with(arn.as_str().expect("text")), "{text}");
    }
    for (operation, name, expected) in [
        ("DescribeBackup", "BackupArn", "BackupNotFoundException"),
        ("DescribeExport", "ExportArn", "ExportNotFoundException"),
        ("DescribeGlobalTable", "GlobalTableName", "GlobalTableNotFoundException"),
        ("DescribeGlobalTableSettings", "GlobalTableName", "GlobalTableNotFoundException"),
        ("DescribeImport", "ImportArn", "ImportNotFoundException"),
        ("DescribeKinesisStreamingDestination", "TableName", "ResourceNotFoundException"),
        ("DescribeContributorInsights", "TableName", "ResourceNotFoundException"),
    ] {
        assert_eq!(refused(&service, operation, json!({ name: "other" })).await.0, expected);
    }
}

#[tokio::test]
async fn a_sparse_index_of_a_small_table_has_an_exact_count() {
    let service = with_music().await;
    for number in 0..40 {
        let mut item = song("Ella", &format!("{number:02}"));
        if number >= 32 {
            item["Genre"] = json!({ "S": "jazz" });
        }
        fine(&service, "PutItem", json!({ "TableName": "Music", "Item": item })).await;
    }
    let described = fine(&service, "DescribeTable", json!({ "TableName": "Music" })).await;
    assert_eq!(described["Table"]["GlobalSecondaryIndexes"][0]["ItemCount"], json!(8));
}
