"""What is taken away from a user is taken away at every node of the region, once the call that takes it has returned.

Usage: taken_away.py [--rounds N] [--nodes-die] --kmsctl PROGRAM --elsewhere OTHER-REGION REGION ENDPOINT...
The endpoints are those of the region's nodes. At each of them a user encrypts and decrypts again and again, while an administrator
gives it the right to do so and takes it away, in each of the ways that there are. Prints a line for each way, and ends with an
exception at the first request that was sent afterwards and still allowed.
"""

import argparse
import collections
import json
import random
import subprocess
import threading
import time
from collections.abc import Iterator

import boto3
import botocore.exceptions
from botocore.config import Config
from waiting import until

REFUSAL = botocore.exceptions.ClientError
CLIENT = Config(retries={"max_attempts": 1}, connect_timeout=5, read_timeout=30)
REFUSED = ("AccessDeniedException", "UnrecognizedClientException")
# No earlier run has left this name, nor what is called after it.
USER = f"watched-{random.randrange(1 << 32):08x}"
# So many requests of each thread have to be refused before the next change.
AFTERWARDS = 2
# Threads pause so long between two requests while something changes, so that they do not hold it up.
PAUSE_S = 0.3
CHANGED = threading.Event()

arguments = argparse.ArgumentParser()
arguments.add_argument("--rounds", type=int, default=1)
arguments.add_argument("--nodes-die", action="store_true")
arguments.add_argument("--kmsctl", required=True)
arguments.add_argument("--elsewhere", required=True)
arguments.add_argument("region")
arguments.add_argument("endpoints", nargs="+")
ARGUMENTS = arguments.parse_args()
# Where nodes die an administrator repeats its call, as SDKs do, and a request that nobody could decide counts for nothing.
# The standard mode has short delays and a retry quota, so it can give up before a node has restarted.
PATIENT = CLIENT.merge(Config(retries={"mode": "legacy", "total_max_attempts": 10})) if ARGUMENTS.nodes_die else CLIENT

SESSION = boto3.Session(profile_name=f"concord-{ARGUMENTS.region}")
ACCOUNT = SESSION.client("sts", config=PATIENT).get_caller_identity()["Account"]
USER_ARN = f"arn:aws:iam::{ACCOUNT}:user/{USER}"
ADMINISTRATORS = {
    service: [SESSION.client(service, config=PATIENT, endpoint_url=endpoint) for endpoint in ARGUMENTS.endpoints]
    for service in ("iam", "kms")
}


def iam():
    """An administrator at any node: whichever takes a change, all have to know it."""
    return random.choice(ADMINISTRATORS["iam"])


def kms():
    return random.choice(ADMINISTRATORS["kms"])


KEY, OTHER_KEY = (kms().create_key()["KeyMetadata"]["Arn"] for _ in range(2))
SEALED = kms().encrypt(KeyId=KEY, Plaintext=b"x")["CiphertextBlob"]
CALLS = {
    "encrypt": lambda client: client.encrypt(KeyId=KEY, Plaintext=b"x"),
    "decrypt": lambda client: client.decrypt(CiphertextBlob=SEALED),
}


def policy(effect="Allow", **more):
    use = {"Effect": effect, "Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": "*", **more}
    return json.dumps({"Version": "2012-10-17", "Statement": [use]})


def equals(key, value):
    return {"Condition": {"ForAnyValue:StringEquals": {key: value}}}


USE, NOTHING = policy(), policy(Action="kms:ListKeys")
OWN = {"UserName": USER, "PolicyName": "own"}


def managed(name, document):
    return iam().create_policy(PolicyName=name, PolicyDocument=document)["Policy"]["Arn"]


MANAGED, HARMLESS = managed(f"{USER}-use", USE), managed(f"{USER}-nothing", NOTHING)
iam().create_group(GroupName=USER)


# Each way gives the right, takes it away by the call before its second `yield`, and leaves nothing that gives it.


def an_inline_policy_is_deleted():
    iam().put_user_policy(**OWN, PolicyDocument=USE)
    yield
    iam().delete_user_policy(**OWN)
    yield


def an_inline_policy_is_replaced():
    iam().put_user_policy(**OWN, PolicyDocument=USE)
    yield
    iam().put_user_policy(**OWN, PolicyDocument=NOTHING)
    yield


