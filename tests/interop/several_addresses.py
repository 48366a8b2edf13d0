"""An unmodified boto3 whose endpoint is one name with the addresses of all nodes of a region, as a DNS server would give
them. AWS_CONFIG_FILE and AWS_SHARED_CREDENTIALS_FILE name the region's profile.

Usage: several_addresses.py REGION PORT PROGRESS END ADDRESS...
Calls until the file END is there, and prints how many calls were made. Ends with an exception at the first that fails after
the SDK's own repetitions. Adds a byte to the file PROGRESS after each round of calls.
"""

import pathlib
import random
import socket
import sys

import boto3

REGION, PORT, PROGRESS, END, *ADDRESSES = sys.argv[1:]
NAME = "kms.test"

resolve = socket.getaddrinfo


def resolve_the_name(host, *rest, **options):
    if host != NAME:
        return resolve(host, *rest, **options)
    in_turn = random.sample(ADDRESSES, len(ADDRESSES))
    return [found for address in in_turn for found in resolve(address, *rest, **options)]


socket.getaddrinfo = resolve_the_name
session = boto3.Session(profile_name=f"concord-{REGION}")


def client():
    return session.client("kms", endpoint_url=f"http://{NAME}:{PORT}")


def main():
    kms = client()
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    calls = 1
    while not pathlib.Path(END).exists():
        if calls % 100 == 1:
            # New connections, to whichever address comes first.
            kms = client()
        text = str(calls).encode()
        sealed = kms.encrypt(KeyId=key, Plaintext=text)["CiphertextBlob"]
        assert kms.decrypt(CiphertextBlob=sealed)["Plaintext"] == text
        kms.update_key_description(KeyId=key, Description=str(calls))
        calls += 3
        with open(PROGRESS, "ab") as progress:
            progress.write(b".")
    print(calls)


main()
