"""Tests that use the pytest plugin of the wheel, which pytest.ini turns on. They create their client as an application would."""

import boto3  # type: ignore[import-untyped]
import pytest

pytestmark = pytest.mark.usefixtures("concord_kms")

kms = boto3.client("kms")


def test_ciphertext_decrypts() -> None:
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]

    ciphertext = kms.encrypt(KeyId=key_id, Plaintext=b"a secret")["CiphertextBlob"]

    assert kms.decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"a secret"


def test_disabled_key_does_not_decrypt() -> None:
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    ciphertext = kms.encrypt(KeyId=key_id, Plaintext=b"a secret")["CiphertextBlob"]

    kms.disable_key(KeyId=key_id)

    with pytest.raises(kms.exceptions.DisabledException):
        kms.decrypt(CiphertextBlob=ciphertext)
