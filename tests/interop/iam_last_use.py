"""The last use of access keys and roles, as auditing tools read it.

Usage: iam_last_use.py use|use_at_home|report HOME_REGION OTHER_REGION
The steps run in this order; the nodes are restarted before the last.
"""

import csv
import datetime
import io
import sys

import boto3
from aws_calls import CLIENT, REFUSAL, allow, policy, refused
from waiting import until

STEP, HOME, OTHER = sys.argv[1:]
ACCOUNT = "arn:aws:iam::111122223333"
IAM = boto3.Session(profile_name=f"concord-{HOME}").client("iam", config=CLIENT)
TRUST = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": f"{ACCOUNT}:root"}})
# A comma must be quoted in the report.
REMOTE = "doe,jane"


def client(service, region, credentials):
    session = boto3.Session(
        aws_access_key_id=credentials["AccessKeyId"],
        aws_secret_access_key=credentials["SecretAccessKey"],
        aws_session_token=credentials.get("SessionToken"),
        profile_name=f"concord-{region}",
    )
    return session.client(service, config=CLIENT)


def last_use(key):
    return IAM.get_access_key_last_used(AccessKeyId=key["AccessKeyId"])["AccessKeyLastUsed"]


def role_use(name):
    return IAM.get_role(RoleName=name)["Role"]["RoleLastUsed"]


def is_recent(time):
    return abs(datetime.datetime.now(datetime.UTC) - time) < datetime.timedelta(minutes=15)


def use():
    for name in ("remote", "idle"):
        IAM.create_role(RoleName=name, AssumeRolePolicyDocument=TRUST)
    assert role_use("remote") == {}
    IAM.create_user(UserName=REMOTE)
    IAM.put_user_policy(UserName=REMOTE, PolicyName="own", PolicyDocument=policy(allow("kms:ListKeys")))
    key = IAM.create_access_key(UserName=REMOTE)["AccessKey"]
    idle = IAM.create_access_key(UserName=REMOTE)["AccessKey"]
    IAM.update_access_key(UserName=REMOTE, AccessKeyId=idle["AccessKeyId"], Status="Inactive")
    assert last_use(key) == {"ServiceName": "N/A", "Region": "N/A"}
    until("the user to reach the other region", client("kms", OTHER, key).list_keys, REFUSAL)

    sts = boto3.Session(profile_name=f"concord-{HOME}").client("sts", config=CLIENT)
    session = sts.assume_role(RoleArn=f"{ACCOUNT}:role/remote", RoleSessionName="job")["Credentials"]
    assert role_use("remote")["Region"] == HOME
    until("the role to reach the other region", client("sts", OTHER, session).get_caller_identity, REFUSAL)


def use_at_home():
    IAM.create_user(UserName="local")
    key = IAM.create_access_key(UserName="local")["AccessKey"]
    refused("SignatureDoesNotMatch", client("iam", HOME, {**key, "SecretAccessKey": "x" * 40}).list_users)
    assert "LastUsedDate" not in last_use(key), "a wrong signature is not a use"
    refused("AccessDenied", client("iam", HOME, key).list_users)
    used = last_use(key)
    assert (used["ServiceName"], used["Region"]) == ("iam", HOME) and is_recent(used["LastUsedDate"]), used


def report():
    assert IAM.generate_credential_report()["State"] == "COMPLETE"
    response = IAM.get_credential_report()
    assert response["ReportFormat"] == "text/csv" and is_recent(response["GeneratedTime"]), response
    lines = list(csv.DictReader(io.StringIO(response["Content"].decode())))
    assert all(len(line) == 22 and None not in line.values() for line in lines), lines
    assert (lines[0]["user"], lines[0]["arn"]) == ("<root_account>", f"{ACCOUNT}:root"), lines[0]
    users = {line["user"]: line for line in lines}

    def columns(user, number):
        names = ("active", "last_used_region", "last_used_service")
        return [users[user][f"access_key_{number}_{name}"] for name in names]

    assert columns(REMOTE, 1) == ["true", OTHER, "kms"], users[REMOTE]
    assert columns(REMOTE, 2) == ["false", "N/A", "N/A"], users[REMOTE]
    assert columns("local", 1) == ["true", HOME, "iam"], users["local"]
    assert users["local"]["access_key_2_last_rotated"] == "N/A", users["local"]
    for name in ("user_creation_time", "access_key_1_last_rotated", "access_key_1_last_used_date", "access_key_2_last_rotated"):
        assert is_recent(datetime.datetime.fromisoformat(users[REMOTE][name])), name

    roles = IAM.get_account_authorization_details(Filter=["Role"])["RoleDetailList"]
    uses = {role["RoleName"]: role["RoleLastUsed"] for role in roles}
    assert uses == {"remote": role_use("remote"), "idle": {}}, uses
    assert uses["remote"]["Region"] == OTHER and is_recent(uses["remote"]["LastUsedDate"]), uses


{"use": use, "use_at_home": use_at_home, "report": report}[STEP]()
