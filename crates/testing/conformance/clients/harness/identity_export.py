"""The archive of `mc admin cluster iam export`."""

import io
import json
import zipfile
from typing import Any


def archive(**files: Any) -> bytes:
    """Each argument is one file, such as `users` or `policies`."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as packed:
        for name, content in files.items():
            packed.writestr(f"iam-assets/{name}.json", json.dumps(content))
    return buffer.getvalue()
