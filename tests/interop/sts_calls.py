"""STS through boto3: parameters, query strings, ActForCaller's signatures, and blocks that end sessions.

Usage: sts_calls.py REGION KMSCTL KMSCTL_CONFIG
The node's configuration must name the user `object-store` of the first account as the service s3.
"""

import json
import subprocess
import sys
import urllib.parse
from functools import partial

import acting
import boto3
from aws_calls import CLIENT, allow, cause_of, policy, refused
from botocore.auth import S3SigV4Auth, SigV4Auth, SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.httpsession import URLLib3Session
from cases import run_all
from waiting import until

REGION, KMSCTL, KMSCTL_CONFIG = sys.argv[1:]
ADMIN, OTHER_ADMIN = (boto3.Session(profile_name=f"{name}-{REGION}") for name in ("concord", "concord-2"))
IAM, STS = (ADMIN.client(name, config=CLIENT) for name in ("iam", "sts"))
ENDPOINT = STS.meta.endpoint_url
ACCOUNT = STS.get_caller_identity()["Account"]


def sts_with(credentials):
    keys = {ours: credentials.get(theirs) for theirs, ours in acting.PARAMETERS.items()}
    return ADMIN.client("sts", config=CLIENT, **keys)


def signer(credentials):
    return boto3.Session(credentials["AccessKeyId"], credentials["SecretAccessKey"]).get_credentials()


def new_user(name):
    """Returns the ARN and an access key of a new user who may assume roles."""
    arn = IAM.create_user(UserName=name)["User"]["Arn"]
    IAM.put_user_policy(UserName=name, PolicyName="assume", PolicyDocument=policy(allow("sts:*")))
    return arn, IAM.create_access_key(UserName=name)["AccessKey"]


def new_role(name, iam=IAM):
    """Returns the parameters that assume a new role, which trusts the first account and may assume others."""
    trust = policy({"Effect": "Allow", "Action": "sts:*", "Principal": {"AWS": ACCOUNT}})
    arn = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust, MaxSessionDuration=7_200)["Role"]["Arn"]
    iam.put_role_policy(RoleName=name, PolicyName="assume", PolicyDocument=policy(allow("sts:*")))
    return {"RoleArn": arn, "RoleSessionName": name}


def assume(sts, role, **more):
    return sts_with(sts.assume_role(**role, **more)["Credentials"])


def send(request, auth=SigV4Auth, service="sts"):
    auth(ADMIN.get_credentials(), service, REGION).add_auth(request)
    return URLLib3Session().send(request.prepare())


def s3_request(credentials, target="/shop/order", headers=()):
    """The head of a request that is signed for S3."""
    request = AWSRequest("GET", f"http://objects.test{target}")
    for name, value in headers:
        request.headers.add_header(name, value)
    S3SigV4Auth(credentials, "s3", REGION).add_auth(request)
    lines = (f"{name}: {value}" for name, value in request.headers.items())
    return "\n".join([f"GET {target}", "Host: objects.test", *lines])


ROLE = new_role("shared")
_, SERVICE_KEY = new_user("object-store")
act_for = partial(acting.ask, ENDPOINT, REGION, signer(SERVICE_KEY))


def assert_block_ends(who, ended, spared=()):
    """While `who` is blocked, exactly the `ended` clients are rejected."""
    blocks = [KMSCTL, "--config", KMSCTL_CONFIG, "--timeout", "30s", "blocks"]
    subprocess.run([*blocks, "add", who, "--reason", "leaked"], check=True, capture_output=True)
    try:
        for sts in ended:
            refused("InvalidClientTokenId", sts.get_caller_identity)
        for sts in spared:
            sts.get_caller_identity()
    finally:
        subprocess.run([*blocks, "remove", who], check=True, capture_output=True)
    for sts in ended:
        sts.get_caller_identity()


def blocking_an_access_key_ends_its_sessions_but_deleting_it_does_not():
    _, key = new_user("leaky")
    other_key = IAM.create_access_key(UserName="leaky")["AccessKey"]
    session = sts_with(sts_with(key).get_session_token()["Credentials"])
    assumed = assume(sts_with(key), ROLE)
    lent = ADMIN.client("sts", config=CLIENT, **acting.lent(act_for(s3_request(signer(key)))[1]))
    sessions = [session, assumed, assume(session, ROLE), assume(assume(assumed, ROLE), ROLE), lent]
    assert_block_ends(key["AccessKeyId"], sessions, spared=[assume(sts_with(other_key), ROLE)])
    IAM.delete_access_key(UserName="leaky", AccessKeyId=key["AccessKeyId"])
    for sts in sessions:
        sts.get_caller_identity()
    assert_block_ends(key["AccessKeyId"], sessions)


