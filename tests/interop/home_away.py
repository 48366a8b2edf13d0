"""An account whose home region is started again, goes away, is named lost, and returns: its sessions and its rights.

Usage: home_away.py STEP FILE HOME HEIR THIRD
The first step leaves a key and credentials in the file, with which the others go on.
"""

import base64
import datetime
import functools
import json
import pathlib
import sys
from typing import Any

import boto3
from aws_calls import CLIENT, REFUSAL, allow, policy, refused
from waiting import until

STEP, FILE, HOME, HEIR, THIRD = sys.argv[1:]
KEPT = pathlib.Path(FILE)
ACCOUNT = "111122223333"
ALLOWED, DENIED, NOBODY = "allowed", "AccessDeniedException", "UnrecognizedClientException"
TRUST = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
ENCRYPTS = {"PolicyName": "encrypts", "PolicyDocument": policy(allow("kms:Encrypt"))}
# Shorter than every sealed part of a token.
ALTERED_EVERY_BYTES = 53

Credentials = dict[str, str]


@functools.cache
def profile(region: str) -> boto3.Session:
    return boto3.Session(profile_name=f"concord-{region}")


def iam(region: str) -> Any:
    return profile(region).client("iam", config=CLIENT)


def signing_with(made: dict[str, Any]) -> Credentials:
    return {
        "aws_access_key_id": made["AccessKeyId"],
        "aws_secret_access_key": made["SecretAccessKey"],
        "aws_session_token": made.get("SessionToken", ""),
    }


def make_role(name: str) -> None:
    iam(HOME).create_role(RoleName=name, AssumeRolePolicyDocument=TRUST)
    iam(HOME).put_role_policy(RoleName=name, **ENCRYPTS)


def assume(role: str, region: str = HOME) -> Credentials:
    sts = profile(region).client("sts", config=CLIENT)
    begun = sts.assume_role(RoleArn=f"arn:aws:iam::{ACCOUNT}:role/{role}", RoleSessionName="night")
    return signing_with(begun["Credentials"])


def make_user(name: str, region: str) -> Credentials:
    iam(region).create_user(UserName=name)
    iam(region).put_user_policy(UserName=name, **ENCRYPTS)
    return signing_with(iam(region).create_access_key(UserName=name)["AccessKey"])


def outcome(caller: Credentials, region: str) -> str:
    """What becomes of an Encrypt."""
    try:
        profile(region).client("kms", config=CLIENT, **caller).encrypt(KeyId=kept["key"], Plaintext=b"x")
    except REFUSAL as error:
        return str(error.response["Error"]["Code"])
    return ALLOWED


def expect(wanted: str, caller: Credentials, *regions: str) -> bool:
    found = {region: outcome(caller, region) for region in regions}
    assert set(found.values()) == {wanted}, found
    return True


def soon(wanted: str, caller: Credentials, *regions: str) -> None:
    until(wanted, lambda: expect(wanted, caller, *regions), AssertionError)


def an_altered_token_is_refused_also_where_that_part_is_not_read() -> None:
    token = base64.b64decode(kept["session"]["aws_session_token"])
    for place in range(0, len(token), ALTERED_EVERY_BYTES):
        altered = base64.b64encode(token[:place] + bytes([token[place] ^ 1]) + token[place + 1 :]).decode()
        expect(NOBODY, kept["session"] | {"aws_session_token": altered}, HOME, HEIR)
    foreign = boto3.Session(profile_name=f"concord-2-{HOME}").client("sts", config=CLIENT).get_session_token()
    expect(NOBODY, kept["session"] | {"aws_session_token": foreign["Credentials"]["SessionToken"]}, HOME, HEIR)


def a_role_that_is_made_again_has_none_of_its_sessions() -> None:
    make_role("remade")
    session = assume("remade")
    soon(ALLOWED, session, HOME, HEIR)
    iam(HOME).delete_role_policy(RoleName="remade", PolicyName="encrypts")
    iam(HOME).delete_role(RoleName="remade")
    make_role("remade")
    expect(NOBODY, session, HOME)
    soon(ALLOWED, assume("remade"), HOME, HEIR)
    soon(NOBODY, session, HEIR)