def a_denial_is_put():
    denial = {"UserName": USER, "PolicyName": "denial"}
    iam().put_user_policy(**OWN, PolicyDocument=USE)
    yield
    iam().put_user_policy(**denial, PolicyDocument=policy("Deny"))
    yield
    iam().delete_user_policy(**OWN)
    iam().delete_user_policy(**denial)


def a_managed_policy_is_detached():
    iam().attach_user_policy(UserName=USER, PolicyArn=MANAGED)
    yield
    iam().detach_user_policy(UserName=USER, PolicyArn=MANAGED)
    yield


def a_default_version_moves():
    iam().attach_user_policy(UserName=USER, PolicyArn=HARMLESS)
    made = iam().create_policy_version(PolicyArn=HARMLESS, PolicyDocument=USE, SetAsDefault=True)["PolicyVersion"]
    yield
    iam().set_default_policy_version(PolicyArn=HARMLESS, VersionId="v1")
    yield
    iam().detach_user_policy(UserName=USER, PolicyArn=HARMLESS)
    iam().delete_policy_version(PolicyArn=HARMLESS, VersionId=made["VersionId"])


def a_user_leaves_a_group():
    iam().attach_group_policy(GroupName=USER, PolicyArn=MANAGED)
    iam().add_user_to_group(GroupName=USER, UserName=USER)
    yield
    iam().remove_user_from_group(GroupName=USER, UserName=USER)
    yield
    iam().detach_group_policy(GroupName=USER, PolicyArn=MANAGED)


def a_group_loses_its_policy():
    iam().attach_group_policy(GroupName=USER, PolicyArn=MANAGED)
    iam().add_user_to_group(GroupName=USER, UserName=USER)
    yield
    iam().detach_group_policy(GroupName=USER, PolicyArn=MANAGED)
    yield
    iam().remove_user_from_group(GroupName=USER, UserName=USER)


def a_boundary_is_put():
    iam().put_user_policy(**OWN, PolicyDocument=USE)
    yield
    iam().put_user_permissions_boundary(UserName=USER, PermissionsBoundary=HARMLESS)
    yield
    iam().delete_user_policy(**OWN)
    iam().delete_user_permissions_boundary(UserName=USER)


def a_tag_of_the_user_changes():
    iam().put_user_policy(**OWN, PolicyDocument=policy(**equals("aws:PrincipalTag/team", "red")))
    iam().tag_user(UserName=USER, Tags=[{"Key": "team", "Value": "red"}])
    yield
    iam().tag_user(UserName=USER, Tags=[{"Key": "team", "Value": "blue"}])
    yield


def a_tag_of_the_key_is_removed():
    iam().put_user_policy(**OWN, PolicyDocument=policy(**equals("aws:ResourceTag/team", "red")))
    kms().tag_resource(KeyId=KEY, Tags=[{"TagKey": "team", "TagValue": "red"}])
    yield
    kms().untag_resource(KeyId=KEY, TagKeys=["team"])
    yield


def an_alias_moves_to_another_key():
    iam().put_user_policy(**OWN, PolicyDocument=policy(**equals("kms:ResourceAliases", f"alias/{USER}")))
    kms().create_alias(AliasName=f"alias/{USER}", TargetKeyId=KEY)
    yield
    kms().update_alias(AliasName=f"alias/{USER}", TargetKeyId=OTHER_KEY)
    yield
    kms().delete_alias(AliasName=f"alias/{USER}")


