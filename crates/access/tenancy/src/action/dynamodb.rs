//! The actions of DynamoDB (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazondynamodb.html>).

use types::AccountId;

use super::actions;
use crate::TableRef;

actions! {
    DYNAMODB_ACTIONS;
    /// List the caller's own tables.
    ListTables: AccountId = "dynamodb:ListTables";
    /// Make a table.
    CreateTable: TableRef = "dynamodb:CreateTable";
    /// Read what a table is.
    DescribeTable: TableRef = "dynamodb:DescribeTable";
    /// Change what is said of a table, or its indexes.
    UpdateTable: TableRef = "dynamodb:UpdateTable";
    /// Read when a table's items go by themselves.
    DescribeTimeToLive: TableRef = "dynamodb:DescribeTimeToLive";
    /// Say when a table's items go by themselves.
    UpdateTimeToLive: TableRef = "dynamodb:UpdateTimeToLive";
    /// Read a table's tags.
    ListTagsOfResource: TableRef = "dynamodb:ListTagsOfResource";
    /// Give a table tags.
    TagResource: TableRef = "dynamodb:TagResource";
    /// Take tags from a table.
    UntagResource: TableRef = "dynamodb:UntagResource";
    /// Remove a table with all that is in it.
    DeleteTable: TableRef = "dynamodb:DeleteTable";
    /// Read an item.
    GetItem: TableRef = "dynamodb:GetItem";
    /// Read several items.
    BatchGetItem: TableRef = "dynamodb:BatchGetItem";
    /// Write and remove several items.
    BatchWriteItem: TableRef = "dynamodb:BatchWriteItem";
    /// Write an item whole.
    PutItem: TableRef = "dynamodb:PutItem";
    /// Change an item.
    UpdateItem: TableRef = "dynamodb:UpdateItem";
    /// Test an item in a transaction.
    ConditionCheckItem: TableRef = "dynamodb:ConditionCheckItem";
    /// Remove an item.
    DeleteItem: TableRef = "dynamodb:DeleteItem";
    /// Read the items of a partition.
    Query: TableRef = "dynamodb:Query";
    /// Read items with a statement.
    PartiQLSelect: TableRef = "dynamodb:PartiQLSelect";
    /// Make an item with a statement.
    PartiQLInsert: TableRef = "dynamodb:PartiQLInsert";
    /// Change an item with a statement.
    PartiQLUpdate: TableRef = "dynamodb:PartiQLUpdate";
    /// Remove an item with a statement.
    PartiQLDelete: TableRef = "dynamodb:PartiQLDelete";
    /// List the streams of the caller's own tables.
    ListStreams: AccountId = "dynamodb:ListStreams";
    /// Read what a stream is.
    DescribeStream: TableRef = "dynamodb:DescribeStream";
    /// Ask where a stream can be read.
    GetShardIterator: TableRef = "dynamodb:GetShardIterator";
    /// Read a stream.
    GetRecords: TableRef = "dynamodb:GetRecords";
    /// Read all items.
    Scan: TableRef = "dynamodb:Scan";
    /// Read a table's resource policy.
    GetResourcePolicy: TableRef = "dynamodb:GetResourcePolicy";
    /// Replace a table's resource policy.
    PutResourcePolicy: TableRef = "dynamodb:PutResourcePolicy";
    /// Remove a table's resource policy.
    DeleteResourcePolicy: TableRef = "dynamodb:DeleteResourcePolicy";
    /// Read that a table has no continuous backups.
    DescribeContinuousBackups: TableRef = "dynamodb:DescribeContinuousBackups";
    /// Read that a table has no contributor insights.
    DescribeContributorInsights: TableRef = "dynamodb:DescribeContributorInsights";
    /// Read that a table has no Kinesis destination.
    DescribeKinesisStreamingDestination: TableRef = "dynamodb:DescribeKinesisStreamingDestination";
    /// Read the account's limits on throughput.
    DescribeLimits: AccountId = "dynamodb:DescribeLimits";
    /// Read the service's address.
    DescribeEndpoints: AccountId = "dynamodb:DescribeEndpoints";
    /// Look a backup up.
    DescribeBackup: TableRef = "dynamodb:DescribeBackup";
    /// Look an export up.
    DescribeExport: TableRef = "dynamodb:DescribeExport";
    /// Look an import up.
    DescribeImport: TableRef = "dynamodb:DescribeImport";
    /// Look a global table up.
    DescribeGlobalTable: AccountId = "dynamodb:DescribeGlobalTable";
    /// Look a global table's settings up.
    DescribeGlobalTableSettings: AccountId = "dynamodb:DescribeGlobalTableSettings";
    /// List backups.
    ListBackups: AccountId = "dynamodb:ListBackups";
    /// List bulk operations.
    ListBulkOperations: AccountId = "dynamodb:ListBulkOperations";
    /// List contributor insights.
    ListContributorInsights: AccountId = "dynamodb:ListContributorInsights";
    /// List exports.
    ListExports: AccountId = "dynamodb:ListExports";
    /// List global tables.
    ListGlobalTables: AccountId = "dynamodb:ListGlobalTables";
    /// List imports.
    ListImports: AccountId = "dynamodb:ListImports";
    /// Back a table up.
    CreateBackup: TableRef = "dynamodb:CreateBackup";
    /// Remove a backup.
    DeleteBackup: TableRef = "dynamodb:DeleteBackup";
    /// Make a table from a backup.
    RestoreTableFromBackup: TableRef = "dynamodb:RestoreTableFromBackup";
    /// Make a table from a former state of another.
    RestoreTableToPointInTime: TableRef = "dynamodb:RestoreTableToPointInTime";
    /// Turn point-in-time recovery on or off.
    UpdateContinuousBackups: TableRef = "dynamodb:UpdateContinuousBackups";
    /// Write a former state of a table into a bucket.
    ExportTableToPointInTime: TableRef = "dynamodb:ExportTableToPointInTime";
    /// Make a table from the files in a bucket.
    ImportTable: TableRef = "dynamodb:ImportTable";
}
