"""Reads the recipes of docs/guides/kmip.md, and starts the programs that they need.

The scripts here run in a folder with kmip-ca.pem, kmip.pem and kmip-key.pem. KMIP_PORT is the port of a KMIP listener on
loopback, and SPARE_PORT is the first of 40 unused ports.
"""

import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kmip.core.enums import KMIPVersion
from kmip.pie.client import ProxyKmipClient

sys.path.append(str(Path(__file__).parents[1]))
from servers import server as server

PAGE = Path(__file__).parents[3] / "docs/guides/kmip.md"
KMIP_PORT = int(os.environ["KMIP_PORT"])
SPARE_PORT = int(os.environ["SPARE_PORT"])
REPLACEMENTS = {
    "old-kms.internal:5696": f"localhost:{SPARE_PORT + 1}",
    "old-kms.internal": "localhost",
    "5697": str(SPARE_PORT + 2),
    "/etc/pykmip": os.getcwd(),
    "kms.us-east-1.internal": "localhost",
    "5696": str(KMIP_PORT),
    "db.internal:27017": f"127.0.0.1:{SPARE_PORT}",
    "/etc/kmip": os.getcwd(),
}


def blocks(heading: str) -> list[str]:
    """Returns the code blocks of a section, with this test's addresses and paths."""
    section = PAGE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    section = re.sub("|".join(map(re.escape, REPLACEMENTS)), lambda match: REPLACEMENTS[match[0]], section)
    return re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)


def run(code: str, **variables: Any) -> dict[str, Any]:
    """Runs a block of Python, and returns its variables."""
    exec(code, variables)
    return variables


def connect(port: int = KMIP_PORT, version: KMIPVersion = KMIPVersion.KMIP_1_2) -> ProxyKmipClient:
    """Returns a client that connects in a `with` statement."""
    return ProxyKmipClient(
        hostname="127.0.0.1", port=port, ca="kmip-ca.pem", cert="kmip.pem", key="kmip-key.pem",
        ssl_version="PROTOCOL_TLS", config_file=os.devnull, kmip_version=version,
    )


@contextmanager
def refused(kind: type[Exception], words: str) -> Iterator[None]:
    """Checks that the body raises an exception of this kind, whose text contains `words`."""
    try:
        yield
    except kind as error:
        assert words in str(error), f"expected {words!r} in: {error}"
    else:
        raise AssertionError(f"expected a failure with {words!r}")