def a_key_policy_is_put():
    before = kms().get_key_policy(KeyId=KEY)["Policy"]
    statements = json.loads(before)["Statement"] + json.loads(policy(Principal={"AWS": USER_ARN}))["Statement"]
    kms().put_key_policy(KeyId=KEY, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
    yield
    kms().put_key_policy(KeyId=KEY, Policy=before)
    yield


def new_grant():
    return kms().create_grant(KeyId=KEY, GranteePrincipal=USER_ARN, Operations=["Encrypt", "Decrypt"])


def a_grant_is_revoked():
    grant = new_grant()
    yield
    kms().revoke_grant(KeyId=KEY, GrantId=grant["GrantId"])
    yield


def a_grant_is_retired():
    grant = new_grant()
    yield
    kms().retire_grant(GrantToken=grant["GrantToken"])
    yield


def an_access_key_is_made_inactive():
    key = iam().list_access_keys(UserName=USER)["AccessKeyMetadata"][0]["AccessKeyId"]
    iam().put_user_policy(**OWN, PolicyDocument=USE)
    yield
    iam().update_access_key(UserName=USER, AccessKeyId=key, Status="Inactive")
    yield
    iam().delete_user_policy(**OWN)
    iam().update_access_key(UserName=USER, AccessKeyId=key, Status="Active")


def blocks(*words: str) -> None:
    command = [ARGUMENTS.kmsctl, "--context", ARGUMENTS.region, "--timeout", "30s", "blocks", *words]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def the_user_is_blocked() -> Iterator[None]:
    iam().put_user_policy(**OWN, PolicyDocument=USE)
    yield
    blocks("add", USER_ARN, "--reason", "watched")
    yield
    iam().delete_user_policy(**OWN)
    blocks("remove", USER_ARN)


def a_role_is_deleted() -> Iterator[None]:
    """For watchers in a session of the role. Its grant stays."""
    role = f"arn:aws:iam::{ACCOUNT}:role/{USER}"
    kms().create_grant(KeyId=KEY, GranteePrincipal=role, Operations=["Encrypt", "Decrypt"])
    yield
    iam().delete_role(RoleName=USER)
    yield


def an_access_key_is_deleted():
    """The last way: the user ends with it, and the grant stays."""
    key = iam().list_access_keys(UserName=USER)["AccessKeyMetadata"][0]["AccessKeyId"]
    iam().put_user_policy(**OWN, PolicyDocument=NOTHING)
    new_grant()
    yield
    iam().delete_access_key(UserName=USER, AccessKeyId=key)
    yield
    iam().delete_user_policy(**OWN)
    iam().delete_user(UserName=USER)


WAYS = [
    an_inline_policy_is_deleted,
    an_inline_policy_is_replaced,
    a_denial_is_put,
    a_managed_policy_is_detached,
    a_default_version_moves,
    a_user_leaves_a_group,
    a_group_loses_its_policy,
    a_boundary_is_put,
    a_tag_of_the_user_changes,
    a_tag_of_the_key_is_removed,
    an_alias_moves_to_another_key,
    a_key_policy_is_put,
    a_grant_is_revoked,
    a_grant_is_retired,
    an_access_key_is_made_inactive,
    the_user_is_blocked,
]


def client(endpoint, credentials, config=PATIENT):
    return SESSION.client("kms", config=config, endpoint_url=endpoint, **credentials)


def is_allowed(client, call):
    try:
        CALLS[call](client)
    except REFUSAL as error:
        if error.response["Error"]["Code"] not in REFUSED:
            raise
        return False
    return True


class Watcher(threading.Thread):
    """Makes one kind of call at one node, again and again."""

    def __init__(self, endpoint, call, credentials):
        super().__init__(daemon=True)
        self.endpoint, self.call, self.ends, self.failure = endpoint, call, False, None
        self.client = client(endpoint, credentials, CLIENT)
        # When a request was sent, and whether it was allowed.
        self.answers = collections.deque(maxlen=1_000)

    def run(self):
        while not self.ends and not self.failure:
            sent = time.monotonic()
            try:
                self.answers.append((sent, is_allowed(self.client, self.call)))
            except (REFUSAL, botocore.exceptions.BotoCoreError) as failure:
                is_decided = isinstance(failure, REFUSAL) and failure.response["ResponseMetadata"]["HTTPStatusCode"] < 500
                self.failure = failure if is_decided or not ARGUMENTS.nodes_die else None
            CHANGED.wait(PAUSE_S)
            # While they wait for a node to come back, they leave it the processors.
            time.sleep(PAUSE_S / 3 if ARGUMENTS.nodes_die else 0)

    def since(self, moment):
        """Whether requests that were sent after this moment were allowed."""
        if self.failure:
            raise self.failure
        return [allowed for sent, allowed in list(self.answers) if sent >= moment]


def change(steps):
    """Takes the next step; answers when it was done."""
    CHANGED.clear()
    next(steps, None)
    CHANGED.set()
    return time.monotonic()


def play(way, watchers):
    """Gives and takes; answers how many requests were sent afterwards, and refused."""
    steps = way()
    changed_at = change(steps)
    until(f"the right before {way.__name__}", lambda: all(True in it.since(changed_at) for it in watchers), ())
    changed_at = change(steps)
    until("requests afterwards", lambda: all(len(it.since(changed_at)) >= AFTERWARDS for it in watchers), ())
    refused = 0
    for watcher in watchers:
        answers = watcher.since(changed_at)
        late = answers.count(True)
        assert (
            not late
        ), f"{way.__name__}: {late} of {len(answers)} to {watcher.call} at {watcher.endpoint} were allowed"
        refused += len(answers)
    change(steps)
    return refused


def a_user_made_again_has_nothing():
    """The grant of a deleted user is not for the next one of that name, wherever it asks."""
    credentials = new_user()
    for endpoint in ARGUMENTS.endpoints:
        for call in CALLS:
            assert not is_allowed(client(endpoint, credentials), call), f"a new user may {call} at {endpoint}"
    iam().delete_access_key(UserName=USER, AccessKeyId=credentials["aws_access_key_id"])
    iam().delete_user(UserName=USER)


def new_user():
    iam().create_user(UserName=USER)
    return new_access_key()


def new_access_key() -> dict[str, str]:
    """A secret is told once: an access key whose answer went with its node is made again."""
    key: dict[str, str] = {}

    def make() -> bool:
        for lost in iam().list_access_keys(UserName=USER)["AccessKeyMetadata"]:
            iam().delete_access_key(UserName=USER, AccessKeyId=lost["AccessKeyId"])
        key.update(iam().create_access_key(UserName=USER)["AccessKey"])
        return len(iam().list_access_keys(UserName=USER)["AccessKeyMetadata"]) == 1

    until("an access key", make, REFUSAL if ARGUMENTS.nodes_die else ())
    return {"aws_access_key_id": key["AccessKeyId"], "aws_secret_access_key": key["SecretAccessKey"]}


def new_session() -> dict[str, str]:
    trust = {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [trust]})
    role = iam().create_role(RoleName=USER, AssumeRolePolicyDocument=document)["Role"]["Arn"]
    given = SESSION.client("sts", config=PATIENT).assume_role(RoleArn=role, RoleSessionName="watched")["Credentials"]
    return {
        "aws_access_key_id": given["AccessKeyId"],
        "aws_secret_access_key": given["SecretAccessKey"],
        "aws_session_token": given["SessionToken"],
    }


