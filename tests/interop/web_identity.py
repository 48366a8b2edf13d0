"""A job without a stored secret: an unmodified boto3 that has a role's name and a token of its provider uses a key, and nobody else does.

Usage: web_identity.py prepare FOLDER
       web_identity.py use FOLDER PORT REGION OTHER_REGION
       web_identity.py issuer-away FOLDER REGION
       web_identity.py hours-later FOLDER REGION PORT
       web_identity.py a-day-later FOLDER REGION
       web_identity.py home-away FOLDER OTHER_REGION
       web_identity.py blocked FOLDER OTHER_REGION
The first makes the provider's certificates; the second is the provider, too. What it leaves in the folder the others go on with: a token when the
provider is gone, and a session when its region is. Prints one line for each promise that was kept.
"""

import json
import os
import pathlib
import select
import socket
import sys
import time

import boto3
import botocore.exceptions
from aws_calls import CLIENT, REFUSAL, policy, refused
from botocore import UNSIGNED
from botocore.config import Config
from issuer import Issuer, make_certificates
from waiting import until

NOBODY = CLIENT.merge(Config(signature_version=UNSIGNED))
SUBJECT = "system:serviceaccount:shop:orders"
HOUR_S = 3_600
SECRET = b"a plaintext of the shop"


def client(region, service, **options):
    """A client of a region's own endpoint, for whoever these options say."""
    profile = boto3.Session(profile_name=f"concord-{region}")
    options.setdefault("config", CLIENT)
    return profile.client(service, **options)


def assume(region, token, role, **more):
    return client(region, "sts", config=NOBODY).assume_role_with_web_identity(
        RoleArn=role, RoleSessionName="orders", WebIdentityToken=token, **more
    )


def turned_away(code, region, token, role):
    return refused(code, assume, region=region, token=token, role=role)


class Shop:
    """An account that lets one service account of a provider use one key."""

    def __init__(self, region, issuer):
        self.region, self.issuer = region, issuer
        self.iam, self.kms = client(region, "iam"), client(region, "kms")
        self.provider = self.add_provider("")
        self.role = self.make_role("orders", self.provider, SUBJECT)
        self.key = self.kms.create_key(MultiRegion=True)["KeyMetadata"]["Arn"]
        use = {"Effect": "Allow", "Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": self.key.replace(region, "*")}
        self.iam.put_role_policy(RoleName="orders", PolicyName="use", PolicyDocument=policy(use))

    def add_provider(self, path):
        url = f"{self.issuer.url}{path}"
        made = self.iam.create_open_id_connect_provider(Url=url, ClientIDList=["sts.amazonaws.com"])
        return made["OpenIDConnectProviderArn"]

    def make_role(self, name, provider, subject):
        address = provider.partition("oidc-provider/")[2]
        asks = {f"{address}:aud": "sts.amazonaws.com", f"{address}:sub": subject}
        trust = {
            "Effect": "Allow",
            "Principal": {"Federated": provider},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"StringEquals": asks},
        }
        return self.iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]


def providers_are_managed(shop):
    iam, arn = shop.iam, shop.provider
    iam.add_client_id_to_open_id_connect_provider(OpenIDConnectProviderArn=arn, ClientID="other")
    iam.update_open_id_connect_provider_thumbprint(OpenIDConnectProviderArn=arn, ThumbprintList=["ab" * 20])
    iam.tag_open_id_connect_provider(OpenIDConnectProviderArn=arn, Tags=[{"Key": "team", "Value": "shop"}])
    shown = iam.get_open_id_connect_provider(OpenIDConnectProviderArn=arn)
    assert shown["Url"] == shop.issuer.url.removeprefix("https://"), shown
    assert shown["ClientIDList"] == ["other", "sts.amazonaws.com"] and shown["ThumbprintList"] == ["ab" * 20], shown
    assert shown["Tags"] == [{"Key": "team", "Value": "shop"}], shown
    iam.remove_client_id_from_open_id_connect_provider(OpenIDConnectProviderArn=arn, ClientID="other")
    assert [known["Arn"] for known in iam.list_open_id_connect_providers()["OpenIDConnectProviderList"]] == [arn]
    # A role never lets in everybody whom the provider knows.
    everybody = {"Effect": "Allow", "Principal": {"Federated": arn}, "Action": "sts:AssumeRoleWithWebIdentity"}
    refused("MalformedPolicyDocument", iam.create_role, RoleName="open", AssumeRolePolicyDocument=policy(everybody))


