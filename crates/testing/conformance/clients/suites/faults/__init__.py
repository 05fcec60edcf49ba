"""Fault injectors, and the workloads that run across faults."""
