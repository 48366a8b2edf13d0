"""Unmodified AWS clients sign for one region, and call another that stands in for it.

Usage: stand_in.py STEP FILE ADDRESSED STAND_IN
The account's home is the addressed region. The steps share keys and credentials through the file.
"""

import collections
import dataclasses
import functools
import json
import os
import pathlib
import random
import sys
from typing import Any

import boto3
import http_wire as wire
from aws_calls import CLIENT, REFUSAL, allow, cause_of, policy, refused
from botocore.config import Config
from waiting import until

STEP, FILE, ADDRESSED, STAND_IN = sys.argv[1:]
ACCOUNT = "111122223333"
ROLE = {"RoleArn": f"arn:aws:iam::{ACCOUNT}:role/job", "RoleSessionName": "night"}
RETRYABLE, DENIED = "DependencyTimeoutException", "AccessDeniedException"
SESSION = boto3.Session(profile_name=f"concord-{ADDRESSED}")
ONE_ATTEMPT = CLIENT.merge(Config(retries={"total_max_attempts": 1}))
ROUNDS = 500 if os.environ.get("CONCORD_LONG") == "yes" else 20


@functools.cache
def client(service: str, signed_for: str, at: str, caller: str = "") -> Any:
    """Returns a client with the saved credentials of `caller`, or else the administrator's."""
    endpoint = f"http://{wire.caller(at).authority}"
    credentials = saved[caller] if caller else {}
    return SESSION.client(service, region_name=signed_for, endpoint_url=endpoint, config=ONE_ATTEMPT, **credentials)


def direct(region: str, caller: str = "") -> Any:
    return client("kms", region, region, caller)


def diverted(caller: str = "") -> Any:
    return client("kms", ADDRESSED, STAND_IN, caller)


def save_credentials(caller: str, issued: dict[str, str]) -> None:
    saved[caller] = {
        "aws_access_key_id": issued["AccessKeyId"],
        "aws_secret_access_key": issued["SecretAccessKey"],
        "aws_session_token": issued.get("SessionToken"),
    }


def arn(key: str, region: str = ADDRESSED) -> str:
    return f"arn:aws:kms:{region}:{ACCOUNT}:key/{saved[key]}"


def references(key: str, region: str = ADDRESSED) -> list[str]:
    return [saved[key], arn(key, region), f"alias/{key}", f"arn:aws:kms:{region}:{ACCOUNT}:alias/{key}"]


def with_strict_keyring(operation: str, source: bytes, kms: Any) -> bytes:
    # These imports take seconds, and only some steps need them.
    from aws_cryptographic_material_providers.mpl import AwsCryptographicMaterialProviders
    from aws_cryptographic_material_providers.mpl.config import MaterialProvidersConfig
    from aws_cryptographic_material_providers.mpl.models import CreateAwsKmsKeyringInput
    from aws_encryption_sdk import EncryptionSDKClient

    providers = AwsCryptographicMaterialProviders(config=MaterialProvidersConfig())
    keyring = providers.create_aws_kms_keyring(input=CreateAwsKmsKeyringInput(kms_key_id=arn("linked"), kms_client=kms))
    return getattr(EncryptionSDKClient(), operation)(source=source, keyring=keyring)[0]


