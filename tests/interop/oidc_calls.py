"""AssumeRoleWithWebIdentity against OpenID Connect Discovery and RFCs 7517 to 7519, with a mock issuer.

Usage: oidc_calls.py REGION FOLDER PORT CLOCK_OFFSET_FILE
FOLDER has the certificates from `web_identity.py prepare`. The last case moves the node's clock.
"""

import itertools
import pathlib
import sys
import time

import acting
import authorization_reference
from aws_calls import REFUSAL, policy, refused
from botocore.awsrequest import AWSRequest
from botocore.httpsession import URLLib3Session
from cases import run_all
from issuer import Issuer
from waiting import until
from web_identity import NOBODY, client

REGION, FOLDER, PORT, CLOCK_OFFSET_FILE = sys.argv[1:]
ISSUER = Issuer(int(PORT), pathlib.Path(FOLDER))
IAM, STS = client(REGION, "iam"), client(REGION, "sts", config=NOBODY)
ASSUME, INVALID = "sts:AssumeRoleWithWebIdentity", "InvalidIdentityToken"
NUMBERS = itertools.count()
HOUR_S = 3_600
# How long a node waits for newer keys before it uses the stored ones.
REFRESH_PATIENCE_S = 0.5
REJECTION_DELAY_S = 1


class Provider:
    """A new provider, whose keys no node has fetched yet, and a role for its subject `job`."""

    def __init__(self, path=None):
        self.url = f"{ISSUER.url}/{path or next(NUMBERS)}"
        created = IAM.create_open_id_connect_provider(Url=self.url, ClientIDList=["sts.amazonaws.com"])
        self.arn = created["OpenIDConnectProviderArn"]
        self.trust(self.statement("StringEquals", "sub", "job"))

    def statement(self, operator, key, value, **more):
        """An Allow for the provider's audience with one more condition. A key without a colon is a claim."""
        address = self.url.removeprefix("https://")
        condition = {"StringEquals": {f"{address}:aud": "sts.amazonaws.com"}}
        condition.setdefault(operator, {})[key if ":" in key else f"{address}:{key}"] = value
        return {"Effect": "Allow", "Principal": {"Federated": self.arn}, "Action": ASSUME, "Condition": condition, **more}

    def trust(self, *statements):
        """Continues with a new role that has this trust policy."""
        created = IAM.create_role(RoleName=f"job-{next(NUMBERS)}", AssumeRolePolicyDocument=policy(*statements))
        self.role = created["Role"]["Arn"]

    def token(self, subject="job", **claims):
        return ISSUER.token(subject, iss=self.url, **claims)

    def assume(self, token, **more):
        return STS.assume_role_with_web_identity(RoleArn=self.role, RoleSessionName="job", WebIdentityToken=token, **more)

    def rejects(self, code, token, **more):
        return refused(code, self.assume, token=token, **more)


def trust_policies_that_admit_strangers_are_rejected():
    provider = Provider()
    for condition in [("StringLike", "sub", "*"), ("StringNotEquals", "sub", "spy"), ("StringEqualsIfExists", "team", "a")]:
        document, name = policy(provider.statement(*condition)), provider.role.rpartition("/")[2]
        refused("MalformedPolicyDocument", IAM.create_role, RoleName="open", AssumeRolePolicyDocument=document)
        message = refused("MalformedPolicyDocument", IAM.update_assume_role_policy, RoleName=name, PolicyDocument=document)
        assert "admits any caller" in message, message


def a_session_tag_condition_restricts_callers():
    provider = Provider()
    tag_session = {"Effect": "Allow", "Principal": {"Federated": provider.arn}, "Action": "sts:TagSession"}
    provider.trust(provider.statement("StringEquals", "aws:RequestTag/team", "shop"), tag_session)
    tag = "https://aws.amazon.com/tags/principal_tags/team"
    provider.assume(provider.token(**{tag: "shop"}))
    provider.rejects("AccessDenied", provider.token(**{tag: "spies"}))
    provider.rejects("AccessDenied", provider.token())


