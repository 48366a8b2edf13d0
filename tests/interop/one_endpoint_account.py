"""Prepares the account of one_endpoint_application.py, and serves as its identity provider.

Usage: one_endpoint_account.py ISSUER_PORT
Each input line is a command with its arguments. The program prints a line when the command has succeeded.
"""

import pathlib
import shutil
import socket
import ssl
import struct
import sys
import urllib.parse
from functools import partial
from typing import Any

import boto3
import botocore.configloader
from aws_calls import REFUSAL, allow, policy, refused
from botocore.config import Config
from botocore.exceptions import BotoCoreError
from issuer import Issuer, make_certificates
from waiting import until

ACCOUNT = "111122223333"
ALIAS = "alias/orders"
CA = "endpoint-ca.pem"
CALLER, BALANCER = "127.0.0.1", "127.0.0.2"
FAILURES = (REFUSAL, BotoCoreError, AssertionError, OSError)
PATIENT = Config(retries={"mode": "standard", "total_max_attempts": 15})

denied_at: dict[str, Any] = {}


def create(key_arn: str) -> None:
    """Creates the alias and the identities, waits until the stand-in has them, and writes the profiles."""
    home = boto3.Session(profile_name="prod-us-east-1")
    stand_in = boto3.Session(profile_name="prod-eu-west-1")
    iam = home.client("iam", config=PATIENT)
    replica = stand_in.client("iam")
    use = allow("kms:*", key_arn.replace("us-east-1", "*"))

    def create_user(name: str, statement: dict[str, Any]) -> dict[str, str]:
        iam.create_user(UserName=name)
        iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(use, statement))
        key = iam.create_access_key(UserName=name)["AccessKey"]
        credentials = {"aws_access_key_id": key["AccessKeyId"], "aws_secret_access_key": key["SecretAccessKey"]}
        until(name, partial(replica.get_user_policy, UserName=name, PolicyName="own"), REFUSAL)
        until(f"the key of {name}", stand_in.client("sts", **credentials).get_caller_identity, REFUSAL)
        return credentials

    def create_role(name: str, **trust: Any) -> str:
        role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy({"Effect": "Allow", **trust}))
        iam.put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=policy(use))
        until(name, partial(replica.get_role_policy, RoleName=name, PolicyName="own"), REFUSAL)
        return str(role["Role"]["Arn"])

    until("the balancer", iam.list_users, FAILURES)
    home.client("kms", config=PATIENT).create_alias(AliasName=ALIAS, TargetKeyId=key_arn)
    until(ALIAS, partial(stand_in.client("kms").encrypt, KeyId=ALIAS, Plaintext=b"x"), REFUSAL)
    for address in (CALLER, BALANCER):
        deny = allow("kms:*", Effect="Deny", Condition={"IpAddress": {"aws:SourceIp": f"{address}/32"}})
        denied_at[address] = home.client("kms", **create_user(f"not-from-{address}", deny))

    created = iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["sts.amazonaws.com"])
    provider = created["OpenIDConnectProviderArn"]
    until(provider, partial(replica.get_open_id_connect_provider, OpenIDConnectProviderArn=provider), REFUSAL)
    host = issuer.url.removeprefix("https://")
    pod = create_role(
        "pod",
        Action="sts:AssumeRoleWithWebIdentity",
        Principal={"Federated": provider},
        Condition={"StringEquals": {f"{host}:aud": "sts.amazonaws.com", f"{host}:sub": "orders"}},
    )
    job = create_role("job", Action="sts:AssumeRole", Principal={"AWS": ACCOUNT})
    profiles = {
        "access-key": create_user("app", allow("sts:AssumeRole", job)),
        "role": {"role_arn": job, "source_profile": "access-key"},
        "web-identity": {"role_arn": pod, "web_identity_token_file": "token"},
    }
    with open("application-profiles", "w", encoding="utf-8") as file:
        for name, settings in profiles.items():
            file.write(f"[profile {name}]\nregion = us-east-1\n")
            file.writelines(f"{setting} = {value}\n" for setting, value in settings.items())
    pathlib.Path("token").write_text(issuer.token("orders"), encoding="utf-8")
    shutil.copy(botocore.configloader.load_config("prod/aws/config")["profiles"][home.profile_name]["ca_bundle"], CA)


def completes_handshake(prefix: bytes) -> bool:
    endpoint = urllib.parse.urlsplit(denied_at[CALLER].meta.endpoint_url)
    with socket.create_connection((CALLER, endpoint.port)) as connection:
        connection.sendall(prefix)
        try:
            ssl.create_default_context(cafile=CA).wrap_socket(connection, server_hostname=endpoint.hostname).close()
        except OSError:
            return False
    return True


def check_source_ip(code: str) -> None:
    """Policies see the caller's address, and the caller cannot replace it with a PROXY header of its own."""
    request = {"KeyId": ALIAS, "Plaintext": b"x"}
    until("an allowed call", partial(denied_at[BALANCER].encrypt, **request), FAILURES)
    until(code, partial(refused, code, denied_at[CALLER].encrypt, **request), FAILURES)
    addresses = socket.inet_aton("127.0.0.9") + socket.inet_aton(CALLER) + struct.pack("!HH", 1, 2)
    header = b"\r\n\r\n\0\r\nQUIT\n\x21\x11" + struct.pack("!H", len(addresses)) + addresses
    until("a handshake", partial(completes_handshake, b""), FAILURES)
    assert not completes_handshake(header), "the node accepted the caller's own PROXY header"


make_certificates(pathlib.Path.cwd())
issuer = Issuer(int(sys.argv[1]), pathlib.Path.cwd())
for line in sys.stdin:
    command, *arguments = line.split()
    {"ready": lambda: None, "create": create, "check_source_ip": check_source_ip}[command](*arguments)
    print("done", flush=True)
