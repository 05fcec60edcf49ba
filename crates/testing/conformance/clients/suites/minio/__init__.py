"""Migration from MinIO, and its dialect."""