def a_token_can_prescribe_the_session_name():
    provider, claim = Provider(), "https://aws.amazon.com/role_session_name"
    unnamed = {"RoleArn": provider.role, "WebIdentityToken": provider.token(**{claim: "Job"})}
    assert STS.assume_role_with_web_identity(**unnamed)["AssumedRoleUser"]["Arn"].endswith("/Job")
    provider.assume(provider.token(**{claim: "job"}))
    provider.rejects("ValidationError", provider.token(**{claim: "Job"}))
    provider.rejects(INVALID, provider.token(**{claim: "two words"}))
    refused("ValidationError", STS.assume_role_with_web_identity, RoleArn=provider.role, WebIdentityToken=provider.token())


def a_deny_sees_every_condition_key_in_the_aws_reference():
    provider = Provider()
    values = {"aws:RequestTag/": "shop", "aws:TagKeys": "team", "sts:RoleSessionName": "job"}
    values |= {"aws:ResourceTag/": "stored", "iam:ResourceTag/": "stored"}
    unsupported = {"sts:RoleAuthorizedByIdp", "sts:SourceIdentity", "sts:TransitiveTagKeys"}
    token = provider.token(**{"https://aws.amazon.com/tags/principal_tags/team": "shop"})
    allowed = provider.statement("StringEquals", "sub", "job", Action=[ASSUME, "sts:TagSession"])
    provider.trust(allowed)
    provider.assume(token)
    for key in set(authorization_reference.read()[ASSUME]) - unsupported:
        provider.trust(allowed, provider.statement("ForAnyValue:StringEquals", key.replace("/", "/team"), values[key], Effect="Deny"))
        IAM.tag_role(RoleName=provider.role.rpartition("/")[2], Tags=[{"Key": "team", "Value": "stored"}])
        provider.rejects("AccessDenied", token)


def a_deny_applies_to_boolean_and_numeric_claims():
    provider = Provider()
    for operator, value, denied, allowed in [
        ("Bool", "false", False, True),
        ("StringEquals", "true", True, False),
        ("NumericLessThan", "2", 1, 2),
        ("ForAnyValue:StringEquals", "guest", [7, "guest"], [7, "staff"]),
    ]:
        deny = provider.statement(operator, "checked", value, Effect="Deny")
        provider.trust(provider.statement("StringEquals", "sub", "job"), deny)
        provider.assume(provider.token(checked=allowed))
        provider.rejects("AccessDenied", provider.token(checked=denied))


def claim_names_are_case_sensitive():
    provider = Provider()
    provider.rejects("AccessDenied", provider.token("spy", SUB="job"))
    provider.assume(provider.token(SUB="spy"))
    provider.trust(provider.statement("StringEquals", "team", "shop"))
    provider.assume(provider.token(team="shop", Team="spies"))
    provider.rejects("AccessDenied", provider.token(Team="shop"))
    provider.trust(provider.statement("StringEquals", "teamName", "shop"))
    provider.assume(provider.token(teamName="shop", teamname="spies"))
    provider.rejects("AccessDenied", provider.token(teamName="spies", teamname="shop"))


def white_space_around_a_token_is_ignored():
    provider = Provider()
    token = provider.token()
    for text in (f"{token}\n", f"\ufeff{token}\r\n", f" {token} "):
        provider.assume(text)
    assert "not a JSON Web Token" in provider.rejects(INVALID, f"{token[:-20]}\n{token[-20:]}")


def malformed_times_and_unused_parameters_are_rejected():
    provider = Provider()
    assert "nbf claim must be a number" in provider.rejects(INVALID, provider.token(nbf="4000000000"))
    assert "ProviderId" in provider.rejects("ValidationError", provider.token(), ProviderId="www.amazon.com")


def parameters_may_be_in_the_query_string():
    provider = Provider()
    parameters = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": provider.role}
    parameters |= {"RoleSessionName": "job", "WebIdentityToken": provider.token()}
    for method in ("POST", "GET"):
        response = URLLib3Session().send(AWSRequest(method, STS.meta.endpoint_url, params=parameters).prepare())
        assert response.status_code == 200, response.text
        assert client(REGION, "sts", **acting.lent(response.text)).get_caller_identity()["Arn"].endswith("/job")
    assert response.headers["Cache-Control"] == "no-store"


