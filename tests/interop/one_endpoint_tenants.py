"""An application that creates a key, an alias and a grant for each new tenant, with boto3's default settings.

Each input line is a command, and each output line is its result in JSON.
"""

import itertools
import json
import os
import random
import sys
import threading
import time

import boto3
from botocore.exceptions import BotoCoreError, ClientError
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding

ERRORS = (BotoCoreError, ClientError)
MATERIAL = os.urandom(32)

session = boto3.Session(profile_name="prod-us-east-1")
kms, iam = session.client("kms"), session.client("iam")
grantee = iam.create_user(UserName="tenants")["User"]["Arn"]
access_key = iam.create_access_key(UserName="tenants")["AccessKey"]

stops = threading.Event()
threads = []
ciphertexts, failures, pauses = [], [], [0.0]


def reader(**settings):
    """A client whose only permissions are the tenants' grants."""
    keys = {"aws_access_key_id": access_key["AccessKeyId"], "aws_secret_access_key": access_key["SecretAccessKey"]}
    return session.client("kms", **keys, **settings)


def insist(operation, **parameters):
    """Repeats a call for as long as the region cannot make changes."""
    while True:
        try:
            return operation(**parameters)
        except kms.exceptions.AlreadyExistsException:
            return None
        except ERRORS as error:
            print(error, file=sys.stderr)
            time.sleep(0.2)


def add_tenants():
    last = time.monotonic()
    for number in itertools.count():
        key = insist(kms.create_key)["KeyMetadata"]["Arn"]
        alias = f"alias/tenant-{number}"
        insist(kms.create_alias, AliasName=alias, TargetKeyId=key)
        insist(kms.create_grant, KeyId=key, GranteePrincipal=grantee, Operations=["Decrypt"], Name="tenant")
        ciphertexts.append((insist(kms.encrypt, KeyId=alias, Plaintext=alias)["CiphertextBlob"], alias))

        pauses.append(time.monotonic() - last)
        if stops.wait(0.3):
            return
        last = time.monotonic()


def decrypt(client, ciphertext, alias):
    try:
        if client.decrypt(CiphertextBlob=ciphertext)["Plaintext"] != alias.encode():
            failures.append(f"{alias}: another plaintext")
    except ERRORS as error:
        failures.append(f"{alias}: {error}")


def read(client):
    while not stops.wait(0.1):
        if ciphertexts:
            decrypt(client, *random.choice(ciphertexts))


def start():
    threads.extend([threading.Thread(target=add_tenants), threading.Thread(target=read, args=(reader(),))])
    for thread in threads:
        thread.daemon = True
        thread.start()


def finish(*ports):
    """Stops, and decrypts everything at each of these nodes."""
    stops.set()
    for thread in threads:
        thread.join()
    for port in ports:
        client = reader(endpoint_url=f"https://127.0.0.1:{port}")
        for ciphertext, alias in ciphertexts:
            decrypt(client, ciphertext, alias)


def import_material(key=None):
    """Imports the same material every time, into `key` or else into a new key."""
    key = key or kms.create_key(Origin="EXTERNAL")["KeyMetadata"]["Arn"]
    wrapping = {"WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"}
    parameters = insist(kms.get_parameters_for_import, KeyId=key, **wrapping)
    oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
    kms.import_key_material(
        KeyId=key,
        ImportToken=parameters["ImportToken"],
        EncryptedKeyMaterial=serialization.load_der_public_key(parameters["PublicKey"]).encrypt(MATERIAL, oaep),
        ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE",
    )
    return key


COMMANDS = {"start": start, "report": lambda: None, "finish": finish, "import": import_material}
for line in sys.stdin:
    command, *arguments = line.split()
    key = COMMANDS[command](*arguments)
    print(json.dumps({"key": key, "tenants": len(ciphertexts), "failures": failures, "pause_s": max(pauses)}))
    sys.stdout.flush()
