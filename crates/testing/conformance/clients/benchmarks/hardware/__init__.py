"""The parts of `hardware_bench.py`: simulated spindles, a delayed line, servers on them, and the rows."""
