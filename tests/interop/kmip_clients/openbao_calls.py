"""Runs the OpenBao recipe: the server is initialized, and then unseals itself whenever Concord has its key.

usage: openbao_calls.py KEY_IDENTIFIER
"""

import json
import os
import subprocess
import sys
from pathlib import Path

from guide import SPARE_PORT, blocks, connect, server
from kmip.core.enums import RevocationReasonCode
from waiting import until

BAO = Path(os.environ["CONCORD_OPENBAO"])
[KEY_ID] = sys.argv[1:]
[seal] = blocks("OpenBao")
CONFIGURATION = f"""
api_addr = "http://127.0.0.1:{SPARE_PORT}"
cluster_addr = "https://127.0.0.1:{SPARE_PORT + 1}"
listener "tcp" {{
  address         = "127.0.0.1:{SPARE_PORT}"
  cluster_address = "127.0.0.1:{SPARE_PORT + 1}"
  tls_disable     = true
}}
storage "raft" {{
  path                   = "{Path.cwd()}/data"
  performance_multiplier = 1
}}
telemetry {{
  disable_hostname          = true
  prometheus_retention_time = "0s"
  usage_gauge_period        = "none"
}}
{seal.replace("IDENTIFIER", KEY_ID)}
"""
START = ("server", "-config=openbao.hcl")


def bao(*arguments: str) -> str:
    return subprocess.check_output([BAO, *arguments], text=True, timeout=120)


def wait_until_active() -> None:
    until("OpenBao to unseal itself", lambda: bao("secrets", "list"), subprocess.CalledProcessError)


Path("openbao.hcl").write_text(CONFIGURATION)
os.mkdir("data")
os.environ["BAO_ADDR"] = f"http://127.0.0.1:{SPARE_PORT}"

with server(SPARE_PORT, BAO, *START):
    os.environ["BAO_TOKEN"] = json.loads(bao("operator", "init", "-format=json"))["root_token"]
    wait_until_active()
    bao("write", "cubbyhole/invoice", "total=42")

with server(SPARE_PORT, BAO, *START):
    wait_until_active()
    assert json.loads(bao("status", "-format=json"))["type"] == "kmip"
    assert bao("read", "-field=total", "cubbyhole/invoice") == "42"

with connect() as client:
    client.revoke(RevocationReasonCode.CESSATION_OF_OPERATION, KEY_ID)
    client.destroy(KEY_ID)
with server(SPARE_PORT, BAO, *START):
    until("OpenBao to miss its key", lambda: "failed to unseal" in Path("bao.log").read_text(), OSError)
    status = subprocess.run([BAO, "status", "-format=json"], capture_output=True, timeout=120, check=False)
    assert json.loads(status.stdout)["sealed"], status
