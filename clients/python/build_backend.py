# SPDX-License-Identifier: Apache-2.0
"""Builds the wheel and the source archive of the Python client (PEP 517), with the standard library only.

pip calls the functions below. To build both files yourself:

    python3 build_backend.py DIRECTORY

The same sources give the same bytes: times are fixed, and nothing is compressed, because versions of zlib differ.
"""

from __future__ import annotations

import base64
import gzip
import hashlib
import io
import re
import sys
import tarfile
import zipfile
from pathlib import Path
from typing import Any, Dict, Optional

HERE = Path(__file__).resolve().parent
NAME = "evensong"


def _version() -> str:
    source = (HERE / NAME / "_version.py").read_text(encoding="utf-8")
    found = re.search(r'^__version__ = "(.+)"$', source, re.MULTILINE)
    if found is None:
        raise ValueError("_version.py has no __version__")
    return found.group(1)


def _metadata() -> bytes:
    return f"""Metadata-Version: 2.2
Name: {NAME}
Version: {_version()}
Summary: Client for Evensong daemons and those of the Spread toolkit
License: Apache-2.0
Requires-Python: >=3.9
Classifier: License :: OSI Approved :: Apache Software License
Classifier: Programming Language :: Python :: 3
Classifier: Typing :: Typed
""".encode()


def _license() -> bytes:
    """The license is beside this file in a source archive, and at the top of a checkout."""
    path = HERE / "LICENSE"
    return (path if path.exists() else HERE.parent.parent / "LICENSE").read_bytes()


def _package() -> Dict[str, bytes]:
    """Returns the files of the package, by their paths."""
    paths = sorted(path.name for path in (HERE / NAME).glob("*.py"))
    return {f"{NAME}/{name}": (HERE / NAME / name).read_bytes() for name in (*paths, "py.typed")}


def build_wheel(
    wheel_directory: str, config_settings: Optional[Dict[str, Any]] = None, metadata_directory: Optional[str] = None
) -> str:
    """Writes the wheel and returns its name."""
    return _wheel(wheel_directory, _package())


def build_editable(
    wheel_directory: str, config_settings: Optional[Dict[str, Any]] = None, metadata_directory: Optional[str] = None
) -> str:
    """Writes the wheel for "pip install -e" (PEP 660). It adds this directory to the search path."""
    return _wheel(wheel_directory, {f"{NAME}.pth": bytes(HERE) + b"\n"})


def _wheel(wheel_directory: str, contents: Dict[str, bytes]) -> str:
    info = f"{NAME}-{_version()}.dist-info"
    files = {
        **contents,
        f"{info}/LICENSE": _license(),
        f"{info}/METADATA": _metadata(),
        f"{info}/WHEEL": b"Wheel-Version: 1.0\nGenerator: evensong\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    record = ""
    for path, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
        record += f"{path},sha256={digest},{len(data)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    wheel = f"{NAME}-{_version()}-py3-none-any.whl"
    with zipfile.ZipFile(Path(wheel_directory, wheel), "w") as out:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path, (1980, 1, 1, 0, 0, 0))
            entry.create_system = 3  # Unix, on every system
            entry.external_attr = 0o100644 << 16
            out.writestr(entry, data)
    return wheel


def build_sdist(sdist_directory: str, config_settings: Optional[Dict[str, Any]] = None) -> str:
    """Writes the source archive and returns its name."""
    top = f"{NAME}-{_version()}"
    files = {name: (HERE / name).read_bytes() for name in ("README.md", "build_backend.py", "pyproject.toml")}
    files.update({**_package(), "LICENSE": _license(), "PKG-INFO": _metadata()})
    tar = io.BytesIO()
    with tarfile.open(fileobj=tar, mode="w", format=tarfile.PAX_FORMAT) as out:
        for name, data in sorted(files.items()):
            entry = tarfile.TarInfo(f"{top}/{name}")
            entry.size = len(data)
            out.addfile(entry, io.BytesIO(data))
    with open(Path(sdist_directory, f"{top}.tar.gz"), "wb") as raw, gzip.GzipFile("", "wb", 0, raw, mtime=0) as packed:
        packed.write(tar.getvalue())
    return f"{top}.tar.gz"


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit("usage: build_backend.py DIRECTORY")
    Path(sys.argv[1]).mkdir(parents=True, exist_ok=True)
    print(build_wheel(sys.argv[1]))
    print(build_sdist(sys.argv[1]))
