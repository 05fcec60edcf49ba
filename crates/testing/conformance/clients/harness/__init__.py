"""Modules that the suites and benchmarks share."""
