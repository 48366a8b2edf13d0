"""Encrypts a value with MongoDB's `aws` key provider, which has its own signer and HTTP parser.

Usage: mongodb_aws_calls.py ENDPOINT CA KEY_ARN UNUSED_PORT
"""

import configparser
import os
import sys
from pathlib import Path

from pymongo import MongoClient
from pymongo.encryption import Algorithm, ClientEncryption
from pymongo.errors import EncryptionError

from servers import server

endpoint, ca, key, port = sys.argv[1:]
region = key.split(":")[3]
profiles = configparser.ConfigParser()
profiles.read(os.environ["AWS_SHARED_CREDENTIALS_FILE"])
profile = profiles[f"concord-{region}"]
providers = {"aws": {"accessKeyId": profile["aws_access_key_id"], "secretAccessKey": profile["aws_secret_access_key"]}}
master_key = {"region": region, "key": key, "endpoint": endpoint}


def connect(mongo):
    """Returns a client with an empty cache of keys."""
    return ClientEncryption(providers, "encryption.keys", mongo, mongo.codec_options, {"aws": {"tlsCAFile": ca}})


os.mkdir("mongodb")
with server(
    int(port), Path(os.environ["CONCORD_MONGODB"]) / "mongod",
    "--dbpath=mongodb", "--bind_ip=127.0.0.1", f"--port={port}", "--nounixsocket", "--wiredTigerCacheSizeGB=0.25",
), MongoClient("127.0.0.1", int(port)) as mongo, connect(mongo) as writer, connect(mongo) as reader:
    data_key = writer.create_data_key("aws", master_key)
    stored = writer.encrypt("a card", Algorithm.AEAD_AES_256_CBC_HMAC_SHA_512_Random, data_key)
    assert reader.decrypt(stored) == "a card"
    try:
        writer.create_data_key("aws", {**master_key, "key": "alias/missing"})
    except EncryptionError as error:
        assert "NotFoundException" in str(error), error
    else:
        raise AssertionError("a missing key was accepted")
