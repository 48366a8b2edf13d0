"""What AWS refuses for custom key stores and their keys is refused with AWS's exception."""

import json

import boto3
from aws_calls import allow, policy
from aws_model.world import WRAPPING

from key_stores.scene import EXTERNAL, HSM, OK, new_name, new_path

INVALID = "ValidationException"
UNSUPPORTED = "UnsupportedOperationException"
NOT_FOUND = "CustomKeyStoreNotFoundException"
DENIED = "AccessDeniedException"
VPC_SERVICE = "com.amazonaws.vpce.us-east-1.vpce-svc-1"
KEY_STORES_PER_ACCOUNT = 10


def _proxy_refusals(scene):
    """Changes to an external key store's settings that are refused, whether it is created or updated."""
    used = scene.stores[1].describe()["XksProxyConfiguration"]["UriPath"]
    credential = lambda **changes: {"XksProxyAuthenticationCredential": {**scene.credential(), **changes}}
    return [
        ("XksProxyUriInUseException", {"XksProxyUriPath": used}),
        ("XksProxyIncorrectAuthenticationCredentialException", credential(RawSecretAccessKey="x" * 43)),
        ("XksProxyInvalidConfigurationException", {"XksProxyUriPath": "/unknown/kms/xks/v1"}),
        (UNSUPPORTED, {"XksProxyConnectivity": "VPC_ENDPOINT_SERVICE"}),
        (UNSUPPORTED, {"XksProxyVpcEndpointServiceName": VPC_SERVICE}),
        (UNSUPPORTED, {"XksProxyVpcEndpointServiceOwner": "111122223333"}),
        (INVALID, {"XksProxyConnectivity": "OTHER"}),
        (INVALID, {"XksProxyUriEndpoint": scene.settings["proxy"] + ":443"}),
        (INVALID, {"XksProxyUriEndpoint": scene.settings["proxy"].replace("https", "http")}),
        (INVALID, {"XksProxyUriPath": "/a/../kms/xks/v1"}),
        (INVALID, {"XksProxyUriPath": "/a/kms/xks/v1/"}),
        (INVALID, credential(AccessKeyId="lower-case-letters-1")),
        (INVALID, credential(RawSecretAccessKey=scene.settings["secret"] + "!")),
        (INVALID, {"KeyStorePassword": scene.settings["password"]}),
    ]


def _faulty_proxy_is_refused(scene, attempt):
    for fault, expected in [
        ("UNAVAILABLE", "XksProxyUriUnreachableException"),
        ("not JSON", "XksProxyInvalidResponseException"),
    ]:
        scene.set_proxy_fault(fault)
        try:
            attempt(expected)
        finally:
            scene.set_proxy_fault("")


def invalid_key_stores_are_not_created(scene):
    settings, create = scene.settings, "CreateCustomKeyStore"
    before = scene.call("DescribeCustomKeyStores")["CustomKeyStores"]
    spare = {"CloudHsmClusterId": settings["related_cluster"]}
    for expected, changes in [
        ("CloudHsmClusterInUseException", {"CloudHsmClusterId": settings["cluster"]}),
        ("CloudHsmClusterNotFoundException", {"CloudHsmClusterId": "cluster-notconfigured"}),
        ("IncorrectTrustAnchorException", {"CloudHsmClusterId": settings["unrelated_cluster"]}),
        ("IncorrectTrustAnchorException", {"TrustAnchorCertificate": "not a certificate"}),
        ("CustomKeyStoreNameInUseException", {"CustomKeyStoreName": before[0]["CustomKeyStoreName"]}),
        (INVALID, {"CustomKeyStoreName": ""}),
        (INVALID, {"CustomKeyStoreName": "x" * 257}),
        (INVALID, {"CustomKeyStoreType": "OTHER"}),
        (INVALID, {"CloudHsmClusterId": "cluster-with-a-hyphen"}),
        (INVALID, {"KeyStorePassword": "short"}),
        (INVALID, {"KeyStorePassword": settings["password"] * 2}),
        (INVALID, {"XksProxyUriPath": new_path()}),
        *[(INVALID, {member: None}) for member in scene.creation(HSM)],
    ]:
        scene.expect(expected, create, **scene.creation(HSM, **{**spare, **changes}))
    # The cluster's configuration does not list the other account.
    scene.expect("CloudHsmClusterNotFoundException", create, kms=scene.other_account, **scene.creation(HSM))
    for expected, changes in _proxy_refusals(scene) + [(INVALID, {m: None}) for m in scene.creation(EXTERNAL)]:
        scene.expect(expected, create, **scene.creation(EXTERNAL, **changes))
    _faulty_proxy_is_refused(scene, lambda expected: scene.expect(expected, create, **scene.creation(EXTERNAL)))
    assert scene.call("DescribeCustomKeyStores")["CustomKeyStores"] == before


