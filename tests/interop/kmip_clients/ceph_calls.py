"""Runs the Ceph recipe against a monitor, an OSD that stores in memory, and a gateway."""

import os
import secrets
import subprocess
import uuid
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from guide import SPARE_PORT, blocks, connect, refused, run, server
from kmip.core.enums import RevocationReasonCode

CEPH = Path(os.environ["CONCORD_CEPH"])
PROGRAMS = CEPH / "usr/bin"
[LIBRARIES] = CEPH.glob("usr/lib/*-linux-gnu")
MONITOR_PORT, GATEWAY_PORT, OSD_PORT = range(SPARE_PORT, SPARE_PORT + 3)
FOLDER = Path.cwd()
settings, recipe = blocks("Ceph Object Gateway")
CONFIGURATION = f"""
[global]
fsid = {uuid.uuid4()}
mon host = v2:127.0.0.1:{MONITOR_PORT}
ms bind msgr1 = false
ms mon client mode = crc
auth cluster required = none
auth service required = none
auth client required = none
keyring = {FOLDER}/keyring
run dir = {FOLDER}
crash dir = {FOLDER}
admin socket = ""
log to file = false
mon cluster log to file = false
plugin dir = {LIBRARIES}/ceph
erasure code dir = {LIBRARIES}/ceph/erasure-code
osd class dir = {LIBRARIES}/rados-classes
osd pool default size = 1
osd pool default pg num = 1
osd crush chooseleaf type = 0
[mon]
public addr = v2:127.0.0.1:{MONITOR_PORT}
mon data = {FOLDER}/monitor
mon data avail crit = 0
paxos propose interval = 0.1
[osd]
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind port min = {OSD_PORT}
ms bind port max = {OSD_PORT + 30}
osd data = {FOLDER}/osd
osd objectstore = memstore
[client]
rgw data = {FOLDER}
rgw frontends = beast endpoint=127.0.0.1:{GATEWAY_PORT}
rgw dns name = localhost
rgw thread pool size = 8
rgw crypt require ssl = false
{settings}
"""


def call(program: str, *arguments: str) -> bytes:
    return subprocess.check_output([PROGRAMS / program, *arguments], timeout=120)


def check() -> None:
    secret = secrets.token_hex()
    call("radosgw-admin", "user", "create", "--uid=test", "--display-name=test", "--access-key=test", f"--secret={secret}")
    s3 = boto3.client(
        "s3", "us-east-1", endpoint_url=f"http://127.0.0.1:{GATEWAY_PORT}",
        aws_access_key_id="test", aws_secret_access_key=secret, config=Config(proxies={}),
    )
    s3.create_bucket(Bucket="invoices")
    with refused(ClientError, "PutObject"):
        run(recipe, s3=s3)

    key_id = run(blocks("PyKMIP")[0])["key_id"]
    assert run(recipe, s3=s3)["body"] == b"42 euros"
    pool = "--pool=default.rgw.buckets.data"
    [name] = call("rados", pool, "ls").decode().split()
    stored = call("rados", pool, "get", name, "-")
    assert len(stored) == len(b"42 euros") and stored != b"42 euros", stored

    with connect() as client:
        client.revoke(RevocationReasonCode.CESSATION_OF_OPERATION, key_id)
        client.destroy(key_id)
    with refused(ClientError, "GetObject"):
        s3.get_object(Bucket="invoices", Key="march")


Path("ceph.conf").write_text(CONFIGURATION)
os.environ["CEPH_CONF"] = f"{FOLDER}/ceph.conf"
os.environ["LD_LIBRARY_PATH"] = f"{LIBRARIES}:{LIBRARIES}/ceph:{CEPH}/usr/lib:{CEPH}/lib/{LIBRARIES.name}"
os.mkdir("osd")
call("ceph-mon", "--id=a", "--mkfs")
call("ceph-osd", "--id=0", "--mkfs", "--no-mon-config")
with (
    server(MONITOR_PORT, PROGRAMS / "ceph-mon", "--id=a", "-d"),
    server(OSD_PORT, PROGRAMS / "ceph-osd", "--id=0", "-d"),
    server(GATEWAY_PORT, PROGRAMS / "radosgw", "-d"),
):
    check()
