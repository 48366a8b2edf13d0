"""Checks `kmsctl disaster readiness` against real calls, on an installation with mistakes and harmless look-alikes.

Usage: readiness.py STEP KMSCTL KMSCTL_CONFIG LOST STAND_IN COVERAGE
The account's home is the lost region. The steps share their data through a file beside the configuration.
"""

import dataclasses
import functools
import itertools
import json
import pathlib
import shlex
import subprocess
import sys
from typing import Any

import boto3
import http_wire as wire
from aws_calls import CLIENT, REFUSAL, allow, policy
from botocore.config import Config
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding
from waiting import until

STEP, KMSCTL, CONFIG, LOST, STAND_IN = sys.argv[1:6]
FILE = pathlib.Path(CONFIG).with_name("readiness.json")
ACCOUNT = "111122223333"
SESSION = boto3.Session(profile_name=f"concord-{LOST}")
ONE_ATTEMPT = CLIENT.merge(Config(retries={"total_max_attempts": 1}))
REPORT = ["disaster", "readiness", "--lost", LOST, "--to", STAND_IN]
CONTEXT = {"team": "it's $a"}
# Every principal calls these keys. The others fail or work for everyone, so only "app" calls them.
SHARED = ["linked", "unlinked", "lenient", "reworded"]
# For each code of the report, the words of `kmsctl status`, and whether it counts the keys.
COVERAGE = json.loads(sys.argv[6])


@functools.cache
def client(service: str, signed_for: str, at: str = "", caller: str = "") -> Any:
    endpoint = f"http://{wire.caller(at or signed_for).authority}"
    credentials = saved["callers"][caller] if caller else {}
    return SESSION.client(
        service,
        region_name=signed_for,
        endpoint_url=endpoint,
        config=ONE_ATTEMPT,
        **credentials,
    )


def run(words: list[str], codes: tuple[int, ...] = (0,)) -> str:
    done = subprocess.run(
        [KMSCTL, "--timeout=30s", *words],
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )
    assert done.returncode in codes, done
    return done.stdout


def kmsctl(*words: str, codes: tuple[int, ...] = (0,)) -> str:
    return run(["--config", CONFIG, *words], codes)


def report() -> dict[str, Any]:
    return json.loads(kmsctl(*REPORT, "--output=json", codes=(0, 10)))


def user(name: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:user/{name}"


def keys_in(region: str) -> str:
    return f"arn:aws:kms:{region}:{ACCOUNT}:key/*"


def save_credentials(caller: str, issued: dict[str, str]) -> None:
    saved["callers"][caller] = {
        "aws_access_key_id": issued["AccessKeyId"],
        "aws_secret_access_key": issued["SecretAccessKey"],
        "aws_session_token": issued.get("SessionToken"),
    }


def import_material(region: str) -> None:
    kms, key = client("kms", region), saved["keys"]["imported"]
    given = kms.get_parameters_for_import(
        KeyId=key, WrappingAlgorithm="RSAES_OAEP_SHA_256", WrappingKeySpec="RSA_2048"
    )
    oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
    kms.import_key_material(
        KeyId=key,
        ImportToken=given["ImportToken"],
        EncryptedKeyMaterial=serialization.load_der_public_key(
            given["PublicKey"]
        ).encrypt(bytes(range(32)), oaep),
        ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE",
    )


def seed_principals() -> None:
    iam = client("iam", LOST)
    everything = allow("kms:*")
    with_context = {"StringEquals": {"kms:EncryptionContext:team": CONTEXT["team"]}}
    # These values make the samples span several pages.
    tenants = {
        "StringEquals": {
            "kms:EncryptionContext:tenant": [f"t{number}" for number in range(64)]
        }
    }
    for name, statements in {
        "app": [everything],
        "regional": [allow("kms:Encrypt", keys_in(LOST), Condition=with_context)],
        "denied": [
            everything,
            allow("kms:GenerateDataKey", keys_in(LOST), Effect="Deny"),
        ],
        "resident": [
            everything,
            allow(
                "kms:*",
                Effect="Deny",
                Condition={"StringNotEquals": {"aws:RequestedRegion": LOST}},
            ),
        ],
        "grantee": [],
        "stale-grantee": [],
        "blocked-here": [everything],
        "blocked-there": [everything],
        "harmless-statements": [
            allow("kms:*", keys_in(LOST)),
            allow("kms:*", keys_in(STAND_IN)),
            allow("kms:*", Condition=tenants),
        ],
        "harmless-grants": [allow("kms:Decrypt", Condition=tenants)],
        "harmless-block": [],
    }.items():
        iam.create_user(UserName=name)
        if statements:
            iam.put_user_policy(
                UserName=name, PolicyName="own", PolicyDocument=policy(*statements)
            )
        save_credentials(name, iam.create_access_key(UserName=name)["AccessKey"])
    trust = policy(
        {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}}
    )
    role = iam.create_role(RoleName="job", AssumeRolePolicyDocument=trust)["Role"][
        "Arn"
    ]
    managed = iam.create_policy(
        PolicyName="jobs", PolicyDocument=policy(allow("kms:*", keys_in(LOST)))
    )
    iam.attach_role_policy(RoleName="job", PolicyArn=managed["Policy"]["Arn"])
    save_credentials(
        "job",
        client("sts", LOST).assume_role(RoleArn=role, RoleSessionName="night")[
            "Credentials"
        ],
    )
    copy = client("iam", STAND_IN)
    until(
        "the identities",
        lambda: copy.list_attached_role_policies(RoleName="job")["AttachedPolicies"],
        REFUSAL,
    )
    for region, name in [
        (LOST, "blocked-here"),
        (STAND_IN, "blocked-there"),
        (LOST, "harmless-block"),
    ]:
        kmsctl("-c", region, "blocks", "add", user(name), "--this-region", "--reason", "test")