def prepare() -> None:
    """The file names the keys "linked" and "unlinked", which have a copy in both regions."""
    for key, region, is_multi_region in [
        ("single", ADDRESSED, False),
        ("unreplicated", ADDRESSED, True),
        ("local", STAND_IN, False),
        ("local-unreplicated", STAND_IN, True),
    ]:
        saved[key] = direct(region).create_key(MultiRegion=is_multi_region)["KeyMetadata"]["KeyId"]
        direct(region).create_alias(AliasName=f"alias/{key}", TargetKeyId=saved[key])
        saved[f"{key} ciphertext"] = direct(region).encrypt(KeyId=saved[key], Plaintext=b"x")["CiphertextBlob"].hex()
    direct(STAND_IN).create_alias(AliasName="alias/unlinked", TargetKeyId=saved["unlinked"])
    direct(ADDRESSED).create_alias(AliasName="alias/linked", TargetKeyId=saved["linked"])
    until("the linked alias", lambda: direct(STAND_IN).describe_key(KeyId="alias/linked"), REFUSAL)

    # These changes are forwarded to the home, so both regions have them afterwards.
    iam = client("iam", STAND_IN, STAND_IN)
    everything = {"PolicyName": "own", "PolicyDocument": policy(allow("*"))}
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
    iam.create_role(RoleName="job", AssumeRolePolicyDocument=trust)
    iam.put_role_policy(RoleName="job", **everything)
    for user in ("app", "leaver"):
        iam.create_user(UserName=user)
        iam.put_user_policy(UserName=user, **everything)
        save_credentials(user, iam.create_access_key(UserName=user)["AccessKey"])
    save_credentials("home session", client("sts", ADDRESSED, ADDRESSED).assume_role(**ROLE)["Credentials"])


def random_statement(rng: random.Random, resources: list[str], **more: Any) -> dict[str, Any]:
    action = rng.choice(["kms:*", "kms:*", "kms:Encrypt", "kms:Decrypt", "kms:ReEncrypt*", "kms:GenerateDataKey"])
    statement = allow(action, rng.choice(resources), Effect=rng.choice(["Allow", "Deny"]), **more)
    conditions = [
        {"aws:RequestedRegion": rng.choice([ADDRESSED, STAND_IN])},
        {"kms:EncryptionContext:team": "a"},
        {"kms:RequestAlias": "alias/linked"},
        {"kms:MultiRegionKeyType": "PRIMARY"},
        {"kms:ReEncryptOnSameKey": "true"},
    ]
    if rng.random() < 0.7:
        statement["Condition"] = {rng.choice(["StringEquals", "StringNotEquals"]): rng.choice(conditions)}
    return statement


def outcome(kms: Any, operation: str, key_id: str, context: dict[str, str], ciphertext: bytes) -> str:
    named = {"KeyId": key_id, "EncryptionContext": context}
    parameters = {
        "encrypt": {**named, "Plaintext": b"x"},
        "generate_data_key": {**named, "NumberOfBytes": 16},
        "decrypt": {**named, "CiphertextBlob": ciphertext},
        "re_encrypt": {"CiphertextBlob": ciphertext, "SourceEncryptionContext": context, "DestinationKeyId": key_id},
    }
    try:
        getattr(kms, operation)(**parameters[operation])
    except REFUSAL as error:
        return str(error.response["Error"]["Code"])
    return "allowed"


def compare() -> None:
    """Under random policies, the stand-in allows a call only if the key is shared and both regions would allow it."""
    prepare()
    administrator, iam = direct(STAND_IN), client("iam", STAND_IN, STAND_IN)
    resources = ["*"] + [f"arn:aws:kms:{region}:{ACCOUNT}:key/*" for region in (ADDRESSED, STAND_IN, "*")]
    principals = {"AWS": [f"arn:aws:iam::{ACCOUNT}:user/app", ROLE["RoleArn"]]}
    seen: collections.Counter[tuple[str, str]] = collections.Counter()
    for seed in range(ROUNDS):
        rng = random.Random(seed)
        own = policy(allow("kms:*", rng.choice(resources)), *(random_statement(rng, resources) for _ in range(3)))
        iam.put_user_policy(UserName="app", PolicyName="own", PolicyDocument=own)
        iam.put_role_policy(RoleName="job", PolicyName="own", PolicyDocument=own)
        of_key = policy(allow("kms:*", Principal={"AWS": ACCOUNT}), random_statement(rng, ["*"], Principal=principals))
        administrator.put_key_policy(KeyId=saved["unlinked"], Policy=of_key)
        for key in ["linked", "unlinked"] * 3 + ["local", "local-unreplicated"]:
            caller, form = rng.choice(["app", "home session"]), rng.randrange(4)
            operation = rng.choice(["encrypt", "generate_data_key", "decrypt", "re_encrypt"])
            context = {"team": rng.choice("ab")}
            blob = administrator.encrypt(KeyId=saved[key], Plaintext=b"x", EncryptionContext=context)["CiphertextBlob"]
            reference = references(key)[form]
            as_direct = outcome(direct(STAND_IN, caller), operation, references(key, STAND_IN)[form], context, blob)
            as_stand_in = outcome(diverted(caller), operation, reference, context, blob)
            is_shared = key == "linked" or (key == "unlinked" and "alias/" not in reference)
            as_addressed = is_shared and outcome(direct(ADDRESSED, caller), operation, reference, context, blob)
            expected = "allowed" if as_direct == as_addressed == "allowed" else RETRYABLE
            assert as_stand_in == expected, (seed, caller, operation, key, reference, as_direct, as_stand_in, own, of_key)
            seen[as_direct, as_stand_in] += 1
    assert seen.keys() == {("allowed", "allowed"), ("allowed", RETRYABLE), (DENIED, RETRYABLE)}, seen