def blocking_a_user_role_or_account_ends_the_sessions_that_it_started():
    user, key = new_user("traveller")
    role, foreign_role = new_role("first"), new_role("foreign", OTHER_ADMIN.client("iam", config=CLIENT))
    first = assume(sts_with(key), role)
    second = assume(first, foreign_role)
    unrelated = assume(STS, foreign_role)
    assert_block_ends(user, [first, second], spared=[unrelated])
    assert_block_ends(role["RoleArn"], [first, second], spared=[unrelated, sts_with(key)])
    assert_block_ends(ACCOUNT, [second, unrelated], spared=[OTHER_ADMIN.client("sts", config=CLIENT)])


def blocking_a_service_ends_the_sessions_in_which_it_acts():
    lent = ADMIN.client("sts", config=CLIENT, **acting.lent(act_for(s3_request(ADMIN.get_credentials()))[1]))
    assert_block_ends(SERVICE_KEY["AccessKeyId"], [lent], spared=[STS])


def parameters_without_effect_are_rejected():
    for call in (partial(STS.assume_role, **ROLE), STS.get_session_token):
        for mfa in ({"SerialNumber": f"arn:aws:iam::{ACCOUNT}:mfa/phone"}, {"TokenCode": "123456"}):
            assert "(MFA) is not supported" in refused("ValidationError", call, **mfa)
    context = {"ProviderArn": "arn:aws:iam::aws:contextProvider/IdentityCenter", "ContextAssertion": "assertion"}
    assert "ProvidedContexts" in refused("ValidationError", STS.assume_role, **ROLE, ProvidedContexts=[context])
    for action, name in [("GetSessionToken", "Policy"), ("GetCallerIdentity", "RoleArn"), ("AssumeRole", "policy")]:
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        response = send(AWSRequest("POST", ENDPOINT, form, {"Action": action, name: "x"}))
        assert f"{name} is not a parameter of {action}" in response.text, response.text
    STS.assume_role(**ROLE, PolicyArns=[], Tags=[], TransitiveTagKeys=[])