def invalid_updates_change_nothing(scene):
    update, settings = "UpdateCustomKeyStore", scene.settings
    hsm, external = scene.create(HSM, CloudHsmClusterId=settings["related_cluster"]), scene.create(EXTERNAL)
    before = hsm.describe(), external.describe()
    for expected, changes in [
        ("CloudHsmClusterNotRelatedException", {"CloudHsmClusterId": settings["unrelated_cluster"]}),
        ("CloudHsmClusterNotFoundException", {"CloudHsmClusterId": "cluster-notconfigured"}),
        ("CloudHsmClusterInUseException", {"CloudHsmClusterId": settings["cluster"]}),
        ("CustomKeyStoreNameInUseException", {"NewCustomKeyStoreName": before[1]["CustomKeyStoreName"]}),
        (INVALID, {"KeyStorePassword": "short"}),
        (INVALID, {"XksProxyUriPath": new_path()}),
        (INVALID, {}),
    ]:
        hsm.expect(expected, update, **changes)
    for expected, changes in _proxy_refusals(scene):
        external.expect(expected, update, **changes)
    _faulty_proxy_is_refused(scene, lambda expected: external.expect(expected, update, XksProxyUriPath=new_path()))
    assert (hsm.describe(), external.describe()) == before
    # The endpoint can change only while the key store is disconnected.
    respelled = {"XksProxyUriEndpoint": settings["proxy"].replace("xks", "XKS")}
    external.connect()
    external.expect("CustomKeyStoreInvalidStateException", update, **respelled)
    external.disconnect()
    external.expect(OK, update, **respelled, XksProxyConnectivity="PUBLIC_ENDPOINT", XksProxyVpcEndpointServiceName="")
    assert external.describe()["XksProxyConfiguration"]["UriEndpoint"] == respelled["XksProxyUriEndpoint"]
    hsm.delete()
    external.delete()


def invalid_keys_are_not_created(scene):
    hsm, external = scene.stores
    before = scene.call("ListKeys", Limit=1000)["Keys"]
    for store in scene.stores:
        for expected, changes in [
            (UNSUPPORTED, {"KeySpec": "RSA_2048", "KeyUsage": "ENCRYPT_DECRYPT"}),
            (UNSUPPORTED, {"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"}),
            (UNSUPPORTED, {"MultiRegion": True}),
            (INVALID, {"Origin": "AWS_KMS"}),
            (INVALID, {"Origin": "EXTERNAL"}),
            ("MalformedPolicyDocumentException", {"Policy": "{}"}),
            ("TagException", {"Tags": [{"TagKey": "aws:x", "TagValue": ""}]}),
        ]:
            store.expect(expected, "CreateKey", **{**store.key_parameters(), **changes})
        scene.expect(INVALID, "CreateKey", **store.key_parameters())
    hsm.expect(INVALID, "CreateKey", **external.key_parameters())
    hsm.expect(INVALID, "CreateKey", Origin=HSM, XksKeyId="outer")
    external.expect(INVALID, "CreateKey", Origin=HSM)
    external.expect(INVALID, "CreateKey", Origin=EXTERNAL)
    for expected, xks_key_id in [
        ("XksKeyNotFoundException", "missing"),
        ("XksKeyInvalidConfigurationException", "aes128"),
        ("XksKeyInvalidConfigurationException", "disabled"),
        (INVALID, "a/b"),
        (INVALID, ".."),
    ]:
        external.expect(expected, "CreateKey", Origin=EXTERNAL, XksKeyId=xks_key_id)
    assert scene.call("ListKeys", Limit=1000)["Keys"] == before
    key = external.create_key()
    scene.call("ScheduleKeyDeletion", KeyId=key["KeyId"])
    external.expect("XksKeyAlreadyInUseException", "CreateKey", Origin=EXTERNAL, XksKeyId=key["XksKeyConfiguration"]["Id"])


