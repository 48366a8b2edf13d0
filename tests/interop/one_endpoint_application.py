"""Keeps using a key with boto3 and the Encryption SDK. It changes no setting of theirs, and repeats no call.

Usage: one_endpoint_application.py KEY_ARN PROFILE...

Each input line is a command:
  continue  does nothing
  renew     replaces each profile's second client, which starts a new session
  decrypt   decrypts all saved ciphertexts
  forget    discards them
The program then waits until every client has made every kind of call, and prints the results since the last
command as one line of JSON.
"""

import dataclasses
import itertools
import json
import random
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import boto3
import botocore.exceptions
from aws_cryptographic_material_providers.mpl import AwsCryptographicMaterialProviders
from aws_cryptographic_material_providers.mpl.config import MaterialProvidersConfig
from aws_cryptographic_material_providers.mpl.models import CreateAwsKmsKeyringInput
from aws_encryption_sdk import EncryptionSDKClient

ARN, *PROFILES = sys.argv[1:]
PREFIX, KEY_ID = ARN.split("key/")
REFERENCES = [KEY_ID, ARN, "alias/orders", f"{PREFIX}alias/orders"]
MESSAGE = b"attack at dawn"
# Between commands, the threads slow down, so that fewer ciphertexts accumulate.
PAUSE_S, IDLE_PAUSE_S = 0.1, 1.5
SDK = EncryptionSDKClient()
PROVIDERS = AwsCryptographicMaterialProviders(config=MaterialProvidersConfig())


@dataclasses.dataclass
class Report:
    calls: int = 0
    longest_s: float = 0
    unavailable: list[str] = dataclasses.field(default_factory=list)
    wrong: list[str] = dataclasses.field(default_factory=list)


def is_outage(error: Exception) -> bool:
    if isinstance(error, botocore.exceptions.ClientError):
        return error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500
    # The Encryption SDK hides the cause of its errors.
    return not isinstance(error, AssertionError)


class Client:
    def __init__(self, profile: str) -> None:
        self.profile = profile
        self.kms = boto3.Session(profile_name=profile).client("kms")
        self.keyring = PROVIDERS.create_aws_kms_keyring(CreateAwsKmsKeyringInput(kms_key_id=ARN, kms_client=self.kms))
        self.is_retired = False
        self.steps = [0, 0]
        # Two threads share the client's pool of connections.
        for thread in range(2):
            threading.Thread(target=self.work, args=(thread,), daemon=True).start()

    def work(self, thread: int) -> None:
        own = [self.encrypt_message, self.describe][thread]
        for step in itertools.cycle([own, *(partial(self.encrypt, key) for key in REFERENCES[thread::2])]):
            if self.is_retired:
                return
            if decrypt := self.measure(step):
                self.measure(decrypt)
                saved.append(partial(self.measure, decrypt))
            self.steps[thread] += 1
            time.sleep(PAUSE_S)
            is_awaited.wait(random.uniform(0, 2 * IDLE_PAUSE_S))

    def measure(self, call: Callable[[], Any]) -> Any:
        started = time.monotonic()
        try:
            return call()
        except Exception as error:
            with lock:
                (report.unavailable if is_outage(error) else report.wrong).append(f"Python, {self.profile}: {error!r}")
            return None
        finally:
            with lock:
                report.calls += 1
                report.longest_s = max(report.longest_s, time.monotonic() - started)

    def describe(self) -> None:
        key = self.kms.describe_key(KeyId="alias/orders")["KeyMetadata"]
        assert key["Arn"] == ARN, key

    def encrypt(self, reference: str) -> Callable[[], None]:
        encrypted = self.kms.encrypt(KeyId=reference, Plaintext=MESSAGE)
        assert encrypted["KeyId"] == ARN, encrypted

        def decrypt() -> None:
            decrypted = self.kms.decrypt(KeyId=reference, CiphertextBlob=encrypted["CiphertextBlob"])
            assert (decrypted["KeyId"], decrypted["Plaintext"]) == (ARN, MESSAGE), decrypted

        return decrypt

    def encrypt_message(self) -> Callable[[], None]:
        message, _ = SDK.encrypt(source=MESSAGE, keyring=self.keyring)

        def decrypt() -> None:
            assert SDK.decrypt(source=message, keyring=self.keyring)[0] == MESSAGE

        return decrypt


def await_every_call(clients: list[Client]) -> None:
    """Waits for each thread's current step, and then for its three different steps."""
    goals = [(client, thread, steps + 4) for client in clients for thread, steps in enumerate(client.steps)]
    is_awaited.set()
    while any(client.steps[thread] < goal for client, thread, goal in goals):
        time.sleep(0.05)
    is_awaited.clear()


lock = threading.Lock()
is_awaited = threading.Event()
report = Report()
saved: list[Callable[[], None]] = []
original = [Client(profile) for profile in PROFILES]
renewed: list[Client] = []
for line in sys.stdin:
    match line.strip():
        case "renew":
            for retired in renewed:
                retired.is_retired = True
            renewed = [Client(profile) for profile in PROFILES]
        case "decrypt":
            assert saved, "nothing was encrypted"
            for decrypt_saved in saved.copy():
                decrypt_saved()
        case "forget":
            saved.clear()
    await_every_call(original + renewed)
    with lock:
        print(json.dumps(dataclasses.asdict(report)), flush=True)
        report = Report()