def seed_keys() -> None:
    here, there, keys = client("kms", LOST), client("kms", STAND_IN), saved["keys"]
    replicated = [*SHARED, "disabled-here", "disabled-there"]
    for name in [*replicated, "unreplicated", "imported", "single", "retired"]:
        origin = "EXTERNAL" if name == "imported" else "AWS_KMS"
        keys[name] = here.create_key(
            MultiRegion=name not in ("single", "retired"), Origin=origin
        )["KeyMetadata"]["KeyId"]
    keys["local"] = there.create_key()["KeyMetadata"]["KeyId"]
    for name in replicated:
        kmsctl("-c", LOST, "replicate", keys[name], STAND_IN, "--wait")
    import_material(LOST)
    here.replicate_key(KeyId=keys["imported"], ReplicaRegion=STAND_IN)
    until(
        "the replica",
        lambda: (
            there.describe_key(KeyId=keys["imported"])["KeyMetadata"]["KeyState"]
            == "PendingImport"
        ),
        REFUSAL,
    )
    for kms, name in [
        (here, "retired"),
        (here, "disabled-here"),
        (there, "disabled-there"),
    ]:
        kms.disable_key(KeyId=keys[name])

    saved["aliases"] = {
        "alias/linked": "linked",
        "alias/taken": "linked",
        "alias/unlinked": "unlinked",
        "alias/single": "single",
    }
    for alias, name in saved["aliases"].items():
        here.create_alias(AliasName=alias, TargetKeyId=keys[name])
    there.create_alias(AliasName="alias/taken", TargetKeyId=keys["local"])
    there.create_alias(AliasName="alias/unlinked", TargetKeyId=keys["unlinked"])
    kmsctl("-c", LOST, "replication", "link", keys["linked"], "--yes")

    delegation = allow("kms:*", Principal={"AWS": ACCOUNT})
    app = {"AWS": user("app")}
    condition = {"StringEquals": {"kms:EncryptionContext:team": CONTEXT["team"]}}
    denial = allow("kms:Encrypt", Effect="Deny", Principal=app, Condition=condition)
    here.put_key_policy(KeyId=keys["lenient"], Policy=policy(delegation, denial))
    there.put_key_policy(
        KeyId=keys["reworded"],
        Policy=policy(delegation, allow("kms:Encrypt", Principal=app)),
    )
    for kms, name in [
        (here, "grantee"),
        (there, "stale-grantee"),
        (here, "harmless-grants"),
        (there, "harmless-grants"),
        (here, "app"),
    ]:
        kms.create_grant(
            KeyId=keys["linked"],
            GranteePrincipal=user(name),
            Operations=["Encrypt"],
            Constraints={"EncryptionContextEquals": CONTEXT},
        )


@dataclasses.dataclass(frozen=True)
class Call:
    caller: str
    key: str
    action: str
    alias: str | None = None

    def works(self, at: str) -> bool:
        kms = client("kms", LOST, at, self.caller)
        named = {
            "KeyId": self.alias or saved["keys"][self.key],
            "EncryptionContext": CONTEXT,
        }
        try:
            if self.action == "Encrypt":
                kms.encrypt(Plaintext=b"x", **named)
            else:
                kms.generate_data_key(NumberOfBytes=16, **named)
        except REFUSAL:
            return False
        return True

    def is_listed_in(self, row: dict[str, Any]) -> bool:
        if (row["Key"], row["Alias"]) != (
            f"{ACCOUNT}/{saved['keys'][self.key]}",
            self.alias,
        ):
            return False
        return row["Principal"] is None or (
            row["Principal"].endswith(f"/{self.caller}")
            and self.action in row["Actions"]
        )


