"""The DynamoDB API and table backups."""
