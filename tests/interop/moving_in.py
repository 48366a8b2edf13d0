"""Moves from moto to Concord, in the guide's folder. Usage: moving_in.py STEP...

SOURCE_URL names moto. The steps share their data through a file.
"""

import contextlib
import functools
import json
import os
import pickle
import re
import runpy
import subprocess
import sys
import uuid
from base64 import b64decode, b64encode
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import botocore.exceptions
import http_wire as wire
from aws_calls import CLIENT, REFUSAL, allow, policy, refused
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.httpsession import URLLib3Session
from cases import run_all
from previous_kms import AMBIGUOUS, CALLS, MODE
from waiting import until

US, EU, ACCOUNT, SOURCE = "us-east-1", "eu-west-1", "111122223333", "source"
RETRYABLE, DENIED, INVALID = ("DependencyTimeoutException", "AccessDeniedException", "InvalidCiphertextException")
CONTEXT = {"purpose": "tést"}
ROOT = allow("kms:*", Principal={"AWS": f"arn:aws:iam::{ACCOUNT}:root"})
SESSION = boto3.Session(profile_name=f"concord-{US}")
SAVED = Path("saved.pickle")
saved = pickle.loads(SAVED.read_bytes()) if SAVED.exists() else {}


def url(at):
    return os.environ["SOURCE_URL"] if at == SOURCE else f"http://{wire.caller(at).authority}"


def credentials(user):
    return Credentials(*saved[user]) if user else SESSION.get_credentials()


@functools.cache
def client(at=US, user=None, region=US, service="kms"):
    key, config = (credentials(user), CLIENT.merge(Config(retries={"total_max_attempts": 1})))
    return SESSION.client(
        service, region, endpoint_url=url(at), aws_access_key_id=key.access_key, aws_secret_access_key=key.secret_key, config=config
    )


def batch(operation, blobs, at=US, user=None, **members):
    """Returns each item's error code, or its plaintext."""
    context = "EncryptionContext" if operation == "BatchDecrypt" else "SourceEncryptionContext"
    body = {"Items": [{"CiphertextBlob": b64encode(blob).decode()} for blob in blobs], context: CONTEXT, **members}
    headers = {"X-Amz-Target": f"TrentService.{operation}", "Content-Type": "application/x-amz-json-1.1"}
    request = AWSRequest("POST", url(at), headers, json.dumps(body))
    SigV4Auth(credentials(user), "kms", US).add_auth(request)
    response = json.loads(URLLib3Session().send(request.prepare()).content)
    assert "Results" in response, response
    return [
        item.get("ErrorCode") or (b64decode(item["Plaintext"]) if "Plaintext" in item else decrypt(b64decode(item["CiphertextBlob"]), at))
        for item in response["Results"]
    ]


def decrypt(blob, at=US, user=None, region=US, **members):
    """Returns the plaintext, or the error code."""
    try:
        return client(at, user, region).decrypt(CiphertextBlob=blob, EncryptionContext=CONTEXT, **members)["Plaintext"]
    except REFUSAL as error:
        return error.response["Error"]["Code"]


def outcomes(name, at=US, user=None):
    """Returns the distinct results of every way to read a key's old ciphertext."""
    found = set()
    for blob in [old(name), AMBIGUOUS + old(name)]:
        for named in [{}, {"KeyId": saved[name]}]:
            found |= {decrypt(blob, at, user, **named), *batch("BatchDecrypt", [blob], at, user, **named)}
            members = {"DestinationKeyId": saved["app"], "DestinationEncryptionContext": CONTEXT}
            members |= {"SourceKeyId": saved[name]} if named else {}
            found |= set(batch("BatchReEncrypt", [blob], at, user, **members))
            try:
                moved = client(at, user).re_encrypt(CiphertextBlob=blob, SourceEncryptionContext=CONTEXT, **members)
                assert moved["SourceKeyId"] == saved[name] and "SourceKeyMaterialId" not in moved, moved
                found.add(decrypt(moved["CiphertextBlob"], at))
            except REFUSAL as error:
                found.add(error.response["Error"]["Code"])
    return found