def batch(operation: str, request: dict[str, Any]) -> dict[str, Any]:
    caller = dataclasses.replace(wire.caller(STAND_IN), region=ADDRESSED)
    with wire.Connection(caller) as connection:
        connection.send(wire.Request(caller, json.dumps(request).encode(), operation).bytes())
        response = connection.answer()
    assert response.status == 200, response
    return response.json()


def check_errors() -> None:
    kms = diverted()
    for key in ("single", "unreplicated", "local", "local-unreplicated"):
        for reference in references(key):
            message = refused(RETRYABLE, kms.encrypt, KeyId=reference, Plaintext=b"x")
            assert f"{STAND_IN} is standing in for {ADDRESSED}" in message, message
        refused(RETRYABLE, kms.decrypt, CiphertextBlob=bytes.fromhex(saved[f"{key} ciphertext"]))
        refused(RETRYABLE, kms.describe_key, KeyId=saved[key])
    refused(RETRYABLE, kms.encrypt, KeyId=arn("linked", STAND_IN), Plaintext=b"x")
    refused(RETRYABLE, kms.create_key)
    refused(RETRYABLE, kms.list_keys)
    refused("DryRunOperationException", kms.encrypt, KeyId=arn("linked"), Plaintext=b"x", DryRun=True)
    refused("InvalidCiphertextException", kms.decrypt, CiphertextBlob=b"not a ciphertext")
    failed = batch("BatchEncrypt", {"KeyId": saved["single"], "Items": [{"Plaintext": "eA=="}]})
    assert failed["Results"][0]["ErrorCode"] == RETRYABLE, failed
    assert ADDRESSED in refused("ServiceUnavailable", client("iam", ADDRESSED, STAND_IN).create_user, UserName="new")


def outage() -> None:
    """The addressed region is down. The stand-in has not learned that the leaver's access key is deleted."""
    for user in ("app", "leaver"):
        save_credentials(f"{user} guest", client("sts", ADDRESSED, STAND_IN, user).assume_role(**ROLE)["Credentials"])
    saved["ciphertexts"] = []
    for caller in ("app", "home session", "app guest"):
        kms = diverted(caller)
        for reference in references("linked"):
            encrypted = kms.encrypt(KeyId=reference, Plaintext=b"x")
            again = kms.re_encrypt(CiphertextBlob=encrypted["CiphertextBlob"], DestinationKeyId=reference)
            decrypted = kms.decrypt(CiphertextBlob=again["CiphertextBlob"])
            arns = {encrypted["KeyId"], again["KeyId"], again["SourceKeyId"], decrypted["KeyId"]}
            assert arns == {arn("linked")}, (caller, reference, arns)
            saved["ciphertexts"] += [encrypted["CiphertextBlob"].hex(), again["CiphertextBlob"].hex()]
    described = diverted().describe_key(KeyId="alias/linked")["KeyMetadata"]
    assert described["Arn"] == arn("linked"), described
    assert described["MultiRegionConfiguration"]["MultiRegionKeyType"] == "PRIMARY", described
    assert batch("BatchEncrypt", {"KeyId": "alias/linked", "Items": [{"Plaintext": "eA=="}]})["KeyId"] == arn("linked")
    message = with_strict_keyring("encrypt", b"order", diverted("app"))
    assert with_strict_keyring("decrypt", message, diverted("app")) == b"order"
    saved["message"] = message.hex()
    check_errors()

    def has_audited_the_real_error() -> bool:
        named = [{"AttributeKey": "EventName", "AttributeValue": "Encrypt"}]
        found = client("cloudtrail", STAND_IN, STAND_IN).lookup_events(LookupAttributes=named)["Events"]
        return any(
            (event["awsRegion"], event.get("errorCode")) == (STAND_IN, "NotFoundException")
            and event.get("additionalEventData", {}).get("addressedRegion") == ADDRESSED
            for event in (json.loads(entry["CloudTrailEvent"]) for entry in found)
        )

    until("the audit record", has_audited_the_real_error, REFUSAL)


