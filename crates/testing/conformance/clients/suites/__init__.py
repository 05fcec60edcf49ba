"""The scripts that the Rust tests run, by subject."""
