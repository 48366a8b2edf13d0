"""An unmodified boto3 manages both kinds of custom key store. Every response is compared with the service model.

Usage: key_store_calls.py SETTINGS_FILE
Prints one line for each check that passes.
"""

import sys

from aws_model.calls import KEY_STORE_OPERATIONS
from aws_model.walk import Record
from cases import run_all
from key_stores import refusals, states
from key_stores.scene import EXTERNAL, HSM, Scene

_NO_VPC = "VPC endpoint services are refused as unsupported"
_NO_LOGIN = "only the leader contacts the HSMs, after ConnectCustomKeyStore has returned"

# The exceptions that the service model lists for the key store operations, but that no request here causes.
NOT_CAUSED = {
    "KMSInternalException": "is a defect, or a disk that fails",
    "CloudHsmClusterNotActiveException": _NO_LOGIN,
    "CloudHsmClusterInvalidConfigurationException": _NO_LOGIN,
    "XksProxyUriEndpointInUseException": _NO_VPC,
    "XksProxyVpcEndpointServiceInUseException": _NO_VPC,
    "XksProxyVpcEndpointServiceNotFoundException": _NO_VPC,
    "XksProxyVpcEndpointServiceInvalidConfigurationException": _NO_VPC,
}

# The exceptions that this service returns although the service model does not list them.
BEYOND_THE_MODEL = {
    ("CreateCustomKeyStore", "UnsupportedOperationException"): _NO_VPC,
    ("UpdateCustomKeyStore", "UnsupportedOperationException"): _NO_VPC,
    ("UpdateCustomKeyStore", "CloudHsmClusterInUseException"): "two key stores cannot share a cluster",
}


def key_stores_are_created_connected_and_used(scene):
    settings = scene.settings
    hsm = scene.create(HSM, CustomKeyStoreName="vault", CustomKeyStoreType=HSM)
    external = scene.create(EXTERNAL, CustomKeyStoreName="outer", XksProxyUriPath="/kms/xks/v1")
    scene.stores = [hsm, external]
    proxy = {
        "Connectivity": "PUBLIC_ENDPOINT",
        "AccessKeyId": settings["access_key_id"],
        "UriEndpoint": settings["proxy"],
        "UriPath": "/kms/xks/v1",
    }
    cluster = {"CloudHsmClusterId": settings["cluster"], "TrustAnchorCertificate": settings["trust_anchor"]}
    for store, name, members in ((hsm, "vault", cluster), (external, "outer", {"XksProxyConfiguration": proxy})):
        (entry,) = scene.call("DescribeCustomKeyStores", CustomKeyStoreName=name)["CustomKeyStores"]
        assert entry.pop("CreationDate") and entry == {
            "CustomKeyStoreId": store.id,
            "CustomKeyStoreName": name,
            "CustomKeyStoreType": store.kind,
            "ConnectionState": "DISCONNECTED",
            **members,
        }, entry
        store.connect()
        key = store.create_key()
        assert key == scene.call("DescribeKey", KeyId=key["KeyId"])["KeyMetadata"]
        assert (key["Origin"], key["CustomKeyStoreId"], key["KeyState"]) == (store.kind, store.id, "Enabled"), key
        assert key.get("CloudHsmClusterId") == members.get("CloudHsmClusterId"), key
        assert ("XksKeyConfiguration" in key) == (store is external) and "CurrentKeyMaterialId" not in key, key
        ciphertext = scene.call("Encrypt", KeyId=key["KeyId"], Plaintext=b"plaintext")["CiphertextBlob"]
        assert scene.call("Decrypt", CiphertextBlob=ciphertext)["Plaintext"] == b"plaintext"


def responses_follow_the_service_model(scene):
    assert not scene.record.faults, sorted(set(scene.record.faults))
    caused = {pair for pair, calls in scene.record.refused.items() if calls}
    for operation in KEY_STORE_OPERATIONS:
        assert scene.record.succeeded[operation], operation
        for shape in scene.kms.meta.service_model.operation_model(operation).error_shapes:
            assert ((operation, shape.name) in caused) != (shape.name in NOT_CAUSED), (operation, shape.name)
    assert set(BEYOND_THE_MODEL) <= caused


CASES = [
    states.only_a_disconnected_key_store_is_deleted,
    key_stores_are_created_connected_and_used,
    refusals.invalid_key_stores_are_not_created,
    refusals.invalid_updates_change_nothing,
    refusals.invalid_keys_are_not_created,
    refusals.keys_refuse_what_their_origin_does_not_support,
    refusals.another_account_cannot_find_a_key_store,
    refusals.policies_decide_by_action_and_key_origin,
    refusals.listing_has_pages_and_creation_a_quota,
    states.every_operation_follows_the_connection_state,
    responses_follow_the_service_model,
]

if __name__ == "__main__":
    run_all(CASES, Scene(sys.argv[1], Record(BEYOND_THE_MODEL)))
