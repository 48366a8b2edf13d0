"""A region with two HSMs and an XKS proxy, and the key stores that the checks create in it."""

import json
import pathlib
import time
import uuid

import boto3
from aws_calls import REFUSAL
from aws_model.calls import method_of
from botocore.config import Config
from waiting import WITHIN_S, until

HSM, EXTERNAL = "AWS_CLOUDHSM", "EXTERNAL_KEY_STORE"
OK = "success"

_CLIENT = Config(retries={"total_max_attempts": 1}, connect_timeout=5, read_timeout=15, parameter_validation=False)
# A busy machine can miss the 250 ms that a proxy has.
_SLOW = ("did not respond in time", "in the time allotted")


class Scene:
    """The settings in the test's JSON file, and clients whose responses `record` compares with the service model."""

    def __init__(self, settings_file, record=None):
        self.settings = json.loads(pathlib.Path(settings_file).read_text())
        self.record = record
        self.kms = self.client(profile_name=f"concord-{self.settings['region']}")
        self.other_account = self.client(profile_name=f"concord-2-{self.settings['region']}")

    def client(self, **session):
        session = boto3.Session(region_name=self.settings["region"], **session)
        client = session.client("kms", endpoint_url=self.settings["endpoint"], config=_CLIENT)
        if self.record:
            self.record.watch(client)
        return client

    def call(self, operation, kms=None, **parameters):
        """Calls an operation, and repeats it while the proxy is too slow."""
        end = time.monotonic() + WITHIN_S
        while True:
            try:
                return method_of(kms or self.kms, operation)(**parameters)
            except REFUSAL as error:
                if not any(words in str(error) for words in _SLOW) or time.monotonic() > end:
                    raise

    def expect(self, expected, operation, **parameters):
        """Checks that a call succeeds, or fails with this exception. Returns the error's message."""
        found, message = OK, ""
        try:
            self.call(operation, **parameters)
        except REFUSAL as error:
            found, message = error.response["Error"]["Code"], error.response["Error"]["Message"]
        assert found == expected, f"{operation}({sorted(parameters)}): {found} instead of {expected}: {message}"
        assert self.settings["password"] not in message and self.settings["secret"] not in message, message
        return message

    def credential(self):
        return {"AccessKeyId": self.settings["access_key_id"], "RawSecretAccessKey": self.settings["secret"]}

    def creation(self, kind, **changes):
        """The parameters of CreateCustomKeyStore. A change to `None` removes a parameter."""
        if kind == HSM:
            parameters = {
                "CloudHsmClusterId": self.settings["cluster"],
                "TrustAnchorCertificate": self.settings["trust_anchor"],
                "KeyStorePassword": self.settings["password"],
            }
        else:
            parameters = {
                "CustomKeyStoreType": EXTERNAL,
                "XksProxyConnectivity": "PUBLIC_ENDPOINT",
                "XksProxyUriEndpoint": self.settings["proxy"],
                "XksProxyUriPath": new_path(),
                "XksProxyAuthenticationCredential": self.credential(),
            }
        parameters = {"CustomKeyStoreName": new_name(), **parameters, **changes}
        return {name: value for name, value in parameters.items() if value is not None}

    def create(self, kind, **changes):
        return Store(self, kind, self.call("CreateCustomKeyStore", **self.creation(kind, **changes))["CustomKeyStoreId"])

    def set_proxy_fault(self, fault):
        """Requests a fault from the test, which removes the file once the proxy has it."""
        file = pathlib.Path(self.settings["fault_file"])
        draft = file.with_suffix(".new")
        draft.write_text(fault)
        draft.rename(file)
        until("the proxy's fault", lambda: not file.exists(), ())


class Store:
    """One key store."""

    def __init__(self, scene, kind, store_id):
        self.scene, self.kind, self.id = scene, kind, store_id

    def call(self, operation, **parameters):
        return self.scene.call(operation, CustomKeyStoreId=self.id, **parameters)

    def expect(self, expected, operation, **parameters):
        return self.scene.expect(expected, operation, CustomKeyStoreId=self.id, **parameters)

    def describe(self):
        (entry,) = self.call("DescribeCustomKeyStores")["CustomKeyStores"]
        return entry

    def state(self):
        return self.describe()["ConnectionState"]

    def key_parameters(self):
        """The parameters of CreateKey, apart from the key store's id."""
        return {"Origin": self.kind, **({"XksKeyId": new_name()} if self.kind == EXTERNAL else {})}

    def create_key(self):
        """Creates a key. The second HSM may still be starting just after the key store has connected."""
        keys = []
        until("a key", lambda: keys.append(self.call("CreateKey", **self.key_parameters())) or True, REFUSAL)
        return keys[0]["KeyMetadata"]

    def disconnect(self):
        if self.state() != "DISCONNECTED":
            self.call("DisconnectCustomKeyStore")

    def attempt(self):
        """Connects the key store anew, and returns its description once the attempt has ended."""
        self.disconnect()
        self.call("ConnectCustomKeyStore")
        until("the attempt to end", lambda: self.state() != "CONNECTING", ())
        return self.describe()

    def connect(self):
        """Connects the key store. The attempt is repeated only if the proxy was too slow."""
        end = time.monotonic() + WITHIN_S
        while (entry := self.attempt()).get("ConnectionErrorCode") == "XKS_PROXY_TIMED_OUT":
            assert time.monotonic() < end, entry
        assert entry["ConnectionState"] == "CONNECTED" and "ConnectionErrorCode" not in entry, entry

    def delete(self):
        self.disconnect()
        self.call("DeleteCustomKeyStore")


def new_name():
    return str(uuid.uuid4())


def new_path():
    return f"/{uuid.uuid4()}/kms/xks/v1"
