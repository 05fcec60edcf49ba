//! The actions of DynamoDB (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazondynamodb.html>).

use types::AccountId;

use super::actions;
use crate::TableRef;

actions! {
    DYNAMODB_ACTIONS;
    /// List the caller's own tables.
    ListTables: AccountId = "dynamodb:ListTables", Read;
    /// Make a table.
    CreateTable: TableRef = "dynamodb:CreateTable", Write;
    /// Read what a table is.
    DescribeTable: TableRef = "dynamodb:DescribeTable", Read;
    /// Change what is said of a table, or its indexes.
    UpdateTable: TableRef = "dynamodb:UpdateTable", Write;
    /// Read when a table's items go by themselves.
    DescribeTimeToLive: TableRef = "dynamodb:DescribeTimeToLive", Read;
    /// Say when a table's items go by themselves.
    UpdateTimeToLive: TableRef = "dynamodb:UpdateTimeToLive", Write;
    /// Read a table's tags.
    ListTagsOfResource: TableRef = "dynamodb:ListTagsOfResource", Read;
    /// Give a table tags.
    TagResource: TableRef = "dynamodb:TagResource", Write;
    /// Take tags from a table.
    UntagResource: TableRef = "dynamodb:UntagResource", Write;
    /// Remove a table with all that is in it.
    DeleteTable: TableRef = "dynamodb:DeleteTable", Write;
    /// Read an item.
    GetItem: TableRef = "dynamodb:GetItem", Read;
    /// Read several items.
    BatchGetItem: TableRef = "dynamodb:BatchGetItem", Read;
    /// Write and remove several items.
    BatchWriteItem: TableRef = "dynamodb:BatchWriteItem", Write;
    /// Write an item whole.
    PutItem: TableRef = "dynamodb:PutItem", Write;
    /// Change an item.
    UpdateItem: TableRef = "dynamodb:UpdateItem", Write;
    /// Test an item in a transaction.
    ConditionCheckItem: TableRef = "dynamodb:ConditionCheckItem", Write;
    /// Remove an item.
    DeleteItem: TableRef = "dynamodb:DeleteItem", Write;
    /// Read the items of a partition.
    Query: TableRef = "dynamodb:Query", Read;
    /// Read items with a statement.
    PartiQLSelect: TableRef = "dynamodb:PartiQLSelect", Read;
    /// Make an item with a statement.
    PartiQLInsert: TableRef = "dynamodb:PartiQLInsert", Write;
    /// Change an item with a statement.
    PartiQLUpdate: TableRef = "dynamodb:PartiQLUpdate", Write;
    /// Remove an item with a statement.
    PartiQLDelete: TableRef = "dynamodb:PartiQLDelete", Write;
    /// List the streams of the caller's own tables.
    ListStreams: AccountId = "dynamodb:ListStreams", Read;
    /// Read what a stream is.
    DescribeStream: TableRef = "dynamodb:DescribeStream", Read;
    /// Ask where a stream can be read.
    GetShardIterator: TableRef = "dynamodb:GetShardIterator", Read;
    /// Read a stream.
    GetRecords: TableRef = "dynamodb:GetRecords", Read;
    /// Read all items.
    Scan: TableRef = "dynamodb:Scan", Read;
    /// Read a table's resource policy.
    GetResourcePolicy: TableRef = "dynamodb:GetResourcePolicy", Read;
    /// Replace a table's resource policy.
    PutResourcePolicy: TableRef = "dynamodb:PutResourcePolicy", Write;
    /// Remove a table's resource policy.
    DeleteResourcePolicy: TableRef = "dynamodb:DeleteResourcePolicy", Write;
    /// Read that a table has no continuous backups.
    DescribeContinuousBackups: TableRef = "dynamodb:DescribeContinuousBackups", Read;
    /// Read that a table has no contributor insights.
    DescribeContributorInsights: TableRef = "dynamodb:DescribeContributorInsights", Read;
    /// Read that a table has no Kinesis destination.
    DescribeKinesisStreamingDestination: TableRef = "dynamodb:DescribeKinesisStreamingDestination", Read;
    /// Read the account's limits on throughput.
    DescribeLimits: AccountId = "dynamodb:DescribeLimits", Read;
    /// Read the service's address.
    DescribeEndpoints: AccountId = "dynamodb:DescribeEndpoints", Read;
    /// Look a backup up.
    DescribeBackup: TableRef = "dynamodb:DescribeBackup", Read;
    /// Look an export up.
    DescribeExport: TableRef = "dynamodb:DescribeExport", Read;
    /// Look an import up.
    DescribeImport: TableRef = "dynamodb:DescribeImport", Read;
    /// Look a global table up.
    DescribeGlobalTable: AccountId = "dynamodb:DescribeGlobalTable", Read;
    /// Look a global table's settings up.
    DescribeGlobalTableSettings: AccountId = "dynamodb:DescribeGlobalTableSettings", Read;
    /// List backups.
    ListBackups: AccountId = "dynamodb:ListBackups", Read;
    /// List bulk operations.
    ListBulkOperations: AccountId = "dynamodb:ListBulkOperations", Read;
    /// List contributor insights.
    ListContributorInsights: AccountId = "dynamodb:ListContributorInsights", Read;
    /// List exports.
    ListExports: AccountId = "dynamodb:ListExports", Read;
    /// List global tables.
    ListGlobalTables: AccountId = "dynamodb:ListGlobalTables", Read;
    /// List imports.
    ListImports: AccountId = "dynamodb:ListImports", Read;
    /// Back a table up.
    CreateBackup: TableRef = "dynamodb:CreateBackup", Write;
    /// Remove a backup.
    DeleteBackup: TableRef = "dynamodb:DeleteBackup", Write;
    /// Make a table from a backup.
    RestoreTableFromBackup: TableRef = "dynamodb:RestoreTableFromBackup", Write;
    /// Make a table from a former state of another.
    RestoreTableToPointInTime: TableRef = "dynamodb:RestoreTableToPointInTime", Write;
    /// Turn point-in-time recovery on or off.
    UpdateContinuousBackups: TableRef = "dynamodb:UpdateContinuousBackups", Write;
    /// Write a former state of a table into a bucket.
    ExportTableToPointInTime: TableRef = "dynamodb:ExportTableToPointInTime", Write;
    /// Make a table from the files in a bucket.
    ImportTable: TableRef = "dynamodb:ImportTable", Write;
}
