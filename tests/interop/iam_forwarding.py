"""IAM changes at a region that is not the account's home. Each is visible there as soon as it has returned.

Usage: iam_forwarding.py REGION HOME
"""

import sys
from typing import Any

import boto3
import http_wire as wire
from aws_calls import CLIENT, allow, policy, refused

HERE, HOME = sys.argv[1:]
SESSIONS = {region: boto3.Session(profile_name=f"concord-{region}") for region in (HERE, HOME)}
IAM = SESSIONS[HERE].client("iam", config=CLIENT)


def iam_as(issued: dict[str, str]) -> Any:
    return SESSIONS[HERE].client(
        "iam",
        config=CLIENT,
        aws_access_key_id=issued["AccessKeyId"],
        aws_secret_access_key=issued["SecretAccessKey"],
        aws_session_token=issued.get("SessionToken"),
    )


def caller_reads_its_own_changes(name: str) -> None:
    created = IAM.create_user(UserName=name)["User"]
    assert IAM.get_user(UserName=name)["User"]["UserId"] == created["UserId"]
    refused("EntityAlreadyExists", IAM.create_user, UserName=name)
    key = IAM.create_access_key(UserName=name)["AccessKey"]
    user = iam_as(key)
    refused("AccessDenied", user.create_user, UserName="forbidden")
    IAM.delete_access_key(UserName=name, AccessKeyId=key["AccessKeyId"])
    refused("InvalidClientTokenId", user.list_users)
    IAM.delete_user(UserName=name)
    refused("NoSuchEntity", IAM.get_user, UserName=name)


def query_string_is_forwarded() -> None:
    caller = wire.caller(HERE)
    request = wire.Request(caller, b"", method="GET", target="/?Action=CreateUser&UserName=query", service="iam")
    with wire.Connection(caller) as connection:
        connection.send(request.bytes())
        response = connection.answer()
    assert response.status == 200, response
    assert IAM.get_user(UserName="query")["User"]["UserName"] == "query"


def only_sessions_from_the_home_make_changes() -> None:
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "111122223333"}})
    role = IAM.create_role(RoleName="deploy", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    IAM.put_role_policy(RoleName="deploy", PolicyName="own", PolicyDocument=policy(allow("iam:*")))

    def assumed_in(region: str) -> Any:
        sts = SESSIONS[region].client("sts", config=CLIENT)
        return iam_as(sts.assume_role(RoleArn=role, RoleSessionName="apply")["Credentials"])

    assert HOME in refused("UnmodifiableEntity", assumed_in(HERE).create_user, UserName="deployed")
    assumed_in(HOME).create_user(UserName="deployed")


for number in range(5):
    caller_reads_its_own_changes(f"user-{number}")
query_string_is_forwarded()
only_sessions_from_the_home_make_changes()