def returned() -> None:
    guest = direct(ADDRESSED, "app guest")
    for ciphertext in saved["ciphertexts"]:
        assert guest.decrypt(KeyId=arn("linked"), CiphertextBlob=bytes.fromhex(ciphertext))["Plaintext"] == b"x"
    assert with_strict_keyring("decrypt", bytes.fromhex(saved["message"]), direct(ADDRESSED, "app")) == b"order"

    # The role may do everything, so only the limits of guest sessions deny these calls.
    for key in ("single", "unreplicated"):
        direct(ADDRESSED, "home session").encrypt(KeyId=saved[key], Plaintext=b"x")
        refused(DENIED, guest.encrypt, KeyId=saved[key], Plaintext=b"x")
    refused(DENIED, guest.disable_key, KeyId=saved["linked"])
    assert cause_of(guest.list_keys) == "GUEST_SESSION"
    refused("AccessDenied", client("iam", ADDRESSED, ADDRESSED, "app guest").create_user, UserName="new")
    sts = client("sts", ADDRESSED, ADDRESSED, "app guest")
    assert sts.get_caller_identity()["Account"] == ACCOUNT
    refused("AccessDenied", sts.assume_role, **ROLE)
    refused("UnrecognizedClientException", direct(ADDRESSED, "leaver guest").generate_random, NumberOfBytes=1)

    # While the addressed region is up, it describes its own keys.
    until("a forwarded DescribeKey", lambda: diverted().describe_key(KeyId=saved["single"]), REFUSAL)


def without_guests() -> None:
    """The addressed region no longer has `guest_sessions`."""
    refused("UnrecognizedClientException", direct(ADDRESSED, "app guest").generate_random, NumberOfBytes=1)


def forwarded() -> None:
    """Both regions have `forward_plaintexts`."""
    until("a forwarded call", lambda: diverted().encrypt(KeyId="alias/single", Plaintext=b"x"), REFUSAL)
    own = client("kms", STAND_IN, ADDRESSED)
    until("a call in the other direction", lambda: own.encrypt(KeyId="alias/local", Plaintext=b"x"), REFUSAL)
    refused("NotFoundException", diverted().encrypt, KeyId="alias/local", Plaintext=b"x")
    results = [
        batch("BatchEncrypt", {"KeyId": saved[key], "Items": [{"Plaintext": "eA=="}]})["Results"][0]
        for key in ("linked", "single")
    ]
    decrypted = batch("BatchDecrypt", {"Items": [{"CiphertextBlob": result["CiphertextBlob"]} for result in results]})
    assert [result["Plaintext"] for result in decrypted["Results"]] == ["eA=="] * 2, decrypted


saved: dict[str, Any] = json.loads(pathlib.Path(FILE).read_text(encoding="utf-8"))
{step.__name__: step for step in (prepare, compare, outage, returned, without_guests, forwarded)}[STEP]()
pathlib.Path(FILE).write_text(json.dumps(saved), encoding="utf-8")
