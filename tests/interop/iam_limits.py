"""Every limit of IAM, STS and grants through boto3: what just fits is taken, and one more is refused with AWS's code.

Usage: iam_limits.py fill REGION [OTHER_REGION --long]
       iam_limits.py rates REGION CALLS_OF_A_CALLER CALLS_OF_AN_ACCOUNT RATE_CLOCK_FILE
The first leaves the account at its limits; with --long also at those that take hundreds of calls, and sees them in another region.
The second is for nodes with `[rates]`. Prints one line for each promise that was kept.
"""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import boto3
from aws_calls import CLIENT, REFUSAL, allow, policy, refused
from botocore.client import BaseClient
from botocore.config import Config
from waiting import until

STEP, HERE, *REST = sys.argv[1:]
LONG = "--long" in REST
ACCOUNT = "arn:aws:iam::111122223333"
ONCE = CLIENT.merge(Config(retries={"total_max_attempts": 1}))
PATIENT = CLIENT.merge(Config(retries={"total_max_attempts": 8}))
SESSION = boto3.Session(profile_name=f"concord-{HERE}")
IAM, KMS = (SESSION.client(service, config=CLIENT) for service in ("iam", "kms"))
USE = allow("kms:Encrypt")
TRUST = {"Effect": "Allow", "Principal": {"AWS": f"{ACCOUNT}:root"}, "Action": "sts:AssumeRole"}
EXCEEDED = "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls."

MAKE: dict[str, Callable[..., dict]] = {
    "User": lambda name, **more: IAM.create_user(UserName=name, **more),
    "Group": lambda name, **more: IAM.create_group(GroupName=name, **more),
    "Role": lambda name, **more: IAM.create_role(RoleName=name, AssumeRolePolicyDocument=policy(TRUST), **more),
    "Policy": lambda name, **more: IAM.create_policy(PolicyName=name, PolicyDocument=policy(USE), **more),
    "Provider": lambda name: IAM.create_open_id_connect_provider(Url=f"https://localhost/{name}"),
}


def sized(characters: int, statement: dict = USE) -> str:
    """A document of so many characters beside its white space."""
    least = len(policy({"Sid": "", **statement}).replace(" ", ""))
    return policy({"Sid": "x" * (characters - least), **statement})


def longest(limit: int, call: Callable[[int], object], code: str = "LimitExceeded") -> None:
    refused(code, partial(call, limit + 1))
    call(limit)


def most(limit: int, add: Callable[[int], object], code: str = "LimitExceeded", callers: int = 1) -> None:
    with ThreadPoolExecutor(callers) as pool:
        list(pool.map(add, range(limit)))
    refused(code, partial(add, limit))


def tags(numbers: range) -> list[dict[str, str]]:
    return [{"Key": f"{number:0128}", "Value": "v" * 256} for number in numbers]


def names_and_paths() -> None:
    def of(kind: str, limit: int) -> None:
        longest(limit, lambda size: MAKE[kind]("n" * size), "ValidationError")
        longest(512, lambda size: MAKE[kind]("deep", Path=f"/{'p' * (size - 2)}/"), "ValidationError")
        MAKE[kind]("full")

    for kind, limit in {"User": 64, "Role": 64, "Group": 128, "Policy": 128}.items():
        of(kind, limit)


def documents() -> None:
    def inline(put: Callable[..., dict], limit: int) -> None:
        put(PolicyName="one", PolicyDocument=sized(1_000))
        longest(limit, lambda size: put(PolicyName="two", PolicyDocument=sized(size - 1_000)))

    inline(partial(IAM.put_user_policy, UserName="full"), 2_048)
    inline(partial(IAM.put_group_policy, GroupName="full"), 5_120)
    inline(partial(IAM.put_role_policy, RoleName="full"), 10_240)
    longest(2_048, lambda size: IAM.update_assume_role_policy(RoleName="full", PolicyDocument=sized(size, TRUST)))
    longest(6_144, lambda size: IAM.create_policy(PolicyName="long", PolicyDocument=sized(size)))
    most(4, lambda _: IAM.create_policy_version(PolicyArn=f"{ACCOUNT}:policy/long", PolicyDocument=sized(6_144)))
    of_key = policy(allow("kms:*", Principal=TRUST["Principal"]))
    longest(32_768, lambda size: KMS.create_key(Policy=of_key.ljust(size)), "LimitExceededException")


