"""Moves MongoDB's master key and other objects from PyKMIP's server, as the guide describes.

usage: migration.py move KMSCTL SERVER_CERTIFICATE SERVER_KEY CLIENT_CERTIFICATE CLIENT_KEY
       migration.py decrypt PORT
"""

import hashlib
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
from pathlib import Path

from guide import KMIP_PORT, SPARE_PORT, blocks, connect, run, server
from kmip.core.enums import CryptographicAlgorithm, OpaqueDataType, RevocationReasonCode, State
from kmip.pie.client import ProxyKmipClient
from kmip.pie.objects import OpaqueObject
from pymongo import MongoClient
from pymongo.encryption import ClientEncryption
from waiting import until

OLD_PORT = SPARE_PORT + 1
combine_files, recipe, _ = blocks("MongoDB field encryption")
[command] = blocks("Moving from another server")


def migrate(line=command, succeeds=True):
    """Returns the result for each identifier, and the standard error."""
    done = subprocess.run(["sh", "-c", f"{line.strip()} --output json"], capture_output=True, text=True, check=False)
    assert (done.returncode == 0) == succeeds, done
    return {row["Id"]: row["Result"] for row in json.loads(done.stdout or "{}").get("Objects", [])}, done.stderr


def attributes(client, key_id, *names):
    return [attribute.attribute_value for attribute in client.get_attributes(key_id, list(names))[1]]


def copy_and_repeat(old, new, server_certificate):
    active, later, gone = (old.create(CryptographicAlgorithm.AES, 256, name=name) for name in ["a", "b", "c"])
    opaque = old.register(OpaqueObject(b"opaque", OpaqueDataType.NONE))
    old.activate(active)
    assert migrate()[0] == dict.fromkeys(["1", active, later, gone, opaque], "Imported")
    assert "may have more" in migrate(f"{command.strip()} --expect 6", succeeds=False)[1]
    for key_id in ["1", active, later, opaque]:
        assert new.get(key_id).value == old.get(key_id).value
    names = ["Name", "State", "Initial Date", "Cryptographic Usage Mask"]
    assert attributes(new, active, *names) == attributes(old, active, *names)

    old.revoke(RevocationReasonCode.KEY_COMPROMISE, later)
    new.revoke(RevocationReasonCode.SUPERSEDED, active)
    new.destroy(gone)
    unsupported = old.create(CryptographicAlgorithm.CAMELLIA, 128)
    results, errors = migrate(succeeds=False)
    assert results == {
        "1": "Unchanged", active: "Unchanged", opaque: "Unchanged", later: "Updated", gone: "Skipped", unsupported: "Failed",
    }, results
    assert "1 object could not be copied" in errors, errors
    states = [attributes(new, key_id, "State")[0].value for key_id in [active, later, gone]]
    assert states == [State.DEACTIVATED, State.COMPROMISED, State.DESTROYED], states

    fingerprint = hashlib.sha256(ssl.PEM_cert_to_DER_cert(Path(server_certificate).read_text())).hexdigest()
    pinned = command.replace("--from-ca old-ca.pem", f"1 --from-user db --from-fingerprint {fingerprint}")
    assert migrate(pinned)[0] == {"1": "Unchanged"}
    assert fingerprint in migrate(pinned.replace(fingerprint, "0" * 64), succeeds=False)[1]
    assert "is not the key of" in migrate(command.replace("old-key.pem", "kmip-key.pem"), succeeds=False)[1]


def move(kmsctl, server_certificate, server_key, certificate, key):
    os.environ["PATH"] = f"{Path(kmsctl).parent}:{os.environ['PATH']}"
    for source, name in [("kmip-ca.pem", "old-ca.pem"), (certificate, "old.pem"), (key, "old-key.pem")]:
        shutil.copy(source, name)
    Path("combined.pem").write_text(Path(certificate).read_text() + Path(key).read_text())
    arguments = [Path("pykmip").absolute(), str(OLD_PORT), server_certificate, server_key, Path("old-ca.pem").absolute()]
    with subprocess.Popen([sys.executable, Path(__file__).with_name("pykmip_server.py"), *arguments], stdin=subprocess.PIPE):
        until("PyKMIP to listen", lambda: socket.create_connection(("127.0.0.1", OLD_PORT)).close() is None, OSError, within_s=180)
        mongo = run(recipe.replace("True", "False").replace(f"localhost:{KMIP_PORT}", f"localhost:{OLD_PORT}"))["mongo"]
        assert mongo.encryption.keys.find_one()["masterKey"]["keyId"] == "1"
        mongo.admin.command("fsync")
        old = ProxyKmipClient("127.0.0.1", OLD_PORT, certificate, key, "old-ca.pem", "PROTOCOL_TLS", config_file=os.devnull)
        with old, connect() as new:
            copy_and_repeat(old, new, server_certificate)
    assert "no response from" in migrate(succeeds=False)[1]
    subprocess.run(["sh", "-ec", combine_files], check=True)
    decrypt(KMIP_PORT)


def decrypt(port):
    mongo = MongoClient(f"mongodb://127.0.0.1:{SPARE_PORT}")
    tls = {"kmip": {"tlsCAFile": "kmip-ca.pem", "tlsCertificateKeyFile": "combined.pem"}}
    with ClientEncryption({"kmip": {"endpoint": f"localhost:{port}"}}, "encryption.keys", mongo, mongo.codec_options, tls) as new:
        assert new.decrypt(mongo.shop.orders.find_one()["card"]) == "4111 1111 1111 1111"


os.makedirs("mongodb", exist_ok=True)
with server(
    SPARE_PORT, Path(os.environ["CONCORD_MONGODB"]) / "mongod",
    "--dbpath=mongodb", "--bind_ip=127.0.0.1", f"--port={SPARE_PORT}", "--nounixsocket", "--wiredTigerCacheSizeGB=0.25",
):
    {"move": move, "decrypt": decrypt}[sys.argv[1]](*sys.argv[2:])
