"""Batches, snapshots, inventories, functions and Select."""
