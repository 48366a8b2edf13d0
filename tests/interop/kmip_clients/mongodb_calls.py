"""Runs the MongoDB recipe against a real mongod, with and without delegation."""

import os
import subprocess
from pathlib import Path

from guide import SPARE_PORT, blocks, connect, refused, run, server
from kmip.core.enums import ObjectType, RevocationReasonCode
from pymongo.encryption import ClientEncryption
from pymongo.errors import EncryptionError

CARD = "4111 1111 1111 1111"
combine_files, recipe, rotation = blocks("MongoDB field encryption")


def check(delegated: bool) -> None:
    print(f"delegated: {delegated}", flush=True)
    result = run(recipe.replace("True", str(delegated)))
    assert result["plaintext"] == CARD
    mongo = result["mongo"]
    stored = mongo.shop.orders.find_one(result["order"])["card"]
    assert CARD.encode() not in stored

    def decrypt_without_cache() -> str:
        with ClientEncryption(result["providers"], "encryption.keys", mongo, mongo.codec_options, result["tls"]) as new:
            return new.decrypt(stored)

    def master_key() -> str:
        return mongo.encryption.keys.find_one()["masterKey"]["keyId"]

    def destroy(key_id: str) -> None:
        with connect() as client:
            assert client.get(key_id).object_type == (ObjectType.SYMMETRIC_KEY if delegated else ObjectType.SECRET_DATA)
            client.revoke(RevocationReasonCode.SUPERSEDED, key_id)
            client.destroy(key_id)

    assert decrypt_without_cache() == CARD
    old = master_key()
    run(rotation.replace("True", str(delegated)), **result)
    destroy(old)
    assert decrypt_without_cache() == CARD
    destroy(master_key())
    with refused(EncryptionError, "Item Not Found"):
        decrypt_without_cache()
    mongo.drop_database("encryption")
    mongo.close()


subprocess.run(["sh", "-ec", combine_files], check=True)
os.mkdir("mongodb")
with server(
    SPARE_PORT, Path(os.environ["CONCORD_MONGODB"]) / "mongod",
    "--dbpath=mongodb", "--bind_ip=127.0.0.1", f"--port={SPARE_PORT}", "--nounixsocket", "--wiredTigerCacheSizeGB=0.25",
):
    check(delegated=True)
    check(delegated=False)