def another_region_follows() -> float:
    """Answers after how many seconds."""
    profile = f"concord-{ARGUMENTS.elsewhere}"
    there = boto3.Session(profile_name=profile).client("kms", config=CLIENT, **new_user())

    def may_list() -> bool:
        try:
            return bool(there.list_keys())
        except REFUSAL as error:
            assert error.response["Error"]["Code"] in REFUSED, error
            return False

    iam().put_user_policy(**OWN, PolicyDocument=NOTHING)
    until("the right in the other region", may_list, ())
    iam().delete_user_policy(**OWN)
    taken_at = time.monotonic()
    until("its end there", lambda: not may_list(), ())
    return time.monotonic() - taken_at


def main():
    refused = collections.Counter()
    for _ in range(ARGUMENTS.rounds):
        of_user = [*random.sample(WAYS, len(WAYS)), an_access_key_is_deleted]
        for credentials, ways in (new_user(), of_user), (new_session(), [a_role_is_deleted]):
            watchers = [Watcher(endpoint, call, credentials) for endpoint in ARGUMENTS.endpoints for call in CALLS]
            for watcher in watchers:
                watcher.start()
            for way in ways:
                refused[way] += play(way, watchers)
            for watcher in watchers:
                watcher.ends = True
                watcher.join()
        a_user_made_again_has_nothing()
    iam().delete_group(GroupName=USER)
    for arn in (MANAGED, HARMLESS):
        iam().delete_policy(PolicyArn=arn)
    for way, number in refused.items():
        print(f"{way.__name__.replace('_', ' ')}: {number} requests were sent afterwards and refused")
    print(f"another region follows within {another_region_follows() * 1000:.0f} ms")


main()
