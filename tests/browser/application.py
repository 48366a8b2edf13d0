"""An application that has only the settings from the console. Its argument is a key that it must not use."""

import os
import sys

import boto3
from botocore.exceptions import ClientError


def main(other_key: str) -> None:
    kms = boto3.client("kms", endpoint_url=os.environ["AWS_ENDPOINT_URL_KMS"])
    key = os.environ["KMS_KEY_ID"]
    blob = kms.encrypt(KeyId=key, Plaintext=b"order 1")["CiphertextBlob"]
    assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"order 1"
    forbidden = {
        "encrypt": {"KeyId": other_key, "Plaintext": b"order 1"},
        "describe_key": {"KeyId": other_key},
        "disable_key": {"KeyId": key},
        "list_keys": {},
    }
    for operation, request in forbidden.items():
        try:
            getattr(kms, operation)(**request)
        except ClientError as error:
            if error.response["Error"]["Code"] != "AccessDeniedException":
                raise
        else:
            sys.exit(f"{operation} was allowed")


if __name__ == "__main__":
    main(sys.argv[1])
