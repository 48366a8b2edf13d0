"""Compares audit records with the examples in the CloudTrail sections of AWS's guides, through boto3.

Usage: audit_records.py REGION
Prints the id of a key whose imported material expires in a day.
"""

import datetime
import json
import sys
import urllib.parse

import boto3
from aws_calls import CLIENT, allow, policy, refused
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding

REGION = sys.argv[1]
OWN, OTHER = (
    boto3.Session(profile_name=f"{name}-{REGION}") for name in ("concord", "concord-2")
)
KMS, IAM, STS = (
    OWN.client(service, config=CLIENT) for service in ("kms", "iam", "sts")
)
ACCOUNT, STRANGER = (
    session.client("sts", config=CLIENT).get_caller_identity()["Account"]
    for session in (OWN, OTHER)
)


def records(attribute, value, session=OWN):
    """Returns the matching records, newest first."""
    wanted = [{"AttributeKey": attribute, "AttributeValue": value}]
    events = session.client("cloudtrail", config=CLIENT).lookup_events(
        LookupAttributes=wanted
    )["Events"]
    return [json.loads(event["CloudTrailEvent"]) for event in events]


def newest(name, session=OWN):
    return records("EventName", name, session)[0]


def root(account):
    return {"AWS": f"arn:aws:iam::{account}:root"}


def key_history():
    key = KMS.create_key()["KeyMetadata"]["Arn"]
    KMS.create_alias(AliasName="alias/history", TargetKeyId=key)
    KMS.delete_alias(AliasName="alias/history")
    found = records("ResourceName", key)
    assert [record["eventName"] for record in found] == [
        "DeleteAlias",
        "CreateAlias",
        "CreateKey",
    ], found
    assert found[2]["requestParameters"]["keySpec"] == "SYMMETRIC_DEFAULT", found


def cross_account():
    document = policy(
        *(allow("kms:*", Principal=root(account)) for account in (ACCOUNT, STRANGER))
    )
    key = KMS.create_key(Policy=document)["KeyMetadata"]["Arn"]
    OTHER.client("kms", config=CLIENT).encrypt(KeyId=key, Plaintext=b"p")
    owners, callers = newest("Encrypt"), newest("Encrypt", OTHER)
    assert (owners["recipientAccountId"], callers["recipientAccountId"]) == (
        ACCOUNT,
        STRANGER,
    ), owners
    assert owners["sharedEventID"] == callers["sharedEventID"], owners
    assert owners["eventID"] != callers["eventID"], owners
    assert records("EventId", owners["eventID"]) == [owners]
    assert owners["requestParameters"]["encryptionAlgorithm"] == "SYMMETRIC_DEFAULT", (
        owners
    )
    KMS.encrypt(KeyId=key, Plaintext=b"p")
    assert "sharedEventID" not in newest("Encrypt")


def iam_and_sts():
    trust = policy(
        {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": root(ACCOUNT)}
    )
    role = IAM.create_role(
        RoleName="audited", AssumeRolePolicyDocument=trust, MaxSessionDuration=7200
    )["Role"]
    created = newest("CreateRole")
    assert created["requestParameters"]["maxSessionDuration"] == 7200, created
    shown = created["responseElements"]["role"]["assumeRolePolicyDocument"]
    assert json.loads(urllib.parse.unquote(shown)) == json.loads(trust), shown
    STS.assume_role(RoleArn=role["Arn"], RoleSessionName="900", DurationSeconds=900)
    parameters = newest("AssumeRole")["requestParameters"]
    assert (parameters["durationSeconds"], parameters["roleSessionName"]) == (
        900,
        "900",
    ), parameters
    IAM.list_policies(OnlyAttached=True)
    assert newest("ListPolicies")["requestParameters"]["onlyAttached"] is True
    refused("NoSuchEntity", IAM.get_user, UserName="nobody")
    assert newest("GetUser")["errorCode"] == "NoSuchEntityException"
    refused(
        "EntityAlreadyExists",
        IAM.create_role,
        RoleName="audited",
        AssumeRolePolicyDocument=trust,
    )
    assert newest("CreateRole")["errorCode"] == "EntityAlreadyExistsException"


def deactivated_key():
    IAM.create_user(UserName="leaked")
    key = IAM.create_access_key(UserName="leaked")["AccessKey"]
    IAM.update_access_key(
        UserName="leaked", AccessKeyId=key["AccessKeyId"], Status="Inactive"
    )
    for secret in (key["SecretAccessKey"], "x" * 40):
        signed = {
            "config": CLIENT,
            "aws_access_key_id": key["AccessKeyId"],
            "aws_secret_access_key": secret,
        }
        refused("UnrecognizedClientException", OWN.client("kms", **signed).list_keys)
        refused("InvalidClientTokenId", OWN.client("sts", **signed).get_caller_identity)
        refused(
            "InvalidClientTokenId",
            OWN.client("iam", **signed).delete_user,
            UserName="leaked",
        )
    found = [
        (record["eventName"], record["errorCode"])
        for record in records("AccessKeyId", key["AccessKeyId"])
    ]
    assert found == [
        ("DeleteUser", "InvalidClientTokenId"),
        ("GetCallerIdentity", "InvalidClientTokenId"),
        ("ListKeys", "UnrecognizedClientException"),
    ], found


def expiring_key():
    key = KMS.create_key(Origin="EXTERNAL")["KeyMetadata"]["KeyId"]
    given = KMS.get_parameters_for_import(
        KeyId=key, WrappingAlgorithm="RSAES_OAEP_SHA_256", WrappingKeySpec="RSA_2048"
    )
    oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
    KMS.import_key_material(
        KeyId=key,
        ImportToken=given["ImportToken"],
        EncryptedKeyMaterial=serialization.load_der_public_key(
            given["PublicKey"]
        ).encrypt(b"k" * 32, oaep),
        ExpirationModel="KEY_MATERIAL_EXPIRES",
        ValidTo=datetime.datetime.now(datetime.timezone.utc)
        + datetime.timedelta(days=1),
    )
    return key


key_history()
cross_account()
iam_and_sts()
deactivated_key()
print(expiring_key())