def calls() -> list[Call]:
    return [
        *itertools.starmap(
            Call,
            itertools.product(saved["callers"], SHARED, ["Encrypt", "GenerateDataKey"]),
        ),
        *(Call("app", key, "Encrypt") for key in saved["keys"]),
        *(
            Call("app", key, "Encrypt", alias)
            for alias, key in saved["aliases"].items()
        ),
    ]


def status_agrees() -> bool:
    """Status counts the keys that the report lists for all callers, and mentions every other cause."""
    regions = json.loads(kmsctl("status", "--output=json"))["Regions"]
    answers = next(region["Answers"] for region in regions if region["Region"] == LOST)
    text = next(answer["Text"] for answer in answers if answer["Question"] == "lose_region")

    stopping = set()
    for finding in saved["report"]["Findings"]:
        coverage = COVERAGE[finding["Code"]]
        assert coverage["words"] in text, (finding, text)
        if coverage["counted"]:
            stopping |= {row["Key"] for row in finding["Affected"]}

    if stopping:
        assert text.startswith(f"{len(stopping)} keys stop"), (stopping, text)
    else:
        assert " stop" not in text, text
    return True


def record() -> None:
    saved["report"] = report()
    until("status to agree with the report", status_agrees, AssertionError)
    saved["before"] = [call.works(LOST) for call in calls()]
    assert set(saved["before"]) == {True, False}


def seed() -> None:
    kmsctl(*REPORT)
    kmsctl(*REPORT[:-1], LOST, codes=(2,))
    seed_principals()
    seed_keys()
    by_alias = Call("app", "unlinked", "Encrypt", "alias/unlinked")
    until("the copy of the alias", lambda: by_alias.works(STAND_IN), REFUSAL)
    record()
    found = {
        (finding["Effect"], finding["Code"]) for finding in saved["report"]["Findings"]
    }
    # No call gains access, because the stand-in also enforces the lost region's state, policy and grants.
    codes = ["key_state", "iam_policy", "grant", "single_region_key", "no_replica", "alias", "block"]
    expected = {("fails", code) for code in codes}
    assert found == expected, (found ^ expected, saved["report"])
    assert saved["report"]["Samples"] > 1000, (
        "the samples fit in one page for each region"
    )


def outage() -> None:
    """The lost region is down. A call changes its outcome if and only if the report has said so."""
    rows = [
        (finding["Effect"], row)
        for finding in saved["report"]["Findings"]
        for row in finding["Affected"]
    ]
    for call, before in zip(calls(), saved["before"], strict=True):
        observed = (
            set()
            if call.works(STAND_IN) == before
            else {"fails" if before else "gains_access"}
        )
        predicted = {effect for effect, row in rows if call.is_listed_in(row)}
        assert observed == predicted, (
            call,
            observed,
            predicted,
            saved["keys"],
            saved["report"],
        )
    unconfirmed = [
        row for _, row in rows if not any(call.is_listed_in(row) for call in calls())
    ]
    assert not unconfirmed, (unconfirmed, saved["keys"])


def fix() -> None:
    """Follows the advice of the two manual findings, and runs all other commands as printed."""
    manual = sorted(
        finding["Code"] for finding in saved["report"]["Findings"] if finding["Manual"]
    )
    assert manual == ["key_state", "single_region_key"], manual
    import_material(STAND_IN)
    client("kms", LOST).disable_key(KeyId=saved["keys"]["single"])
    for line in kmsctl(*REPORT, codes=(10,)).splitlines():
        if line.startswith("    kmsctl "):
            words = shlex.split(line)[1:]
            run([*words, "--yes"] if "link" in words else words)
    until("an empty report", lambda: kmsctl(*REPORT), AssertionError)
    record()
    assert not saved["report"]["Findings"], saved["report"]
    for revoked in (Call("blocked-there", "linked", "Encrypt"), Call("app", "disabled-there", "Encrypt")):
        assert not revoked.works(STAND_IN), f"the advice undid a revocation: {revoked}"


saved: dict[str, Any] = (
    json.loads(FILE.read_text(encoding="utf-8"))
    if FILE.exists()
    else {"keys": {}, "callers": {}}
)
{step.__name__: step for step in (seed, outage, fix)}[STEP]()
FILE.write_text(json.dumps(saved), encoding="utf-8")