def a_job_has_a_role_and_a_token_and_no_secret(shop, folder):
    """Just the two variables that a Kubernetes service account brings, and where the service is."""
    file = folder / "token"
    file.write_text(shop.issuer.token(SUBJECT), encoding="utf-8")
    endpoint, trail = shop.kms.meta.endpoint_url, client(shop.region, "cloudtrail")
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        if name not in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):
            del os.environ[name]
    files = {name: os.environ.pop(name, None) for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE")}
    os.environ |= {
        "AWS_ROLE_ARN": shop.role,
        "AWS_WEB_IDENTITY_TOKEN_FILE": str(file),
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_REGION": shop.region,
        "AWS_DEFAULT_REGION": shop.region,
    }
    job = boto3.Session()
    kms = job.client("kms", config=CLIENT)
    sealed = kms.encrypt(KeyId=shop.key, Plaintext=SECRET)["CiphertextBlob"]
    assert kms.decrypt(CiphertextBlob=sealed)["Plaintext"] == SECRET
    caller = job.client("sts", config=CLIENT).get_caller_identity()["Arn"]
    assert ":assumed-role/orders/" in caller, caller
    refused("AccessDeniedException", kms.list_keys)
    events = trail.lookup_events(LookupAttributes=[{"AttributeKey": "EventName", "AttributeValue": "Decrypt"}])["Events"]
    session = json.loads(events[0]["CloudTrailEvent"])["userIdentity"]["sessionContext"]
    assert session["webIdFederationData"] == {"federatedProvider": shop.provider, "attributes": {}}, session

    # The provider changes its keys; the next token is signed with one of which nobody here has heard.
    shop.issuer.renew()
    file.write_text(shop.issuer.token(SUBJECT), encoding="utf-8")
    credentials = job.get_credentials()
    before = credentials.get_frozen_credentials().access_key

    def renewed():
        # As if their hour were over.
        credentials._refresh_using.__self__._cache.clear()
        credentials._expiry_time = credentials._time_fetcher()
        return credentials.get_frozen_credentials().access_key != before

    until("the credentials to be renewed", renewed, (REFUSAL, botocore.exceptions.CredentialRetrievalError))
    assert kms.decrypt(CiphertextBlob=sealed)["Plaintext"] == SECRET
    for name in ("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ENDPOINT_URL", "AWS_REGION", "AWS_DEFAULT_REGION"):
        del os.environ[name]
    os.environ |= {name: value for name, value in files.items() if value}
    return sealed


def whatever_is_wrong_with_a_token_it_is_refused(shop):
    issuer, role, region = shop.issuer, shop.role, shop.region
    good = issuer.token(SUBJECT)
    answer = assume(region, good, role, DurationSeconds=900)
    assert answer["SubjectFromWebIdentityToken"] == SUBJECT and answer["Audience"] == "sts.amazonaws.com", answer
    assert answer["Provider"] == shop.provider, answer
    wrong = {
        "InvalidIdentityToken": [
            issuer.token(SUBJECT, aud="somebody"),
            issuer.token(SUBJECT, iss="https://localhost"),
            issuer.token(SUBJECT, by=issuer.signs_before),
            issuer.token(SUBJECT, by=(next(iter(issuer.keys)), issuer.signs_before[1])),
            issuer.token(SUBJECT, algorithm="none"),
            issuer.token(SUBJECT, algorithm="HS256"),
            good[:-8] + "AAAAAAAA",
            "no.token.atall",
        ],
        "ExpiredTokenException": [issuer.token(SUBJECT, exp=1_700_000_000)],
        "AccessDenied": [issuer.token("system:serviceaccount:spies:orders")],
    }
    for code, tokens in wrong.items():
        for token in tokens:
            turned_away(code, region, token, role)
    turned_away("AccessDenied", region, good, role.replace("orders", "nobody"))
    for path in ("/redirecting", "/plain"):
        provider = shop.add_provider(path)
        elsewhere = shop.make_role(path.strip("/"), provider, SUBJECT)
        message = turned_away("IDPCommunicationError", region, issuer.token(SUBJECT, iss=issuer.url + path), elsewhere)
        assert "302" in message or "does not begin with https://" in message, message
    unknown = shop.iam.create_open_id_connect_provider(Url="https://issuer.example", ClientIDList=["sts.amazonaws.com"])
    elsewhere = shop.make_role("elsewhere", unknown["OpenIDConnectProviderArn"], SUBJECT)
    token = issuer.token(SUBJECT, iss="https://issuer.example")
    assert "may not contact" in turned_away("IDPCommunicationError", region, token, elsewhere)


def a_key_policy_tells_the_jobs_of_one_role_apart(shop: Shop) -> None:
    given = assume(shop.region, shop.issuer.token(SUBJECT), shop.role)["Credentials"]
    job = client(
        shop.region,
        "kms",
        aws_access_key_id=given["AccessKeyId"],
        aws_secret_access_key=given["SecretAccessKey"],
        aws_session_token=given["SessionToken"],
    )
    account, address = shop.role.split(":")[4], shop.provider.partition("oidc-provider/")[2]

    def key_for(subject: str) -> str:
        owner = {"Effect": "Allow", "Principal": {"AWS": account}, "Action": "kms:*", "Resource": "*"}
        asks = {"StringEquals": {f"{address}:sub": subject, "aws:FederatedProvider": shop.provider}}
        one = {**owner, "Principal": {"AWS": shop.role}, "Action": "kms:Encrypt", "Condition": asks}
        return shop.kms.create_key(Policy=policy(owner, one))["KeyMetadata"]["Arn"]

    job.encrypt(KeyId=key_for(SUBJECT), Plaintext=SECRET)
    refused("AccessDeniedException", job.encrypt, KeyId=key_for("another job"), Plaintext=SECRET)


def a_session_is_good_in_every_region(shop, other, folder, sealed):
    """Keeps it for when its own region is down."""
    shop.kms.replicate_key(KeyId=shop.key, ReplicaRegion=other)
    credentials = assume(shop.region, shop.issuer.token(SUBJECT), shop.role)["Credentials"]
    session = {
        "aws_access_key_id": credentials["AccessKeyId"],
        "aws_secret_access_key": credentials["SecretAccessKey"],
        "aws_session_token": credentials["SessionToken"],
    }
    kept = folder / "session"
    kept.touch(mode=0o600)
    kept.write_text(json.dumps({"session": session, "sealed": sealed.hex(), "role": shop.role}), encoding="utf-8")
    until("the other region to know the session", lambda: decrypts(other, folder), REFUSAL)
    altered = {**session, "aws_session_token": session["aws_session_token"][:-9] + "AAAAAAAA="}
    refused("UnrecognizedClientException", client(other, "kms", **altered).decrypt, CiphertextBlob=sealed)


def decrypts(region, folder):
    kept = json.loads((folder / "session").read_text(encoding="utf-8"))
    kms = client(region, "kms", **kept["session"])
    return kms.decrypt(CiphertextBlob=bytes.fromhex(kept["sealed"]))["Plaintext"] == SECRET


def token_and_role(folder: pathlib.Path) -> tuple[str, str]:
    kept = json.loads((folder / "session").read_text(encoding="utf-8"))
    return (folder / "token").read_text(encoding="utf-8"), kept["role"]


def nobody_waits_for_a_silent_provider(folder: pathlib.Path, region: str, port: str) -> None:
    """The region's clock is two hours ahead; at the provider's address something takes connections and says nothing."""
    sts, (token, role) = client(region, "sts", config=NOBODY), token_and_role(folder)

    def is_renewed_hours_later() -> bool:
        begun = sts.assume_role_with_web_identity(RoleArn=role, RoleSessionName="orders", WebIdentityToken=token)
        return begun["Credentials"]["Expiration"].timestamp() > time.time() + 2.5 * HOUR_S

    with socket.create_server(("127.0.0.1", int(port))) as silent:
        silent.settimeout(30)
        until("the region to go by its new time", is_renewed_hours_later, ())
        # That call may have checked the age of the keys just before the time moved.
        assert is_renewed_hours_later()
        with silent.accept()[0] as asking:
            assert asking.recv(65_536), "the node does not ask for newer keys"
            assert all(is_renewed_hours_later() for _ in range(5))
            # Its one question is still open.
            assert not select.select([silent, asking], [], [], 0)[0]


def main(step, folder, *rest):
    folder = pathlib.Path(folder)
    if step == "prepare":
        make_certificates(folder)
    elif step == "use":
        port, region, other = rest
        issuer = Issuer(int(port), folder)
        shop = Shop(region, issuer)
        providers_are_managed(shop)
        print("providers are managed")
        sealed = a_job_has_a_role_and_a_token_and_no_secret(shop, folder)
        print("a job without a secret uses its key, and goes on through a change of its provider's keys")
        whatever_is_wrong_with_a_token_it_is_refused(shop)
        print("whatever is wrong with a token it is refused")
        a_key_policy_tells_the_jobs_of_one_role_apart(shop)
        print("a key policy tells the jobs of one role apart")
        a_session_is_good_in_every_region(shop, other, folder, sealed)
        print("a session is good in every region")
        assert issuer.asked < 40, f"the provider was asked {issuer.asked} times"
        (folder / "token").write_text(issuer.token(SUBJECT, exp=int(time.time()) + 48 * HOUR_S), encoding="utf-8")
        assume(region, (folder / "token").read_text(encoding="utf-8"), shop.role)
        issuer.end()
    elif step == "issuer-away":
        (region,) = rest
        token, role = token_and_role(folder)
        until("a token to be good without its provider", lambda: assume(region, token, role), REFUSAL)
        print("a token is good while its provider is away, and all nodes have been started again")
    elif step == "hours-later":
        nobody_waits_for_a_silent_provider(folder, *rest)
        print("credentials are renewed after hours without the provider, and nobody waits for it")
    elif step == "a-day-later":
        asked = (*rest, *token_and_role(folder))
        until("the provider to be missed", lambda: turned_away("IDPCommunicationError", *asked), AssertionError)
        print("keys that a provider has not told for a day prove nobody")
    elif step == "blocked":
        (other,) = rest
        refused("UnrecognizedClientException", decrypts, region=other, folder=folder)
        print("a region blocks a role at once while its home is down")
    else:
        (other,) = rest
        assert decrypts(other, folder)
        print("a session is good while the region that began it is down")


if __name__ == "__main__":
    main(*sys.argv[1:])
