"""Identities, policies and the audit log."""
