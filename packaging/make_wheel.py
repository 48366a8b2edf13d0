"""Makes a Python wheel that installs kmsd and kmsctl as commands, and prints its path.

Its only Python code is a pytest plugin. Installers copy the files in NAME.data/scripts to the environment's `bin` folder.
"""

import argparse
import base64
import hashlib
import os
import platform
import stat
import time
import zipfile
from pathlib import Path

PROGRAMS = ("kmsd", "kmsctl")
LICENSE = Path(__file__).parent.parent / "LICENSE"
PLUGIN = Path(__file__).with_name("pytest_concord_kms.py")

METADATA = """\
Metadata-Version: 2.4
Name: concord-kms
Version: {version}
Summary: A distributed, multi-region key management service with the API of AWS KMS
License-Expression: Apache-2.0
License-File: LICENSE
Classifier: Framework :: Pytest
Classifier: Operating System :: POSIX :: Linux
Classifier: Topic :: Security :: Cryptography
Description-Content-Type: text/markdown

This package installs the programs `kmsd` and `kmsctl` of Concord KMS.

`kmsd dev` runs a server for development and tests, and prints the environment variables that connect AWS clients to it.
With `concord_kms = true` in pytest's configuration, the included plugin runs that server for a test session.
"""

WHEEL = """\
Wheel-Version: 1.0
Generator: concord-kms
Root-Is-Purelib: false
Tag: {tag}
"""


def python_version(version: str) -> str:
    """Converts X.Y.Z~TIME.COMMIT to a development version, which pip also orders before the release X.Y.Z."""
    release, _, suffix = version.partition("~")
    if not suffix:
        return release

    commit_time, commit = suffix.split(".")
    # The letter keeps a commit that has only digits from being normalized as a number.
    return f"{release}.dev{commit_time}+g{commit}"


def record_line(name: str, contents: bytes) -> str:
    """Returns the line of the file RECORD with which an installer verifies a file."""
    digest = base64.urlsafe_b64encode(hashlib.sha256(contents).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(contents)}\n"


def add_file(wheel: zipfile.ZipFile, name: str, contents: bytes) -> None:
    """Adds a file with the commit's time, so that the same programs give the same wheel."""
    modified = time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time())))
    mode = 0o755 if ".data/scripts/" in name else 0o644

    entry = zipfile.ZipInfo(name, modified[:6])
    entry.external_attr = (stat.S_IFREG | mode) << 16
    wheel.writestr(entry, contents, zipfile.ZIP_DEFLATED)


def make_wheel(programs: Path, version: str, glibc: str, folder: Path) -> Path:
    """Writes the wheel into `folder`, and returns its path."""
    name = f"concord_kms-{version}"
    tag = f"py3-none-manylinux_{glibc.replace('.', '_')}_{platform.machine()}"

    files = {f"{name}.data/scripts/{program}": (programs / program).read_bytes() for program in PROGRAMS}
    files[PLUGIN.name] = PLUGIN.read_bytes()
    files[f"{name}.dist-info/entry_points.txt"] = f"[pytest11]\nconcord_kms = {PLUGIN.stem}\n".encode()
    files[f"{name}.dist-info/licenses/LICENSE"] = LICENSE.read_bytes()
    files[f"{name}.dist-info/METADATA"] = METADATA.format(version=version).encode()
    files[f"{name}.dist-info/WHEEL"] = WHEEL.format(tag=tag).encode()

    record = f"{name}.dist-info/RECORD"
    lines = [record_line(path, contents) for path, contents in files.items()]
    files[record] = "".join([*lines, f"{record},,\n"]).encode()

    unfinished = folder / f"{name}-{tag}.whl.new"
    with zipfile.ZipFile(unfinished, "w") as wheel:
        for path, contents in files.items():
            add_file(wheel, path, contents)
    return unfinished.replace(unfinished.with_suffix(""))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with kmsd and kmsctl")
    parser.add_argument("version", help="the output of packaging/version")
    parser.add_argument("glibc", help="the output of packaging/needed-glibc")
    parser.add_argument("out", type=Path, help="the output folder")
    arguments = parser.parse_args()

    print(make_wheel(arguments.programs, python_version(arguments.version), arguments.glibc, arguments.out))


if __name__ == "__main__":
    main()
