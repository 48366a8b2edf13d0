"""Loads Barbican's plugin with the guide's configuration, and stores, reads and deletes each kind of secret."""

import os
from base64 import b64decode, b64encode
from pathlib import Path

from barbican.plugin import kmip_secret_store
from barbican.plugin.interface import secret_store
from barbican.plugin.interface.secret_store import KeySpec, SecretDTO, SecretGeneralException, SecretType
from guide import blocks, refused

[configuration] = blocks("OpenStack Barbican")
Path("barbican.conf").write_text(configuration)
os.chmod("kmip-key.pem", 0o400)
for module in [secret_store, kmip_secret_store]:
    module.CONF(["--config-file", "barbican.conf"])
store = secret_store.SecretStorePluginManager().get_plugin_generate(KeySpec("aes", 256))
assert isinstance(store, kmip_secret_store.KMIPSecretStore), store


def read_and_delete(kind: str, metadata: dict[str, str]) -> bytes:
    secret = store.get_secret(kind, metadata).secret
    store.delete_secret(metadata)
    with refused(SecretGeneralException, "ITEM_NOT_FOUND"):
        store.get_secret(kind, metadata)
    return b64decode(secret)


for bits in [128, 192, 256]:
    generated = store.generate_symmetric_key(KeySpec("aes", bits))
    assert len(read_and_delete(SecretType.SYMMETRIC, generated)) * 8 == bits

for secret_type, spec, value in [
    (SecretType.SYMMETRIC, KeySpec("aes", 256), os.urandom(32)),
    (SecretType.PASSPHRASE, KeySpec(), "pässphrase".encode()),
    (SecretType.OPAQUE, KeySpec(), os.urandom(8192)),
]:
    # Both secrets have PyKMIP's default name.
    stored = [store.store_secret(SecretDTO(secret_type, b64encode(value), spec, None)) for _ in range(2)]
    assert [read_and_delete(secret_type, each) for each in stored] == [value, value], secret_type

with refused(SecretGeneralException, "AES"):
    store.generate_symmetric_key(KeySpec("desede", 168))
with refused(SecretGeneralException, "OPERATION_NOT_SUPPORTED"):
    store.generate_asymmetric_key(KeySpec("rsa", 2048))