def expect(actual, wanted):
    assert actual == wanted, (actual, wanted)
    return True


def run(line, status=0, **environment):
    done = subprocess.run(line.split(), capture_output=True, text=True, env=os.environ | environment)
    assert status in (None, done.returncode), (line, done)
    return done.stdout + (done.stderr if done.returncode else "")


def report(line):
    return json.loads(run(f"kmsctl --output json {line}"))


def sops(line, at):
    profile = "old" if at == SOURCE else f"concord-{US}"
    return run(f"sops {line}", AWS_ENDPOINT_URL_KMS=url(at), AWS_PROFILE=profile)


def strict_keyring(at):
    # These imports take seconds, and only some steps need them.
    from aws_cryptographic_material_providers.mpl import AwsCryptographicMaterialProviders
    from aws_cryptographic_material_providers.mpl.config import MaterialProvidersConfig
    from aws_cryptographic_material_providers.mpl.models import CreateAwsKmsKeyringInput

    wanted = CreateAwsKmsKeyringInput(kms_key_id=saved["app"], kms_client=client(at))
    return AwsCryptographicMaterialProviders(MaterialProvidersConfig()).create_aws_kms_keyring(input=wanted)


def encryption_sdk(operation, source, at, **options):
    from aws_encryption_sdk import EncryptionSDKClient

    return getattr(EncryptionSDKClient(), operation)(source=source, keyring=strict_keyring(at), **options)


@contextlib.contextmanager
def source_in(mode):
    MODE.write_text(mode)
    try:
        yield
    finally:
        MODE.write_text("")


def take_calls():
    calls = CALLS.read_text().split()
    CALLS.write_text("")
    return calls


def old(name):
    return saved[f"old {name}"]


def create(name, *statements, **members):
    source = client(SOURCE)
    saved[name] = source.create_key(Policy=policy(ROOT, *statements), **members)["KeyMetadata"]["Arn"]
    source.create_alias(AliasName=f"alias/{name}", TargetKeyId=saved[name].split("/")[1])
    saved[f"old {name}"] = source.encrypt(KeyId=saved[name], Plaintext=name, EncryptionContext=CONTEXT)["CiphertextBlob"]
    return saved[name]


def deny(user, **more):
    principal = {"AWS": f"arn:aws:iam::{ACCOUNT}:user/{user}"}
    return {"Effect": "Deny", "Principal": principal, "Action": ["kms:Decrypt", "kms:ReEncryptFrom"], "Resource": "*", **more}


def prepare():
    until("moto", client(SOURCE).list_keys, botocore.exceptions.EndpointConnectionError)
    iam = client(service="iam")
    iam.create_user(UserName="clerk")
    iam.put_user_policy(UserName="clerk", PolicyName="all", PolicyDocument=policy(allow("kms:*")))
    key = iam.create_access_key(UserName="clerk")["AccessKey"]
    saved["clerk"] = (key["AccessKeyId"], key["SecretAccessKey"])


