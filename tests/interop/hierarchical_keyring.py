"""Runs the examples of docs/guides/hierarchical-keyring.md, with moto as DynamoDB, and checks what the page says of them.

Usage: hierarchical_keyring.py PROFILE CREATING_CODE USING_CODE
"""

import logging
import os
import sys

import boto3
from aws_encryption_sdk.exceptions import AWSEncryptionSDKClientError
from moto.server import ThreadedMotoServer

from waiting import until

profile, creating, using = sys.argv[1:]

# They log each request, and the refusal that is expected here.
logging.getLogger("werkzeug").setLevel(logging.ERROR)
logging.getLogger("aws_encryption_sdk").addHandler(logging.NullHandler())

dynamodb = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
dynamodb.start()
os.environ["AWS_PROFILE"] = profile
os.environ["AWS_ENDPOINT_URL_DYNAMODB"] = f"http://127.0.0.1:{dynamodb.get_host_and_port()[1]}"

administrator = boto3.client("kms")
key = administrator.create_key()["KeyMetadata"]["KeyId"]
administrator.create_alias(AliasName="alias/app", TargetKeyId=key)

cached = {}
exec(creating, cached)
calls = []
cached["kms"].meta.events.register("before-call.kms", lambda model, **_: calls.append(model.name))
exec(using, cached)
assert calls == ["Decrypt", "Decrypt"], calls

# The SDK accepts no shorter time.
expiring = dict(cached)
exec(using.replace("ttl_seconds=600", "ttl_seconds=11"), expiring)
administrator.disable_key(KeyId=key)


def decrypt(example):
    return example["sdk"].decrypt(source=example["message"], keyring=example["keyring"])[0]


def is_refused():
    try:
        decrypt(expiring)
    except AWSEncryptionSDKClientError as error:
        assert "is disabled" in repr(error.args), error.args
        return True
    return False


until("the cache to expire", is_refused, ())
assert decrypt(cached) == b"order 29"

dynamodb.stop()
print("a disabled key works until the cache expires")