def sessions_are_revoked_as_the_aws_console_does_it() -> None:
    make_role("revoked")
    session = assume("revoked")
    soon(ALLOWED, session, HOME, HEIR)
    soon_after = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=1)
    older = {"DateLessThan": {"aws:TokenIssueTime": soon_after.isoformat(timespec="milliseconds")}}
    document = policy(allow("*", Effect="Deny", Condition=older))
    iam(HOME).put_role_policy(RoleName="revoked", PolicyName="AWSRevokeOlderSessions", PolicyDocument=document)
    expect(DENIED, session, HOME)
    soon(DENIED, session, HEIR)
    until("a new session", lambda: expect(ALLOWED, assume("revoked"), HOME), AssertionError)


def at_home() -> None:
    kms = profile(HOME).client("kms", config=CLIENT)
    kept["key"] = kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    for region in (HEIR, THIRD):
        kms.replicate_key(KeyId=kept["key"], ReplicaRegion=region)
    make_role("job")
    kept.update(session=assume("job"), app=make_user("app", HOME), thief=make_user("thief", HOME))
    for caller in ("session", "app", "thief"):
        soon(ALLOWED, kept[caller], HOME, HEIR, THIRD)
    an_altered_token_is_refused_also_where_that_part_is_not_read()
    a_role_that_is_made_again_has_none_of_its_sessions()
    sessions_are_revoked_as_the_aws_console_does_it()


def started_again() -> None:
    expect(ALLOWED, kept["session"], HOME, HEIR, THIRD)


def away() -> None:
    """The heir has blocked the thief."""
    expect(NOBODY, kept["thief"], HEIR)
    for region in (HEIR, THIRD):
        for caller in (kept["session"], kept["app"], assume("job", region)):
            expect(ALLOWED, caller, region)
            refused(DENIED, profile(region).client("kms", config=CLIENT, **caller).list_keys)
        assert HOME in refused("ServiceUnavailable", iam(region).create_user, UserName="new")
        assert HOME in refused("ServiceUnavailable", iam(region).put_user_policy, UserName="app", **ENCRYPTS)


def lost() -> None:
    take_away = functools.partial(iam(HEIR).delete_user_policy, UserName="app", PolicyName="encrypts")
    until("the heir to take changes", take_away, REFUSAL)
    expect(DENIED, kept["app"], HEIR)
    soon(DENIED, kept["app"], THIRD)
    until("the role to be the heir's", lambda: iam(HEIR).put_role_policy(RoleName="job", **ENCRYPTS), REFUSAL)
    expect(ALLOWED, kept["session"], HEIR, THIRD)
    kept.update(new=make_user("new", HEIR), session=assume("job", HEIR))
    for caller in ("new", "session"):
        soon(ALLOWED, kept[caller], HEIR, THIRD)
    expect(ALLOWED, make_user("newer", THIRD), HEIR, THIRD)


def returned() -> None:
    def all_agree() -> bool:
        known = [iam(region).get_account_authorization_details() for region in (HOME, HEIR, THIRD)]
        return all(one[kind] == known[0][kind] for one in known for kind in ("UserDetailList", "RoleDetailList"))

    until("the regions to agree", all_agree, REFUSAL)
    expect(DENIED, kept["app"], HOME, HEIR, THIRD)
    soon(ALLOWED, kept["new"], HOME)
    # The former home vouches for no new session elsewhere.
    late = assume("job")
    expect(ALLOWED, late, HOME)
    expect(NOBODY, late, HEIR, THIRD)
    expect(NOBODY, kept["thief"], HEIR)
    expect(ALLOWED, make_user("newest", HOME), HEIR, HOME)


KEPT.touch(mode=0o600)
kept: dict[str, Any] = json.loads(KEPT.read_text(encoding="utf-8") or "{}")
{step.__name__: step for step in (at_home, started_again, away, lost, returned)}[STEP]()
KEPT.write_text(json.dumps(kept), encoding="utf-8")