def white_space_makes_the_largest_row() -> None:
    arn = IAM.create_policy(PolicyName="wide", PolicyDocument=policy(USE).ljust(65_536))["Policy"]["Arn"]
    IAM.create_policy_version(PolicyArn=arn, PolicyDocument=policy(USE).ljust(20_400))
    refused("LimitExceeded", IAM.create_policy_version, PolicyArn=arn, PolicyDocument=policy(USE))
    refused("LimitExceeded", IAM.tag_policy, PolicyArn=arn, Tags=tags(range(1)))


def what_one_identity_has() -> None:
    policies = [MAKE["Policy"](f"attached-{number}")["Policy"]["Arn"] for number in range(11)]
    most(10, lambda number: IAM.attach_user_policy(UserName="full", PolicyArn=policies[number]))
    most(10, lambda number: IAM.attach_group_policy(GroupName="full", PolicyArn=policies[number]))
    most(10, lambda number: IAM.attach_role_policy(RoleName="full", PolicyArn=policies[number]))
    groups = [MAKE["Group"](f"joined-{number}")["Group"]["GroupName"] for number in range(11)]
    most(10, lambda number: IAM.add_user_to_group(UserName="full", GroupName=groups[number]))
    most(2, lambda _: IAM.create_access_key(UserName="full"))


def tags_in_one_request_and_in_all() -> None:
    provider = MAKE["Provider"]("full")["OpenIDConnectProviderArn"]
    for tag in (
        partial(IAM.tag_user, UserName="full"),
        partial(IAM.tag_role, RoleName="full"),
        partial(IAM.tag_policy, PolicyArn=f"{ACCOUNT}:policy/full"),
        partial(IAM.tag_open_id_connect_provider, OpenIDConnectProviderArn=provider),
    ):
        refused("ValidationError", tag, Tags=tags(range(51)))
        tag(Tags=tags(range(50)))
        tag(Tags=tags(range(49, 50)))
        refused("LimitExceeded", tag, Tags=tags(range(50, 51)))


def sessions() -> None:
    sts = SESSION.client("sts", config=CLIENT.merge(Config(parameter_validation=False)))
    assume = partial(sts.assume_role, RoleArn=f"{ACCOUNT}:role/full", RoleSessionName="full")
    longest(3_600, lambda seconds: assume(DurationSeconds=seconds), "ValidationError")
    longest(43_200, lambda seconds: IAM.update_role(RoleName="full", MaxSessionDuration=seconds), "ValidationError")
    longest(43_200, lambda seconds: assume(DurationSeconds=seconds), "ValidationError")
    longest(129_600, lambda seconds: sts.get_session_token(DurationSeconds=seconds), "ValidationError")
    for begin in (assume, sts.get_session_token):
        begin(DurationSeconds=900)
        refused("ValidationError", begin, DurationSeconds=899)
    longest(2_048, lambda size: assume(Policy=sized(size)), "PackedPolicyTooLarge")
    assume(Policy=sized(2_048), PolicyArns=[{"arn": f"{ACCOUNT}:policy/long"}])
    refused("PackedPolicyTooLarge", assume, Policy=sized(2_048) + " " * 6_000)


def grants() -> None:
    key = KMS.create_key()["KeyMetadata"]["KeyId"]
    grant = partial(KMS.create_grant, KeyId=key, GranteePrincipal=f"{ACCOUNT}:user/full", Operations=["Encrypt"])

    def bound_to(context: dict[str, str]) -> None:
        grant(Constraints={"EncryptionContextEquals": context})

    longest(8, lambda count: bound_to({str(number): "v" for number in range(count)}), "ValidationException")
    longest(65_535, lambda size: bound_to({"n" * size: "v"}), "ValidationException")
    longest(65_535, lambda size: bound_to({"n": "v" * size}), "ValidationException")
    if LONG:
        most(50_000 - 3, lambda _: grant(), "LimitExceededException", callers=8)