def the_discovery_document_must_name_the_issuer():
    provider = Provider("impostor")
    assert "differs from the provider's URL" in provider.rejects("IDPCommunicationError", provider.token())


def a_key_for_other_operations_verifies_nothing():
    provider = Provider("encrypting")
    provider.rejects(INVALID, provider.token())


def a_key_replaced_under_the_same_id_is_picked_up():
    provider = Provider()
    old, (key_id,) = provider.token(), ISSUER.keys
    provider.assume(old)
    ISSUER.renew(key_id)
    until("the new key to be accepted", lambda: provider.assume(provider.token()), REFUSAL)
    provider.rejects(INVALID, old)


def an_empty_key_set_withdraws_all_keys():
    provider = Provider()
    old = provider.token()
    provider.assume(old)
    ISSUER.renew()
    # A token with an unknown key makes the node fetch the key set.
    unknown, keys, ISSUER.keys = provider.token(), ISSUER.keys, {}
    try:
        until("the old key to be dropped", lambda: all(provider.rejects(INVALID, t) for t in (unknown, old)), AssertionError)
    finally:
        ISSUER.keys = keys


def rejected_tokens_do_not_throttle_valid_ones():
    provider = Provider()
    valid, expired = provider.token(), provider.token(exp=1_700_000_000)
    # The rate clock stops ten seconds ahead, so the address has its full allowance of 100 rejections.
    clock = pathlib.Path(CLOCK_OFFSET_FILE).with_name("fault-rate-clock-ms")
    clock.write_text("10000", encoding="utf-8")
    for _ in range(100):
        provider.rejects("ExpiredTokenException", expired)
    started = time.monotonic()
    provider.rejects("ExpiredTokenException", expired)
    assert time.monotonic() - started >= REJECTION_DELAY_S, "a rejection beyond the allowance was not delayed"
    for _ in range(10):
        assert provider.assume(valid)["ResponseMetadata"]["RetryAttempts"] == 0
    # Later cases get a full allowance.
    clock.write_text("20000", encoding="utf-8")


def the_first_call_after_an_idle_period_refreshes_the_keys():
    idle, busy = Provider(), Provider()
    old = idle.token(exp=int(time.time()) + 24 * HOUR_S)
    idle.assume(old)
    ISSUER.renew()
    # Nodes fetch a provider's keys at most once in five seconds, by a clock that the offset does not move.
    fetch_allowed_at, short_lived = time.monotonic() + 5, busy.token()
    pathlib.Path(CLOCK_OFFSET_FILE).write_text(str(2 * HOUR_S * 1_000), encoding="utf-8")
    until("the node's clock to move", lambda: busy.rejects("ExpiredTokenException", short_lived), AssertionError)
    until("the next fetch to be allowed", lambda: time.monotonic() > fetch_allowed_at, ())
    started = time.monotonic()
    try:
        idle.assume(old)
        assert time.monotonic() - started >= REFRESH_PATIENCE_S, "a withdrawn key was used without waiting"
    except REFUSAL as error:
        assert error.response["Error"]["Code"] == INVALID, error


run_all([
    trust_policies_that_admit_strangers_are_rejected,
    a_session_tag_condition_restricts_callers,
    a_token_can_prescribe_the_session_name,
    a_deny_sees_every_condition_key_in_the_aws_reference,
    a_deny_applies_to_boolean_and_numeric_claims,
    claim_names_are_case_sensitive,
    white_space_around_a_token_is_ignored,
    malformed_times_and_unused_parameters_are_rejected,
    parameters_may_be_in_the_query_string,
    the_discovery_document_must_name_the_issuer,
    a_key_for_other_operations_verifies_nothing,
    a_key_replaced_under_the_same_id_is_picked_up,
    an_empty_key_set_withdraws_all_keys,
    rejected_tokens_do_not_throttle_valid_ones,
    the_first_call_after_an_idle_period_refreshes_the_keys,
])
