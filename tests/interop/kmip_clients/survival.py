"""Checks with PyKMIP that no acknowledged key is lost.

`register` registers keys until the server dies, and lists each acknowledged one in acknowledged.txt.
`get PORT...` checks that at least one of the listeners returns each of those keys.
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from guide import connect
from kmip.core.enums import CryptographicAlgorithm, ResultReason
from kmip.pie.exceptions import KmipOperationFailure
from kmip.pie.objects import SymmetricKey

ACKNOWLEDGED = Path("acknowledged.txt")
CLIENTS = 8


def register() -> None:
    with connect() as client, ACKNOWLEDGED.open("ab", buffering=0) as file:
        while True:
            value = os.urandom(32)
            try:
                key_id = client.register(SymmetricKey(CryptographicAlgorithm.AES, 256, value))
            except KmipOperationFailure as failure:
                # On a busy machine, a confirmation or a heartbeat can be late.
                assert failure.reason == ResultReason.GENERAL_FAILURE, failure
                print(failure, file=sys.stderr)
                time.sleep(0.1)
            else:
                file.write(f"{key_id} {value.hex()}\n".encode())


def get(ports: list[str]) -> None:
    keys = dict(line.split() for line in ACKNOWLEDGED.read_text().splitlines())
    assert keys, "no key was acknowledged"
    missing: dict[str, list[str]] = {key_id: [] for key_id in keys}
    for port in ports:
        with connect(int(port)) as client:
            for key_id in list(missing):
                try:
                    assert client.get(key_id).value.hex() == keys[key_id], f"{key_id} has changed"
                    del missing[key_id]
                except KmipOperationFailure as failure:
                    missing[key_id].append(f"port {port}: {failure}")
    assert not missing, f"{len(missing)} of {len(keys)} keys are missing: {list(missing.items())[:5]}"


if sys.argv[1] == "register":
    with ThreadPoolExecutor(CLIENTS) as pool:
        for task in [pool.submit(register) for _ in range(CLIENTS)]:
            try:
                task.result()
            except (OSError, EOFError) as error:
                print(f"the connection has ended: {error!r}", file=sys.stderr)
else:
    get(sys.argv[2:])