def store_data():
    source = client(SOURCE)
    tags = [{"TagKey": f"tag{number}", "TagValue": "é"} for number in range(9)]
    source.enable_key_rotation(KeyId=create("app", Description="Orders", Tags=tags))
    source.create_grant(KeyId=saved["app"], GranteePrincipal=f"arn:aws:iam::{ACCOUNT}:role/job", Operations=["Decrypt"])
    create("secret", deny("clerk", Condition={"StringEquals": {"kms:EncryptionContext:purpose": CONTEXT["purpose"]}}))
    create("revoked")
    source.disable_key(KeyId=create("disabled"))
    source.schedule_key_deletion(KeyId=create("doomed"), PendingWindowInDays=7)
    source.create_key(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    create("imported", Origin="EXTERNAL")
    source.replicate_key(KeyId=create("multi", MultiRegion=True).split("/")[1], ReplicaRegion=EU)
    client(SOURCE, region=EU).put_key_policy(KeyId=saved["multi"].split("/")[1], PolicyName="default", Policy=policy(ROOT, deny("clerk")))
    Path("secrets.yaml").write_text("password: hunter2\n")
    sops(f"encrypt --in-place --kms {saved['app']} secrets.yaml", SOURCE)
    saved["message"] = encryption_sdk("encrypt", b"message", SOURCE, encryption_context=CONTEXT)[0]
    Path("old.jsonl").write_text(json.dumps({"CiphertextBlob": b64encode(old("app")).decode(), "EncryptionContext": CONTEXT}))
    take_calls()
    # Nothing is sent for an account without adopted keys.
    expect((decrypt(old("app")), take_calls()), (INVALID, []))


def keys_keep_their_settings():
    assert all(re.match("List|Describe|Get", call) for call in take_calls())
    kms = client()
    app = kms.describe_key(KeyId="alias/app")["KeyMetadata"]
    expect((app["Arn"], app["Description"]), (saved["app"], "Orders"))
    expect(len(kms.list_resource_tags(KeyId=saved["app"])["Tags"]), 9)
    expect(kms.get_key_rotation_status(KeyId=saved["app"])["RotationPeriodInDays"], 365)
    expect(kms.describe_key(KeyId="alias/imported")["KeyMetadata"]["KeyState"], "PendingImport")
    refused("NotFoundException", kms.describe_key, KeyId=saved["doomed"])
    repeated = report("migrate apply plan.json")
    expect((len(repeated["ExistingKeyArns"]), len(repeated["Skipped"])), (8, 2))
    assert "AdoptKeys" in run(f"kmsctl audit search --on {saved['app']}")


def replica_is_closed_until_its_own_plan():
    until("the replica", lambda: "1 replica cannot be used" in run("kmsctl --output json status", None), ())
    assert "migration_impaired" in run("kmsctl --output json status", None)
    expect(decrypt(old("multi"), EU, region=EU), DENIED)
    run(f"kmsctl -c {EU} migrate plan --from {url(SOURCE)} --out eu.json", AWS_PROFILE="old")
    plan = json.loads(Path("eu.json").read_text())
    expect(plan["Keys"][0]["PrimaryRegion"], US)
    run(f"kmsctl -c {EU} migrate apply eu.json")
    expect([decrypt(old("multi"), EU, user, EU) for user in [None, "clerk"]], [b"multi", DENIED])
    expect(decrypt(old("multi"), US, "clerk"), b"multi")
    new = client().encrypt(KeyId="alias/multi", Plaintext="new", EncryptionContext=CONTEXT)["CiphertextBlob"]
    expect(decrypt(new, EU, region=EU), b"new")
    until("status", lambda: "migration_impaired" not in run("kmsctl --output json status", None), ())


def clients_read_their_data():
    expect(sops("decrypt secrets.yaml", US), "password: hunter2\n")
    plaintext, header = encryption_sdk("decrypt", saved["message"], US)
    expect((plaintext, header.encryption_context["purpose"]), (b"message", CONTEXT["purpose"]))
    expect(decrypt(old("app")), b"app")


def policies_and_states_guard_old_data():
    client().disable_key(KeyId=saved["revoked"])
    client(SOURCE).enable_key(KeyId=saved["disabled"])
    create("unplanned")
    run("kmsctl migrate apply plan.json")
    expect(outcomes("app", user="clerk"), {b"app"})
    expect(outcomes("secret"), {b"secret"})
    expect(outcomes("secret", user="clerk"), {DENIED})
    expect(outcomes("revoked") | outcomes("disabled"), {"DisabledException"})
    expect(outcomes("unplanned"), {DENIED, "NotFoundException"})
    # These items have equal headers, but must not share a decision.
    blobs = [AMBIGUOUS + old(name) for name in ["app", "secret", "revoked"]]
    expect(batch("BatchDecrypt", [*blobs, b"x"], user="clerk"), [b"app", DENIED, "DisabledException", INVALID])
    with source_in("ignore key"):
        expect(decrypt(old("secret"), user="clerk", KeyId="alias/app"), "IncorrectKeyException")
    refused(INVALID, client().decrypt, CiphertextBlob=old("app"))
    refused("DryRunOperationException", client().decrypt, CiphertextBlob=old("app"), EncryptionContext=CONTEXT, DryRun=True)
    take_calls()
    expect((decrypt(old("secret"), user="clerk", KeyId="alias/secret"), take_calls()), (DENIED, []))
    run(f"kmsctl blocks add {saved['clerk'][0]} --reason test")
    expect((decrypt(old("app"), user="clerk") == b"app", take_calls()), (False, []))
    run(f"kmsctl blocks remove {saved['clerk'][0]}")


def other_account_needs_a_grant():
    key = boto3.Session(profile_name=f"concord-2-{US}").get_credentials()
    saved["stranger"] = (key.access_key, key.secret_key)
    named = {"KeyId": saved["disabled"]}
    client().enable_key(**named)
    take_calls()
    expect(decrypt(old("disabled"), user="stranger", **named), DENIED)
    expect((decrypt(old("disabled"), user="stranger"), take_calls()), (INVALID, []))
    grantee = client(user="stranger", service="sts").get_caller_identity()["Arn"]
    grant = client().create_grant(GranteePrincipal=grantee, Operations=["Decrypt"], **named)
    expect(decrypt(old("disabled"), user="stranger", **named), b"disabled")
    client().revoke_grant(GrantId=grant["GrantId"], **named)
    expect(decrypt(old("disabled"), user="stranger", **named), DENIED)
    client().disable_key(**named)


def dependence_is_visible():
    def readers():
        keys = {key["Arn"]: key.get("Readers", []) for key in report("migrate status")["Keys"]}
        return [sorted(reader["Principal"].split("/")[1] for reader in keys[saved[name]]) for name in ["app", "secret", "revoked"]]

    until("the readers", lambda: expect(readers(), [["administrator", "clerk"], ["administrator"], []]), AssertionError)
    assert "alias/secret" in run("kmsctl migrate status")
    assert '"previousKms":true' in run("kmsctl audit search --user clerk --lines")
    assert "depend on the previous KMS" in run(f"kmsctl disaster readiness --lost {US} --to {EU}", None)


def outage_is_retryable_and_delays_nothing_else():
    new = client().encrypt(KeyId="alias/app", Plaintext="new", EncryptionContext=CONTEXT)["CiphertextBlob"]
    with source_in("slow"):
        # The decision is too old when the response arrives. It is made again, but the ciphertext is not sent again.
        until("a slow read", lambda: (take_calls(), decrypt(old("app"), KeyId="alias/app"))[1] == b"app", ())
        expect(take_calls(), ["Decrypt"])
    with source_in("hang"), ThreadPoolExecutor(8) as pool:
        waiting = [pool.submit(decrypt, old("app")) for _ in range(8)]
        expect(decrypt(new), b"new")
        for named in [{}, {"KeyId": "alias/app"}]:
            expect(batch("BatchDecrypt", [old("app")] * 20 + [new], **named), [RETRYABLE] * 20 + [b"new"])
        expect({call.result() for call in waiting}, {RETRYABLE})
        assert "timed out" in run("kmsctl --output json status", None)
    for exception in ["ThrottlingException", "UnrecognizedClientException"]:
        with source_in(exception):
            expect(outcomes("app"), {RETRYABLE})
            message = refused(RETRYABLE, client().decrypt, CiphertextBlob=old("app"))
            assert "previous KMS" in message and "detail" not in message, message
            assert "a detail for operators" in run("kmsctl --output json status", None)
    expect(decrypt(old("app")), b"app")


def stand_in_guards_old_data():
    until("the stand-in", lambda: expect(decrypt(old("app"), EU, KeyId="alias/app"), b"app"), AssertionError)
    expect(outcomes("app", EU, "clerk"), {b"app"})
    for name, user in [("secret", "clerk"), ("revoked", None), ("disabled", None), ("unplanned", None)]:
        expect(outcomes(name, EU, user), {RETRYABLE})
    # The partner's own callers cannot reach the copy.
    assert decrypt(old("app"), EU, region=EU) != b"app"
    expect(sops("decrypt secrets.yaml", EU), "password: hunter2\n")


def unconfigured_stand_in_is_retryable():
    until("status", lambda: "[[previous_kms]] is missing" in run("kmsctl --output json status", None), ())
    expect(outcomes("app", EU), {RETRYABLE})


def rewrite_data():
    saved["message"] = runpy.run_path("recipe.py")["rewrite"](saved["message"], strict_keyring(US))
    saved["old app"] = b64decode(json.loads(Path("new.jsonl").read_text())["CiphertextBlob"])


def forgotten_data_is_retryable():
    expect(outcomes("secret"), {RETRYABLE})


def write_plan(name, *changes):
    """Writes a plan with one new key for each set of changes."""
    template = json.loads(Path("plan.json").read_text())["Keys"][0] | {"Aliases": []}
    keys = [template | {"Arn": f"arn:aws:kms:{US}:{ACCOUNT}:key/{uuid.uuid4()}"} | change for change in changes]
    Path(name).write_text(json.dumps({"Keys": keys}))
    return keys


def create_many_keys():
    # The keys in the source, and those in the plan. A plan of 300 still has several batches.
    saved["count"], saved["planned"] = (2000, 2000) if os.environ["CONCORD_LONG"] == "true" else (30, 300)
    for number in range(saved["count"]):
        create(f"key{number}", deny("clerk"))


def plan_survives_paging_and_throttling():
    count = saved["count"]
    with source_in("busy"):
        run(f"kmsctl migrate plan --from {url(SOURCE)} --out plan.json", AWS_PROFILE="old")
    keys = json.loads(Path("plan.json").read_text())["Keys"]
    expect({key["Arn"]: key["Aliases"] for key in keys}, {saved[f"key{n}"]: [f"alias/key{n}"] for n in range(count)})
    write_plan("plan.json", *keys, *[{}] * (saved["planned"] - count))
    with source_in("UnrecognizedClientException"):
        assert "no plan was written" in run(f"kmsctl migrate plan --from {url(SOURCE)} --out other.json", None, AWS_PROFILE="old")


def one_bad_key_stops_the_plan():
    def having(*statements):
        return {"Policy": json.loads(policy(ROOT, *statements))}

    native = client().create_key()["KeyMetadata"]["Arn"]
    client().create_alias(AliasName="alias/taken", TargetKeyId=native)
    abroad = client(EU, region=EU).create_key(MultiRegion=True)["KeyMetadata"]["Arn"]
    multi = {"Arn": f"arn:aws:kms:{US}:{ACCOUNT}:key/mrk-{uuid.uuid4().hex}", "PrimaryRegion": US}
    members = {"StringEquals": {"aws:PrincipalOrgID": "o-1"}}
    outsiders = {"StringNotEquals": {"aws:PrincipalOrgID": "o-1"}, "Bool": {"aws:PrincipalIsAWSService": "false"}}
    for change, words in [
        (having(deny("gone"), deny("clerk", Principal={"AWS": "AROAEXAMPLEDELETED001"})), "user/gone does not.*AROAEXAMPLEDELETED001"),
        (having(deny("clerk", Condition={"StringEquals": {"aws:SourceVpc": "vpc-1"}})), "the Deny never matches"),
        (having(deny("clerk", Condition={"StringLike": {"aws:userid": "AROAEXAMPLE:*"}})), "the Deny never matches"),
        (having(allow("kms:*", Principal="*", Condition={"StringEqualsIfExists": {"aws:PrincipalOrgID": "o-1"}})), "restricts nothing"),
        (having(deny("clerk", Principal="*", Condition=outsiders)), "exempts no request from the Deny. Its policy would lock out"),
        ({"Policy": json.loads(policy(allow("kms:*", Principal="*", Condition=members)))}, "never matches. Its policy would lock out"),
        ({"PublicKey": "MAA="}, "only an asymmetric key"),
        ({"PublicKey": "-----BEGIN"}, "not a public key in base64"),
        ({"Policy": None}, "'policy'"),
        ({"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"}, "needs origin EXTERNAL"),
        ({"Arn": native}, "has been used"),
        ({"Arn": native.replace(ACCOUNT, "444455556666")}, "has been used"),
        ({"Arn": native.replace(ACCOUNT, "999999999999")}, "does not exist here"),
        ({"Arn": abroad}, f"this region is {US}"),
        ({"Arn": abroad.replace(EU, US), "PrimaryRegion": US}, f"{EU} has or had"),
        (multi | {"ReplicaRegions": ["sa-east-1"]}, "must be paired"),
        (multi | {"PrimaryRegion": "sa-east-1"}, "is not paired"),
        ({"Aliases": ["alias/taken"]}, "already names"),
        ({"Aliases": ["alias/a", "alias/a"]}, "occurs twice"),
        ({"Enable": True}, "unknown field"),
    ]:
        write_plan("bad.json", {}, change)
        error = run("kmsctl migrate apply bad.json", None)
        assert re.search(words, error) and "error:" in error, (words, error)
    expect(report("migrate status").get("Keys", []), [])


def harmless_warnings_are_grouped():
    # AWS's console writes the first statement into every policy.
    attachment = allow("kms:CreateGrant", Principal=ROOT["Principal"], Condition={"Bool": {"kms:GrantIsForAWSResource": "true"}})
    services = [allow("kms:Decrypt", Principal={"Service": f"{name}.amazonaws.com"}) for name in ["logs", "sns"]]
    members = allow("kms:Decrypt", Principal="*", Condition={"StringEquals": {"aws:PrincipalOrgID": "o-1"}})
    policies = [policy(ROOT, *[attachment] * count) for count in range(1, 9)] + [policy(ROOT, attachment, *services, members)]
    write_plan("noisy.json", *({"Policy": json.loads(text)} for text in policies))
    text = run("kmsctl migrate apply --dry-run noisy.json")
    expect((text.count("Note: the policies of 9 keys"), re.findall("Warning: policy statement (.)", text)), (1, ["5"]))
    assert len(report("migrate apply --dry-run noisy.json")["Warnings"]) > 36


def approved(plan):
    """Returns the command that applies a plan with a second operator's approval."""
    code = re.search(r"approve (\S+)", run(f"kmsctl migrate apply {plan}", None))[1]
    approval = json.loads(run(f"kmsctl --output json approve {code} --yes", KMSCTL_CONFIG="../second.toml"))["Approvals"][0]
    assert report(f"migrate apply --dry-run {plan}")["PlanDigest"] in approval["Subject"], approval
    return f"kmsctl --approval {approval['ApprovalToken']} migrate apply {plan}"


def killed_apply_can_be_repeated():
    command, kms = approved("plan.json"), client()
    keys = json.loads(Path("plan.json").read_text())["Keys"]
    first, second, third = (key["Arn"] for key in keys[:3])
    write_plan("edited.json", *keys[:-1], {})
    assert "covers another request" in run(command.replace("plan.json", "edited.json"), None)
    with subprocess.Popen(command.split(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as applying:
        until("the first keys", lambda: kms.describe_key(KeyId=third), REFUSAL)
        applying.kill()
    kms.disable_key(KeyId=first)
    kms.schedule_key_deletion(KeyId=second)
    kms.delete_alias(AliasName=keys[2]["Aliases"][0])
    kms.put_key_policy(KeyId=third, Policy=policy(ROOT))
    until("the backup", lambda: kms.encrypt(KeyId=third, Plaintext="x"), REFUSAL)
    new = kms.encrypt(KeyId=third, Plaintext="new", EncryptionContext=CONTEXT)["CiphertextBlob"]
    run(command)
    adopted = {key["Arn"]: key for key in report("migrate status")["Keys"]}
    expect((len(adopted), adopted[first]["State"], adopted[second]["State"]), (saved["planned"], "Disabled", "PendingDeletion"))
    expect((adopted[third].get("Aliases", []), decrypt(new, user="clerk")), ([], b"new"))
    until("the last copy", lambda: client(EU).encrypt(KeyId=keys[-1]["Arn"], Plaintext="x"), REFUSAL)


def adoption_needs_every_region():
    write_plan("late.json", {})
    assert f"cannot check that {EU}" in run("kmsctl --timeout 8s migrate apply late.json", None)


def main(steps):
    run_all([steps[name] for name in sys.argv[1:]])
    SAVED.write_bytes(pickle.dumps(saved))


if __name__ == "__main__":
    main(globals())
