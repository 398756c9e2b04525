"""Builds the package conch-client with Python alone. pip calls its functions in this folder (PEP 517)."""

import base64
import hashlib
import io
import os
import tarfile
import zipfile
from typing import Any

NAME, VERSION = "conch_client", "1.2.0"
METADATA = f"""Metadata-Version: 2.1
Name: conch-client
Version: {VERSION}
Summary: Locks and elections of Conch
License: Apache-2.0
Requires-Python: >=3.8
""".encode()
WHEEL = b"Wheel-Version: 1.0\nGenerator: build_conch\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def read(name: str) -> bytes:
    with open(name, "rb") as f:
        return f.read()


def build_wheel(wheel_directory: str, config_settings: Any = None, metadata_directory: Any = None) -> str:
    info = f"{NAME}-{VERSION}.dist-info"
    # Type checkers believe the types of a package only, so conch.py becomes one.
    files = {"conch/__init__.py": read("conch.py"), "conch/py.typed": b"", f"{info}/METADATA": METADATA, f"{info}/WHEEL": WHEEL}
    record = ""
    for name, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        record += f"{name},sha256={digest},{len(data)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    wheel = f"{NAME}-{VERSION}-py3-none-any.whl"
    with zipfile.ZipFile(os.path.join(wheel_directory, wheel), "w", zipfile.ZIP_DEFLATED) as out:
        for name, data in files.items():
            out.writestr(name, data)
    return wheel


def build_sdist(sdist_directory: str, config_settings: Any = None) -> str:
    top = f"{NAME}-{VERSION}"
    files = {name: read(name) for name in ("conch.py", "build_conch.py", "pyproject.toml")}
    with tarfile.open(os.path.join(sdist_directory, f"{top}.tar.gz"), "w:gz", format=tarfile.PAX_FORMAT) as out:
        for name, data in {**files, "PKG-INFO": METADATA}.items():
            entry = tarfile.TarInfo(f"{top}/{name}")
            entry.size = len(data)
            out.addfile(entry, io.BytesIO(data))
    return f"{top}.tar.gz"