def what_one_account_has() -> None:
    def fill(kind: str, there: int, limit: int) -> None:
        most(limit - there, lambda number: MAKE[kind](f"one-of-many-{number}"), callers=8)

    counts = IAM.get_account_summary()["SummaryMap"]
    fill("Provider", len(IAM.list_open_id_connect_providers()["OpenIDConnectProviderList"]), 100)
    # What is deleted makes room.
    IAM.delete_open_id_connect_provider(OpenIDConnectProviderArn=f"{ACCOUNT}:oidc-provider/localhost/one-of-many-0")
    MAKE["Provider"]("last")
    if LONG:
        fill("Group", counts["Groups"], 300)
        fill("Role", counts["Roles"], 1_000)
        fill("Policy", counts["Policies"], 1_500)
        fill("User", counts["Users"], 5_000)


def another_region_gets_all_of_it() -> None:
    def held(iam: BaseClient) -> list[dict]:
        details = iam.get_paginator("get_account_authorization_details").paginate().build_full_result()
        return [iam.get_account_summary()["SummaryMap"], details]

    there, wanted = boto3.Session(profile_name=f"concord-{REST[0]}").client("iam", config=CLIENT), held(IAM)
    until("the other region to have the same", lambda: held(there) == wanted, REFUSAL)


def run_away(calls: list[Callable[[], object]], tokens: int, code: str = "ThrottlingException") -> None:
    """Makes the calls in turn, and checks that exactly `tokens` of them succeed before one is throttled."""
    for number in range(tokens):
        calls[number % len(calls)]()
    assert refused(code, calls[tokens % len(calls)]) == EXCEEDED


def job(name: str, key: str) -> Callable[[], object]:
    """A use of keys by a caller of its own."""
    sts = SESSION.client("sts", config=PATIENT)
    given = sts.assume_role(RoleArn=f"{ACCOUNT}:role/full", RoleSessionName=name)["Credentials"]
    kms = SESSION.client(
        "kms",
        config=ONCE,
        aws_access_key_id=given["AccessKeyId"],
        aws_secret_access_key=given["SecretAccessKey"],
        aws_session_token=given["SessionToken"],
    )
    return partial(kms.encrypt, KeyId=key, Plaintext=b"x")


def a_runaway_account_or_caller_is_throttled_and_others_are_not() -> None:
    of_caller, of_account = map(int, REST[:2])
    clock = Path(REST[2])
    key = SESSION.client("kms", config=PATIENT).list_keys()["Keys"][0]["KeyId"]
    # Each of them stays below a caller's rate.
    jobs = [job(f"job-{number}", key) for number in range(of_account // of_caller + 2)]
    other = boto3.Session(profile_name=f"concord-2-{HERE}")
    kms, iam = other.client("kms", config=ONCE), other.client("iam", config=ONCE)
    # The clock stops one second ahead, so every bucket is full.
    clock.write_text("1000", encoding="utf-8")
    its_key = kms.create_key()["KeyMetadata"]["KeyId"]
    run_away(jobs, of_account)
    run_away([partial(kms.encrypt, KeyId=its_key, Plaintext=b"x")], of_caller)
    # What uses no key is counted apart, and IAM has its own name for the refusal. CreateKey was one such call.
    run_away([iam.list_users], of_caller - 1, "Throttling")
    clock.write_text(str(1_000 + 1_000 // of_account), encoding="utf-8")
    run_away(jobs, 1)


PROMISES = {
    "fill": [
        names_and_paths,
        documents,
        white_space_makes_the_largest_row,
        what_one_identity_has,
        tags_in_one_request_and_in_all,
        sessions,
        grants,
        what_one_account_has,
        *([another_region_gets_all_of_it] if LONG else []),
    ],
    "rates": [a_runaway_account_or_caller_is_throttled_and_others_are_not],
}

if __name__ == "__main__":
    for promise in PROMISES[STEP]:
        promise()
        print(promise.__name__, flush=True)
