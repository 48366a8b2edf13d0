"""Runs the PyKMIP recipe, and the life of each kind of object in each version of KMIP."""

import os
from typing import Any

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from guide import blocks, connect, refused, run
from kmip.core import enums
from kmip.core.factories.attributes import AttributeFactory
from kmip.pie import objects
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure

AES = enums.CryptographicAlgorithm.AES
CBC = {
    "cryptographic_algorithm": AES,
    "block_cipher_mode": enums.BlockCipherMode.CBC,
    "padding_method": enums.PaddingMethod.PKCS5,
}


def attributes(client: ProxyKmipClient, key_id: str) -> dict[str, Any]:
    return {each.attribute_name.value: each.attribute_value for each in client.get_attributes(key_id)[1]}


def check_encryption(client: ProxyKmipClient, key_id: str) -> None:
    ciphertext, iv = client.encrypt(b"fourteen bytes", key_id, CBC)
    cipher = Cipher(algorithms.AES(client.get(key_id).value), modes.CBC(iv))
    assert cipher.decryptor().update(ciphertext) == b"fourteen bytes\x02\x02"
    assert client.decrypt(ciphertext, key_id, CBC, iv) == b"fourteen bytes"

    gcm = {"block_cipher_mode": enums.BlockCipherMode.GCM, "iv_length": 96, "tag_length": 16}
    ciphertext, iv = client.encrypt(b"fourteen bytes", key_id, gcm)
    expected = AESGCM(client.get(key_id).value).encrypt(iv, b"fourteen bytes", None)
    # This client discards the tag's own field.
    assert ciphertext == (expected if client.kmip_version < enums.KMIPVersion.KMIP_1_4 else expected[:-16])
    assert client.decrypt(expected, key_id, gcm, iv) == b"fourteen bytes"


def check_created_key(client: ProxyKmipClient, bits: int) -> None:
    name = [AttributeFactory().create_attribute(enums.AttributeType.NAME, "reused")]
    key_id = client.create(AES, bits, name="reused")
    with refused(KmipOperationFailure, "INVALID_FIELD"):
        client.create(AES, bits, name="reused")
    assert client.locate(attributes=name) == [key_id]
    key = client.get(key_id)
    assert len(key.value) * 8 == bits
    assert attributes(client, key_id)["State"].value == enums.State.PRE_ACTIVE

    client.activate(key_id)
    assert attributes(client, key_id)["State"].value == enums.State.ACTIVE
    assert "Activation Date" in client.get_attribute_list(key_id)
    if client.kmip_version >= enums.KMIPVersion.KMIP_1_2:
        check_encryption(client, key_id)
    with refused(KmipOperationFailure, "PERMISSION_DENIED"):
        client.destroy(key_id)

    client.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, key_id, "retired")
    assert attributes(client, key_id)["State"].value == enums.State.DEACTIVATED
    assert client.get(key_id) == key
    client.destroy(key_id)
    assert client.locate(attributes=name) == []
    with refused(KmipOperationFailure, "ITEM_NOT_FOUND"):
        client.get(key_id)


def check_registered_objects(client: ProxyKmipClient) -> None:
    for sent in [
        objects.SymmetricKey(AES, 256, os.urandom(32)),
        objects.SecretData(os.urandom(21), enums.SecretDataType.PASSWORD),
        objects.OpaqueObject(os.urandom(8192), enums.OpaqueDataType.NONE),
    ]:
        object_id = client.register(sent)
        assert client.get(object_id) == sent
        client.revoke(enums.RevocationReasonCode.KEY_COMPROMISE, object_id, compromise_occurrence_date=1)
        assert attributes(client, object_id)["Object Type"].value == sent.object_type
        assert object_id in client.locate()


[recipe] = blocks("PyKMIP")
result = run(recipe)
assert result["found"] == result["key_id"] and len(result["key"]) == 32
for minor, length in enumerate([256, 256, 128, 192, 256]):
    print(f"KMIP 1.{minor}", flush=True)
    with connect(version=enums.KMIPVersion[f"KMIP_1_{minor}"]) as connection:
        check_created_key(connection, length)
        check_registered_objects(connection)
