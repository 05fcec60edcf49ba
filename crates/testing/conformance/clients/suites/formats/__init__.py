"""Writers and verifiers of the data directories in `tests/golden`."""
