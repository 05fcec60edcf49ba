"""Benchmarks that compare Undercroft with other programs."""
