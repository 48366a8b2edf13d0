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


def recorded(name):
    """Returns the request parameters and the response elements of the newest such call."""
    record = newest(name)
    return record["requestParameters"], record["responseElements"]


def assert_members(found, **types):
    for name, kind in types.items():
        assert type(found.get(name)) is kind, (name, found)


def iam_members():
    """The names and types are those of records captured from AWS."""
    tags, recorded_tags = [{"Key": "K", "Value": "v"}], [{"key": "K", "value": "v"}]
    document = policy(allow("kms:ListKeys"))
    common = {"path": str, "arn": str, "createDate": str}

    IAM.create_user(UserName="shaped", Path="/", Tags=tags)
    request, response = recorded("CreateUser")
    assert request == {"userName": "shaped", "path": "/", "tags": recorded_tags}, request
    assert_members(response["user"], userName=str, userId=str, **common)

    IAM.create_access_key(UserName="shaped")
    key = recorded("CreateAccessKey")[1]["accessKey"]
    assert set(key) == {"accessKeyId", "status", "userName", "createDate"}, key

    # A document is plain text in a request, and percent-encoded in a response.
    IAM.put_user_policy(UserName="shaped", PolicyName="p", PolicyDocument=document)
    expected = {"userName": "shaped", "policyName": "p", "policyDocument": document}
    assert recorded("PutUserPolicy") == (expected, None)

    arn = IAM.create_policy(PolicyName="shaped", PolicyDocument=document)["Policy"]["Arn"]
    request, response = recorded("CreatePolicy")
    assert request == {"policyName": "shaped", "policyDocument": document}, request
    assert_members(
        response["policy"],
        policyName=str,
        policyId=str,
        defaultVersionId=str,
        attachmentCount=int,
        permissionsBoundaryUsageCount=int,
        isAttachable=bool,
        updateDate=str,
        **common,
    )

    IAM.attach_role_policy(RoleName="audited", PolicyArn=arn)
    assert recorded("AttachRolePolicy") == ({"roleName": "audited", "policyArn": arn}, None)


def sts_members():
    STS.get_caller_identity()
    assert recorded("GetCallerIdentity") == (None, None)

    STS.get_session_token(DurationSeconds=900)
    request, response = recorded("GetSessionToken")
    assert request == {"durationSeconds": 900}, request
    assert set(response["credentials"]) == {"accessKeyId", "expiration"}, response
    device = f"arn:aws:iam::{ACCOUNT}:mfa/device"
    refused("ValidationError", STS.get_session_token, SerialNumber=device, TokenCode="123456")
    assert recorded("GetSessionToken") == ({"serialNumber": device}, None)

    actions = ["sts:AssumeRole", "sts:TagSession"]
    trust = policy({"Effect": "Allow", "Action": actions, "Principal": root(ACCOUNT)})
    role = IAM.create_role(RoleName="chained", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    IAM.put_role_policy(RoleName="chained", PolicyName="p", PolicyDocument=policy(allow(actions)))
    credentials = STS.assume_role(
        RoleArn=role,
        RoleSessionName="first",
        Tags=[{"Key": "Team", "Value": "shop"}, {"Key": "Stage", "Value": "test"}],
        TransitiveTagKeys=["Team"],
    )["Credentials"]
    request, response = recorded("AssumeRole")
    assert request["transitiveTagKeys"] == ["Team"], request
    assert "incomingTransitiveTags" not in request, request
    assert_members(response["assumedRoleUser"], assumedRoleId=str, arn=str)
    OWN.client(
        "sts",
        config=CLIENT,
        aws_access_key_id=credentials["AccessKeyId"],
        aws_secret_access_key=credentials["SecretAccessKey"],
        aws_session_token=credentials["SessionToken"],
    ).assume_role(RoleArn=role, RoleSessionName="second")
    request, _ = recorded("AssumeRole")
    assert request["incomingTransitiveTags"] == {"Team": "shop"}, request

    absent = f"arn:aws:iam::{ACCOUNT}:role/absent"
    refused("AccessDenied", STS.assume_role, RoleArn=absent, RoleSessionName="denied")
    assert newest("AssumeRole")["errorCode"] == "AccessDenied"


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
iam_members()
sts_members()
deactivated_key()
print(expiring_key())
