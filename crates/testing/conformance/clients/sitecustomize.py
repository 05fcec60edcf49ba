"""Python runs this before each client, because the harness names this folder in PYTHONPATH.

With the default settings, boto3 and aws-cli spend half of their start and exit in the cycle collector, which scans their models again and again.
"""

import atexit
import gc

gc.set_threshold(50_000)
atexit.register(gc.freeze)
