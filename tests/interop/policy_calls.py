"""Policies, grants and errors of KMS through boto3, and `kmsctl policy check`, on a node that has the service s3.

Usage: policy_calls.py REGION ENDPOINT KMSCTL KMSCTL_CONFIG
Runs every case, and fails with the list of those that failed.
"""

import json
import pathlib
import subprocess
import sys
import traceback

import acting
import boto3
import botocore.auth
import botocore.awsrequest
import condition_keys
from aws_calls import CLIENT, allow, policy, refused

REGION, ENDPOINT, KMSCTL, KMSCTL_CONFIG = sys.argv[1:]
ACCOUNT = "111122223333"
ROOT = f"arn:aws:iam::{ACCOUNT}:root"
DENIED = "AccessDeniedException"
S3 = {"Service": "s3.amazonaws.com"}
OWN, OTHER = (boto3.Session(profile_name=f"{name}-{REGION}") for name in ("concord", "concord-2"))
kms, iam, sts = (OWN.client(name, config=CLIENT) for name in ("kms", "iam", "sts"))
CASES = []


def case(function):
    CASES.append(function)
    return function


def deny(action, resource="*", **more):
    return {**allow(action, resource, **more), "Effect": "Deny"}


def trust(principal):
    return policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal})


def new_key(*statements):
    document = policy(allow("kms:*", Principal={"AWS": ROOT}), *statements)
    return kms.create_key(Policy=document)["KeyMetadata"]["Arn"]


def session_of(credentials):
    given = {ours: credentials.get(theirs) for theirs, ours in acting.PARAMETERS.items()}
    return boto3.Session(region_name=REGION, **given)


def client(session, name="kms"):
    return session.client(name, endpoint_url=ENDPOINT, config=CLIENT)


def new_user(name, *statements, account=OWN):
    users = account.client("iam", config=CLIENT)
    users.create_user(UserName=name)
    if statements:
        users.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))
    return session_of(users.create_access_key(UserName=name)["AccessKey"])


SERVICE = new_user("object-store", account=OTHER)


def via_service(caller):
    """A KMS client with which the service acts on behalf of the caller."""
    request = botocore.awsrequest.AWSRequest("GET", "http://objects.test/bucket")
    botocore.auth.S3SigV4Auth(caller.get_credentials(), "s3", REGION).add_auth(request)
    headers = {"Host": "objects.test", **request.headers}
    head = "\n".join(["GET /bucket", *(f"{name}: {value}" for name, value in headers.items())])
    _, answer = acting.ask(ENDPOINT, REGION, SERVICE.get_credentials(), head)
    return client(boto3.Session(region_name=REGION, **acting.lent(answer)))