def keys_refuse_what_their_origin_does_not_support(scene):
    imported = {"ImportToken": b"x", "EncryptedKeyMaterial": b"x", "ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE"}
    for store in scene.stores:
        key = store.create_key()["KeyId"]
        for expected, operation, parameters in [
            (UNSUPPORTED, "GenerateDataKeyPair", {"KeyPairSpec": "ECC_NIST_P256"}),
            (UNSUPPORTED, "GenerateDataKeyPairWithoutPlaintext", {"KeyPairSpec": "ECC_NIST_P256"}),
            (UNSUPPORTED, "EnableKeyRotation", {}),
            (UNSUPPORTED, "DisableKeyRotation", {}),
            (UNSUPPORTED, "RotateKeyOnDemand", {}),
            (UNSUPPORTED, "ListKeyRotations", {}),
            (UNSUPPORTED, "GetParametersForImport", WRAPPING),
            (UNSUPPORTED, "ImportKeyMaterial", imported),
            (UNSUPPORTED, "DeleteImportedKeyMaterial", {}),
            (UNSUPPORTED, "ReplicateKey", {"ReplicaRegion": "eu-west-1"}),
            (UNSUPPORTED, "UpdatePrimaryRegion", {"PrimaryRegion": "eu-west-1"}),
            (UNSUPPORTED, "GetPublicKey", {}),
            ("InvalidKeyUsageException", "Sign", {"Message": b"x", "SigningAlgorithm": "ECDSA_SHA_256"}),
            ("InvalidKeyUsageException", "GenerateMac", {"Message": b"x", "MacAlgorithm": "HMAC_SHA_256"}),
            ("InvalidKeyUsageException", "Encrypt", {"Plaintext": b"x", "EncryptionAlgorithm": "RSAES_OAEP_SHA_1"}),
        ]:
            scene.expect(expected, operation, KeyId=key, **parameters)
        assert scene.call("GetKeyRotationStatus", KeyId=key)["KeyRotationEnabled"] is False


def _requests(store):
    """A request of every operation that names a key store."""
    own = {"CustomKeyStoreId": store.id}
    return {
        "DescribeCustomKeyStores": own,
        "UpdateCustomKeyStore": {**own, "NewCustomKeyStoreName": new_name()},
        "DeleteCustomKeyStore": own,
        "ConnectCustomKeyStore": own,
        "DisconnectCustomKeyStore": own,
        "CreateKey": {**own, **store.key_parameters()},
        "GenerateRandom": {**own, "NumberOfBytes": 1},
    }


def another_account_cannot_find_a_key_store(scene):
    other = scene.other_account
    for store in scene.stores:
        for operation, parameters in _requests(store).items():
            scene.expect(NOT_FOUND, operation, kms=other, **parameters)
        name = store.describe()["CustomKeyStoreName"]
        scene.expect(NOT_FOUND, "DescribeCustomKeyStores", kms=other, CustomKeyStoreName=name)
    assert scene.call("DescribeCustomKeyStores", kms=other)["CustomKeyStores"] == []


def policies_decide_by_action_and_key_origin(scene):
    iam = boto3.Session(profile_name=f"concord-{scene.settings['region']}").client("iam")
    iam.create_user(UserName="limited")
    access = iam.create_access_key(UserName="limited")["AccessKey"]
    kms = scene.client(aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"])
    hsm, external = scene.stores
    for operation, parameters in {**_requests(hsm), "CreateCustomKeyStore": scene.creation(EXTERNAL)}.items():
        scene.expect(DENIED, operation, kms=kms, **parameters)
    only_hsm = {"StringEquals": {"kms:KeyOrigin": HSM}}
    statements = [
        allow("kms:DescribeCustomKeyStores"),
        allow(["kms:CreateKey", "kms:Encrypt"], Condition=only_hsm),
        allow("kms:PutKeyPolicy"),
    ]
    iam.put_user_policy(UserName="limited", PolicyName="keys", PolicyDocument=policy(*statements))
    hsm.expect(OK, "DescribeCustomKeyStores", kms=kms)
    hsm.expect(DENIED, "DisconnectCustomKeyStore", kms=kms)
    scene.expect(DENIED, "CreateKey", kms=kms)
    for store, expected in ((hsm, OK), (external, DENIED)):
        store.expect(expected, "CreateKey", kms=kms, **store.key_parameters())
        scene.expect(expected, "Encrypt", kms=kms, KeyId=store.create_key()["KeyId"], Plaintext=b"x")


def listing_has_pages_and_creation_a_quota(scene):
    describe = "DescribeCustomKeyStores"
    extra = [scene.create(EXTERNAL) for _ in range(KEY_STORES_PER_ACCOUNT - len(scene.stores))]
    scene.expect("LimitExceededException", "CreateCustomKeyStore", **scene.creation(EXTERNAL))
    pages = list(scene.kms.get_paginator("describe_custom_key_stores").paginate(PaginationConfig={"PageSize": 4}))
    assert [len(page["CustomKeyStores"]) for page in pages] == [4, 4, 2]
    listed = [entry["CustomKeyStoreId"] for page in pages for entry in page["CustomKeyStores"]]
    assert listed == sorted(store.id for store in [*scene.stores, *extra])
    assert scene.settings["secret"] not in json.dumps(pages, default=str)
    scene.expect("InvalidMarkerException", describe, Marker="marker")
    scene.expect(INVALID, describe, Limit=0)
    extra[0].expect(INVALID, describe, CustomKeyStoreName="both")
    scene.expect(NOT_FOUND, describe, CustomKeyStoreId="not an id")
    for store in extra:
        store.delete()