def tokens_are_padded_on_request_and_their_size_is_reported():
    for call in (partial(STS.assume_role, **ROLE), STS.get_session_token):
        for minimum in (0, 2_001, 4_096):
            response = call(MinimumSessionTokenSize=minimum)
            size = len(response["Credentials"]["SessionToken"])
            assert minimum <= size < max(minimum + 4, 2_000), size
            assert response["SessionTokenSize"] == size, response["SessionTokenSize"]
            assert response["SessionTokenUtilization"] == -(-size // 100), response["SessionTokenUtilization"]
            sts_with(response["Credentials"]).get_caller_identity()
        refused("ValidationError", call, MinimumSessionTokenSize=4_097)
    response = STS.assume_role(**ROLE, Policy=policy(allow("kms:*")))
    assert response["PackedPolicySize"] == response["SessionTokenUtilization"] > 0


def malformed_role_arns_are_validation_errors():
    for arn in ("not-an-arn-of-any-kind", "arn::iam:::role/no-partition", "arn:aws::::role/no-service",
                "arn:aws:iam:role/too-few-colons", f"arn:aws:iam::{ACCOUNT}:"):
        assert refused("ValidationError", STS.assume_role, RoleArn=arn, RoleSessionName="job") == f"{arn} is invalid"
    refused("AccessDenied", STS.assume_role, RoleArn=f"arn:aws:iam::{ACCOUNT}:role/absent", RoleSessionName="job")


def names_are_validated_as_in_aws():
    for name, constraint in [("a:b", r"pattern: [\w+=,.@-]*"), ("s" * 65, "length less than or equal to 64")]:
        message = refused("ValidationError", STS.assume_role, RoleArn=ROLE["RoleArn"], RoleSessionName=name)
        assert f"Value '{name}' at 'roleSessionName'" in message and message.endswith(constraint), message
    assert STS.assume_role(**ROLE, SourceIdentity="s" * 256)["SourceIdentity"] == "s" * 256


def bad_session_tags_are_invalid_parameter_values():
    team, shouted = ({"Key": key, "Value": "shop"} for key in ("team", "TEAM"))
    tagged = assume(STS, ROLE, Tags=[team], TransitiveTagKeys=["team"])
    for sts, parameters, cause in [
        (STS, {"Tags": [team, shouted]}, "Duplicate tag keys"),
        (STS, {"Tags": [team], "TransitiveTagKeys": ["stage"]}, "must be included in the requested tags"),
        (tagged, {"Tags": [shouted]}, "conflicts with a transitive tag key"),
    ]:
        assert cause in refused("InvalidParameterValue", sts.assume_role, **ROLE, **parameters)


def the_limit_of_role_chaining_is_named():
    chained = assume(STS, ROLE)
    chained.assume_role(**ROLE, DurationSeconds=3_600)
    message = refused("ValidationError", chained.assume_role, **ROLE, DurationSeconds=3_601)
    assert "1 hour session limit for roles assumed by role chaining" in message, message
    assert "MaxSessionDuration" in refused("ValidationError", STS.assume_role, **ROLE, DurationSeconds=7_201)


def signed_parameters_may_be_in_the_query_string():
    # With ten members, sorting by name differs from sorting the joined pairs.
    parameters = {"Action": "AssumeRole", "Version": "2011-06-15", **ROLE}
    for n in range(1, 11):
        parameters |= {f"Tags.member.{n}.Key": f"tag {n}", f"Tags.member.{n}.Value": "a+b"}
        parameters[f"TransitiveTagKeys.member.{n}"] = f"tag {n}"
    for method in ("GET", "POST"):
        response = send(AWSRequest(method, ENDPOINT, params=parameters))
        assert response.status_code == 200, response.text
        ADMIN.client("sts", config=CLIENT, **acting.lent(response.text)).get_caller_identity()
    response = send(AWSRequest("GET", ENDPOINT, params={"Action": "GetRole", "RoleName": "shared"}), service="iam")
    assert ROLE["RoleArn"] in response.text, response.text

    altered = AWSRequest("GET", f"{ENDPOINT}/?Action=GetCallerIdentity")
    assert send(altered).status_code == 200
    altered.url = altered.url.replace("GetCallerIdentity", "GetSessionToken")
    assert "SignatureDoesNotMatch" in URLLib3Session().send(altered.prepare()).text
    twice = AWSRequest("POST", f"{ENDPOINT}/?Action=GetCallerIdentity", data="Action=GetSessionToken")
    assert "MalformedQueryString" in send(twice).text


def fetch(url, method="GET", headers=None):
    return URLLib3Session().send(AWSRequest(method, url, headers=headers).prepare())


def older_sdks_may_sign_for_the_global_endpoint():
    assert REGION != "us-east-1"
    older = ADMIN.client("sts", region_name="us-east-1", config=CLIENT)
    assert assume(older, ROLE).get_caller_identity()["Account"] == ACCOUNT
    refused("SignatureDoesNotMatch", ADMIN.client("sts", region_name="us-west-2", config=CLIENT).get_caller_identity)
    refused("InvalidSignatureException", ADMIN.client("kms", region_name="us-east-1", config=CLIENT).list_keys)


def a_presigned_get_caller_identity_proves_the_identity():
    for sts in (STS, assume(STS, ROLE)):
        arn = sts.get_caller_identity()["Arn"]
        for method in ("GET", "POST"):
            url = sts.generate_presigned_url("get_caller_identity", HttpMethod=method)
            assert f"<Arn>{arn}</Arn>" in fetch(url, method).text
        response = json.loads(fetch(url, "POST", {"Accept": "application/json"}).text)
        assert response["GetCallerIdentityResponse"]["GetCallerIdentityResult"]["Arn"] == arn
    # A signed header binds the proof to one verifier.
    bound = AWSRequest("GET", f"{ENDPOINT}/?Action=GetCallerIdentity", headers={"x-k8s-aws-id": "one"})
    assert send(bound, SigV4QueryAuth).status_code == 200
    for headers in ({}, {"x-k8s-aws-id": "another"}):
        assert "SignatureDoesNotMatch" in fetch(bound.url, headers=headers).text


def a_presigned_request_cannot_be_altered_or_outlive_its_key():
    _, key = new_user("presigner")
    presign = partial(sts_with(key).generate_presigned_url, HttpMethod="GET")
    url, brief = presign("get_caller_identity", ExpiresIn=600), presign("get_caller_identity", ExpiresIn=1)
    for altered, error in [
        (url.replace("Expires=600", "Expires=900"), "SignatureDoesNotMatch"),
        (url.replace("Expires=600", "Expires=soon"), "IncompleteSignature"),
        (url + "&more=1", "SignatureDoesNotMatch"),
        (url + "&Action=GetSessionToken", "MalformedQueryString"),
        (presign("get_session_token"), "Only GetCallerIdentity may be presigned"),
        (presign("assume_role", ROLE), "Only GetCallerIdentity may be presigned"),
        (IAM.generate_presigned_url("list_users", HttpMethod="GET"), "Only GetCallerIdentity may be presigned"),
    ]:
        assert error in fetch(altered).text, (error, fetch(altered).text)
    until("the signature to expire", lambda: "Signature expired" in fetch(brief).text, ())
    assert fetch(url).status_code == 200
    IAM.delete_access_key(UserName="presigner", AccessKeyId=key["AccessKeyId"])
    assert "InvalidClientTokenId" in fetch(url).text


def errors_to_which_programs_react_have_a_typed_cause():
    kms = ADMIN.client("kms", config=CLIENT)
    assert cause_of(kms.create_key, Policy=policy(allow("kms:Encrypt", Principal={"AWS": ACCOUNT}))) == "POLICY_LOCKOUT"
    assert cause_of(kms.create_key, Policy="{") is None
    document = policy(allow("kms:ReEncryptFrom"))
    arn = IAM.create_policy(PolicyName="versions", PolicyDocument=document)["Policy"]["Arn"]
    add_version = partial(IAM.create_policy_version, PolicyArn=arn, PolicyDocument=document)
    for _ in range(4):
        add_version()
    assert cause_of(add_version) == "POLICY_VERSION_LIMIT"

    _, key = new_user("mover")
    IAM.attach_user_policy(UserName="mover", PolicyArn=arn)
    mover = ADMIN.client("kms", aws_access_key_id=key["AccessKeyId"], aws_secret_access_key=key["SecretAccessKey"])
    source, target = (kms.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
    ciphertext = kms.encrypt(KeyId=source, Plaintext=b"a")["CiphertextBlob"]
    refused("AccessDeniedException", mover.re_encrypt, CiphertextBlob=ciphertext, DestinationKeyId=target)
    found = ADMIN.client("cloudtrail").lookup_events(LookupAttributes=[{"AttributeKey": "Username", "AttributeValue": "mover"}])
    details = json.loads(found["Events"][0]["CloudTrailEvent"])["additionalEventData"]
    assert (details["deniedAction"], details["deniedResource"]) == ("kms:ReEncryptTo", target), details


def forwarded_requests_are_canonicalized_as_sigv4_specifies():
    credentials = ADMIN.get_credentials()
    prefix = "prefix=" + urllib.parse.quote("a b/c", safe="")
    for head in [
        s3_request(credentials, "/shop/order?select&select-type=2"),
        s3_request(credentials, "/shop?prefix=a/b"),
        s3_request(credentials, f"/shop?{prefix}").replace(prefix, "prefix=a+b/c"),
        s3_request(credentials, headers=[("x-amz-meta-owner", "a"), ("x-amz-meta-owner", "b")]),
        s3_request(credentials) + "\nVia: 1.1 one\nVia: 1.1 two",
    ]:
        status, text = act_for(head)
        assert status == 200, (head.splitlines()[0], text)
    assert act_for(s3_request(credentials, "/shop?select-type=2").replace("type=2", "type=3"))[0] == 403


def a_plus_sign_is_not_a_hex_digit():
    heads = (s3_request(ADMIN.get_credentials(), f"/shop/{n}") for n in range(1_000))
    head = next(head for head in heads if "Signature=0" in head)
    assert act_for(head)[0] == 200
    assert act_for(head.replace("Signature=0", "Signature=+"))[0] == 403


run_all([
    blocking_an_access_key_ends_its_sessions_but_deleting_it_does_not,
    blocking_a_user_role_or_account_ends_the_sessions_that_it_started,
    blocking_a_service_ends_the_sessions_in_which_it_acts,
    parameters_without_effect_are_rejected,
    tokens_are_padded_on_request_and_their_size_is_reported,
    malformed_role_arns_are_validation_errors,
    names_are_validated_as_in_aws,
    bad_session_tags_are_invalid_parameter_values,
    the_limit_of_role_chaining_is_named,
    signed_parameters_may_be_in_the_query_string,
    older_sdks_may_sign_for_the_global_endpoint,
    a_presigned_get_caller_identity_proves_the_identity,
    a_presigned_request_cannot_be_altered_or_outlive_its_key,
    errors_to_which_programs_react_have_a_typed_cause,
    forwarded_requests_are_canonicalized_as_sigv4_specifies,
    a_plus_sign_is_not_a_hex_digit,
])