def check(*arguments):
    """The findings of `kmsctl policy check`."""
    command = [KMSCTL, "--config", KMSCTL_CONFIG, "--output", "json", "policy", "check", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    findings = json.loads(done.stdout)["Findings"]
    assert done.returncode == (7 if findings else 0), done
    return findings


def check_file(document):
    file = pathlib.Path(KMSCTL_CONFIG).with_name("checked-policy.json")
    file.write_text(document)
    return check(str(file))


@case
def service_principal_applies_to_the_configured_service():
    service, stranger = client(SERVICE), new_user("stranger", account=OTHER)
    refused(DENIED, service.encrypt, KeyId=new_key(), Plaintext=b"x")
    for name in ("s3.amazonaws.com", f"s3.{REGION}.amazonaws.com"):
        use = {"KeyId": new_key(allow("kms:Encrypt", Principal={"Service": name})), "Plaintext": b"x"}
        sealed = service.encrypt(**use)["CiphertextBlob"]
        refused(DENIED, service.decrypt, CiphertextBlob=sealed)
        refused(DENIED, client(stranger).encrypt, **use)
        refused(DENIED, via_service(stranger).encrypt, **use)
    role = iam.create_role(RoleName="for-s3", AssumeRolePolicyDocument=trust(S3))["Role"]["Arn"]
    client(SERVICE, "sts").assume_role(RoleArn=role, RoleSessionName="s3")
    refused("AccessDenied", client(stranger, "sts").assume_role, RoleArn=role, RoleSessionName="s3")


@case
def deny_on_a_service_also_stops_it_acting_for_callers():
    use = {"KeyId": new_key(deny("kms:Encrypt", Principal=S3)), "Plaintext": b"x"}
    kms.encrypt(**use)
    assert "explicit deny" in refused(DENIED, via_service(OWN).encrypt, **use)


@case
def service_condition_keys_are_present():
    for condition in (
        {"Bool": {"aws:PrincipalIsAWSService": "true"}},
        {"StringEquals": {"aws:PrincipalServiceName": "s3.amazonaws.com"}},
        {"ForAnyValue:StringEquals": {"aws:PrincipalServiceNamesList": f"s3.{REGION}.amazonaws.com"}},
    ):
        key = new_key(allow("kms:Encrypt", Principal=S3, Condition=condition))
        client(SERVICE).encrypt(KeyId=key, Plaintext=b"x")


@case
def policy_name_is_present():
    key = new_key(deny("kms:GetKeyPolicy", Principal="*", Condition={"StringEquals": {"kms:PolicyName": "default"}}))
    refused(DENIED, kms.get_key_policy, KeyId=key)
    refused(DENIED, kms.get_key_policy, KeyId=key, PolicyName="default")


@case
def resource_tag_is_present_on_create_key():
    secret = {"StringEquals": {"aws:ResourceTag/class": "secret"}}
    user = client(new_user("creator", allow("kms:*"), deny("kms:CreateKey", Condition=secret)))
    user.create_key(Tags=[{"TagKey": "class", "TagValue": "public"}])
    refused(DENIED, user.create_key, Tags=[{"TagKey": "class", "TagValue": "secret"}])


@case
def malformed_arns_are_rejected():
    statement = deny("kms:Decrypt", f"arn:asw:kms:{REGION}:{ACCOUNT}:key/*")
    document, malformed = policy(statement), "MalformedPolicyDocument"
    assert '"asw"' in refused(malformed, iam.create_policy, PolicyName="typo", PolicyDocument=document)
    refused(malformed, iam.put_user_policy, UserName="administrator", PolicyName="typo", PolicyDocument=document)
    refused(malformed, sts.assume_role, RoleArn=f"arn:aws:iam::{ACCOUNT}:role/a", RoleSessionName="aa", Policy=document)
    refused(malformed + "Exception", lambda: new_key({**statement, "Principal": "*"}))


@case
def byte_order_mark_is_named_as_the_cause():
    document = "\ufeff" + policy(allow("kms:*", Principal={"AWS": ROOT}))
    assert "byte-order mark" in refused("ValidationException", kms.create_key, Policy=document)
    message = refused("MalformedPolicyDocument", iam.create_policy, PolicyName="marked", PolicyDocument=document)
    assert "byte-order mark" in message


@case
def empty_list_of_services_is_accepted():
    role = iam.create_role(RoleName="terraform", AssumeRolePolicyDocument=trust({"AWS": ROOT, "Service": []}))["Role"]
    sts.assume_role(RoleArn=role["Arn"], RoleSessionName="plan")
    kms.encrypt(KeyId=new_key(allow("kms:Encrypt", Principal={"AWS": ROOT, "Service": []})), Plaintext=b"x")


@case
def grant_to_a_session_applies_to_that_session_only():
    def create_role():
        return iam.create_role(RoleName="batch", AssumeRolePolicyDocument=trust({"AWS": ROOT}))["Role"]["Arn"]

    def assume(name):
        return client(session_of(sts.assume_role(RoleArn=role, RoleSessionName=name)["Credentials"]))

    role, key, night = create_role(), new_key(), f"arn:aws:sts::{ACCOUNT}:assumed-role/batch/night"
    grant = {"KeyId": key, "GranteePrincipal": night, "RetiringPrincipal": night, "Operations": ["Encrypt"]}
    grant_id = kms.create_grant(**grant)["GrantId"]
    assume("night").encrypt(KeyId=key, Plaintext=b"x")
    refused(DENIED, assume("day").encrypt, KeyId=key, Plaintext=b"x")
    for listed in (kms.list_grants(KeyId=key, GranteePrincipal=night), kms.list_retirable_grants(RetiringPrincipal=night)):
        assert [(one["GranteePrincipal"], one["RetiringPrincipal"]) for one in listed["Grants"]] == [(night, night)]
    assume("night").retire_grant(KeyId=key, GrantId=grant_id)
    for unknown in (night.replace("batch", "none"), night.replace("night", "*")):
        refused("InvalidArnException", kms.create_grant, **{**grant, "GranteePrincipal": unknown})
    # A new role of the same name inherits nothing.
    kms.create_grant(**grant)
    iam.delete_role(RoleName="batch")
    create_role()
    refused(DENIED, assume("night").encrypt, KeyId=key, Plaintext=b"x")


@case
def encapsulation_can_be_granted_to_another_account():
    other, grantee = OTHER.client("kms", config=CLIENT), OTHER.client("sts", config=CLIENT).get_caller_identity()["Arn"]
    key = kms.create_key(KeySpec="ML_KEM_512", KeyUsage="ENCAPSULATE_DECAPSULATE")["KeyMetadata"]["Arn"]
    request = {"KeyId": key, "EncapsulationAlgorithm": "ML_KEM"}
    refused(DENIED, other.encapsulate, **request)
    kms.create_grant(KeyId=key, GranteePrincipal=grantee, Operations=["Encapsulate", "Decapsulate"])
    sent = other.encapsulate(**request)
    received = other.decapsulate(SharedSecretCiphertextBlob=sent["SharedSecretCiphertextBlob"], **request)
    assert received["SharedSecret"] == sent["SharedSecret"]


@case
def keys_of_grant_constraints_ignore_case():
    user = client(new_user("clerk"))
    grant = {"GranteePrincipal": f"arn:aws:iam::{ACCOUNT}:user/clerk", "Operations": ["Encrypt", "CreateGrant"]}
    for kind in ("EncryptionContextEquals", "EncryptionContextSubset"):
        key = new_key()
        # With more than two grants, the lookup uses the index.
        for value in ("IT", "HR", "PR"):
            kms.create_grant(KeyId=key, Constraints={kind: {"Dept": value}}, **grant)
        user.encrypt(KeyId=key, Plaintext=b"x", EncryptionContext={"dept": "IT"})
        refused(DENIED, user.encrypt, KeyId=key, Plaintext=b"x", EncryptionContext={"Dept": "it"})
        user.create_grant(KeyId=key, Constraints={kind: {"DEPT": "IT"}}, **grant)


@case
def describe_key_creates_the_key_of_a_configured_service():
    refused(DENIED, client(new_user("nobody")).describe_key, KeyId="alias/aws/s3")
    refused(DENIED, OTHER.client("kms").describe_key, KeyId=f"arn:aws:kms:{REGION}:{ACCOUNT}:alias/aws/s3")
    refused("NotFoundException", kms.describe_key, KeyId="alias/aws/sqs")
    assert not kms.list_aliases()["Aliases"]
    reader = new_user("reader", allow("kms:DescribeKey", f"arn:aws:kms:*:{ACCOUNT}:key/*"))
    key = client(reader).describe_key(KeyId="alias/aws/s3")["KeyMetadata"]
    assert key["KeyManager"] == "AWS", key
    assert kms.describe_key(KeyId="alias/aws/s3")["KeyMetadata"] == key
    assert via_service(OWN).encrypt(KeyId="alias/aws/s3", Plaintext=b"x")["KeyId"] == key["Arn"]
    by_reader = [{"AttributeKey": "Username", "AttributeValue": "reader"}]
    events = OWN.client("cloudtrail").lookup_events(LookupAttributes=by_reader)["Events"]
    assert any(event["EventName"] == "CreateKey" and key["Arn"] in event["CloudTrailEvent"] for event in events), events


@case
def flipped_header_bit_is_an_invalid_ciphertext():
    key = new_key()
    sealed = kms.encrypt(KeyId=key, Plaintext=b"x")["CiphertextBlob"]
    # Version, suite, kind of key, both ends of the key id, and the material id.
    for position in (0, 1, 2, 3, 18, 19):
        damaged = bytearray(sealed)
        damaged[position] ^= 1
        refused("InvalidCiphertextException", kms.decrypt, CiphertextBlob=damaged, KeyId=key)
        refused("InvalidCiphertextException", kms.decrypt, CiphertextBlob=damaged)
        refused("InvalidCiphertextException", kms.re_encrypt, CiphertextBlob=damaged, SourceKeyId=key, DestinationKeyId=key)
    refused("IncorrectKeyException", kms.decrypt, CiphertextBlob=sealed, KeyId=new_key())
    # A caller without permission learns nothing about the key.
    damaged = sealed[:3] + bytes([sealed[3] ^ 1]) + sealed[4:]
    refused(DENIED, client(new_user("curious")).decrypt, CiphertextBlob=damaged)


@case
def marker_and_alias_errors_have_messages():
    assert "marker" in refused("InvalidMarkerException", kms.list_keys, Marker="x")
    message = refused("NotAuthorizedException", kms.create_alias, AliasName="alias/aws/mine", TargetKeyId=new_key())
    assert message == "The alias name for a customer managed CMK cannot begin with alias/aws/."


@case
def check_reports_what_cannot_match_in_a_file():
    def unless(operator, key, value, action="kms:Decrypt"):
        return deny(action, Condition={operator: {key: value}})

    prefix = f"arn:aws:kms:{REGION}:{ACCOUNT}"
    for statement, problem, words in [
        (unless("StringEquals", "aws:PrincipalOrgID", "o-1"), "Condition", "the Deny never matches"),
        (unless("StringNotEquals", "aws:PrincipalOrgID", "o-1"), "Condition", "always true"),
        (unless("StringEquals", "kms:EncryptionContxt:a", "b"), "Condition", "not a known condition key"),
        (unless("NumericLessThan", "kms:TrailingDaysWithoutKeyUsage", 9), "Condition", "statement's actions"),
        (unless("StringEquals", "sts:SourceIdentity", "a", "sts:*WebIdentity"), "Condition", "statement's actions"),
        (unless("Bool", "aws:MultiFactorAuthPresent", "true"), "Condition", "never matches"),
        (unless("StringLike", "kms:ViaService", "sqs.*.amazonaws.com"), "Condition", "never matches"),
        (unless("ArnLike", "aws:PrincipalArn", "arn:asw:iam::*:role/a"), "Condition", "partition"),
        (deny("iam:*", "arn:aws:iam::*:user/${aws:usrname}"), "Condition", "variable"),
        (deny(["kms:Encrypt", "kms:Decrpyt"]), "Action", "kms:Decrpyt"),
        (deny("s3:GetObject"), "Action", "never matches"),
        (deny("kms:Decrypt", "arn:asw:kms:*:*:*"), "Rejected", "partition"),
        (deny("kms:Decrypt", "arn:aws-cn:kms:*:*:*"), "Resource", "partition"),
        (deny("kms:Decrypt", "arn:aws:kmss:*:*:*"), "Resource", "service"),
        (deny("kms:Decrypt", "arn:aws:kms:us-eats-1:*:*"), "Resource", "region"),
        (deny("kms:Decrypt", "arn:aws:kms:*:11112222333:key/*"), "Resource", "12 digits"),
        (deny("kms:Decrypt", f"{prefix}:alias/a"), "Resource", "alias"),
        (deny("kms:Decrypt", f"{prefix}:key/orders"), "Resource", "key id"),
        (allow("kms:*", Principal={"Service": "sqs.amazonaws.com"}), "Principal", "not configured"),
        (allow("kms:*", Principal=S3, Condition={"StringEquals": {"aws:SourceAccount": ACCOUNT}}), "Condition", "own name"),
        (allow("kms:*", Principal={"AWS": f"arn:aws:iam::{ACCOUNT}:user/none"}), "Principal", "does not exist"),
        ({"Effect": "Deny", "Principal": "*", "Action": "kms:*"}, "Resource", "no resource"),
        ({"Effect": "Permit"}, "Rejected", "Effect"),
    ]:
        findings = check_file(policy(statement))
        assert [(one["Problem"], words in one["Message"]) for one in findings] == [(problem, True)], (statement, findings)
    effective = policy(
        allow("*"),
        allow(["kms:Decrypt", "s3:GetObject"], [f"{prefix}:key/*", "arn:aws:s3:::bucket/*"]),
        allow("kms:CreateAlias", f"{prefix}:alias/a"),
        allow("sts:AssumeRole", "arn:aws:iam::*:role/${aws:username}"),
        unless("NumericLessThan", "kms:TrailingDaysWithoutKeyUsage", 9, "kms:*"),
        unless("StringLike", "kms:ViaService", "s3.*.amazonaws.com"),
        unless("BoolIfExists", "aws:SecureTransport", "false"),
        unless("StringEquals", "kms:EncryptionContext:a", "b"),
        unless("ArnEquals", "iam:PolicyARN", "arn:aws:iam::aws:policy/AdministratorAccess", "iam:Attach*"),
    )
    for document in (effective, trust(S3), policy(allow("kms:*", Principal=S3))):
        assert check_file(document) == [], check_file(document)


@case
def check_reports_variables_that_stay_literal():
    own_user = "arn:aws:iam::*:user/${aws:username}"
    own_context = {"StringEquals": {"kms:EncryptionContext:user": ["shared", "${aws:username}"]}}
    for statement in (
        deny("iam:*", own_user),
        {"Effect": "Allow", "Action": "iam:*", "NotResource": own_user},
        deny("kms:Decrypt", Principal="*", Condition=own_context),
    ):
        assert check_file(policy(statement)) == []
        for version in ({}, {"Version": "2008-10-17"}):
            findings = check_file(json.dumps({**version, "Statement": [statement]}))
            assert [(one["Problem"], "2012-10-17" in one["Message"]) for one in findings] == [("Version", True)], findings
    assert check_file(json.dumps({"Statement": allow("*")})) == []


@case
def check_reports_every_kind_of_stored_policy():
    before = check()
    statement = deny("kms:Decrypt", Sid="Org", Condition={"StringEquals": {"aws:PrincipalOrgID": "o-1"}})
    document = policy(allow("kms:Encrypt"), statement)
    # More holders of policies than fit into one page.
    for number in range(100):
        iam.create_group(GroupName=f"empty-{number}")
    iam.create_group(GroupName="staff")
    iam.put_group_policy(GroupName="staff", PolicyName="org", PolicyDocument=document)
    new_user("checked", allow("kms:Encrypt"), statement)
    managed = iam.create_policy(PolicyName="org", PolicyDocument=document)["Policy"]["Arn"]
    role = iam.create_role(RoleName="ec2", AssumeRolePolicyDocument=trust({"Service": "ec2.amazonaws.com"}))["Role"]["Arn"]
    key = new_key({**statement, "Principal": "*"})
    copied = new_key(deny("kms:Decrypt", key, Principal="*"))
    hidden = new_key(deny("kms:GetKeyPolicy", Principal="*"))
    members = ("ResourceArn", "PolicyName", "Statement", "Sid", "Problem")
    found = {tuple(one.get(member) for member in members) for one in check() if one not in before}
    assert found == {
        (f"arn:aws:iam::{ACCOUNT}:user/checked", "own", 2, "Org", "Condition"),
        (f"arn:aws:iam::{ACCOUNT}:group/staff", "org", 2, "Org", "Condition"),
        (managed, "v1", 2, "Org", "Condition"),
        (role, "trust policy", 1, None, "Principal"),
        (key, "key policy", 2, "Org", "Condition"),
        (copied, "key policy", 2, None, "Resource"),
        (hidden, "key policy", None, None, "NotChecked"),
    }, found
    assert all(one["Problem"] == "NotChecked" for one in before), before


@case
def deny_sees_every_condition_key_in_the_aws_reference():
    user = new_user("denied")
    clients = {name: client(user, name) for name in ("kms", "iam", "sts")}
    condition_keys.Scene(kms, iam, f"arn:aws:iam::{ACCOUNT}:user/denied", clients, via_service(user)).check_every_action()


def failure_of(function):
    try:
        function()
    except Exception:  # noqa: BLE001
        return f"FAILED {function.__name__}\n{traceback.format_exc(limit=2)}"
    return None


failures = [failure for failure in map(failure_of, CASES) if failure]
assert not failures, "\n".join(failures)
