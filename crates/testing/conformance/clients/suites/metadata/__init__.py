"""Metadata backups, restores and external stores."""
