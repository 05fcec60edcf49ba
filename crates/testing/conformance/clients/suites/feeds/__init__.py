"""Bucket events and replication."""
