"""The Kubernetes recipe of docs/guides/web-identity.md, against a real API server, after its first step.

Usage: kubernetes_calls.py FOLDER PORT REGION KMSCTL KMSCTL_CONFIG
FOLDER holds the API server's CA and its administrator's token.
"""

import json
import os
import pathlib
import ssl
import subprocess
import sys
import urllib.request

import boto3
from aws_calls import CLIENT, REFUSAL, refused
from waiting import until
from web_identity import assume, client, turned_away

RBAC = "rbac.authorization.k8s.io"


class Kubernetes:
    """The API server, as its administrator."""

    def __init__(self, folder, port):
        self.url = f"https://localhost:{port}"
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=folder / "ca.pem"))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        token = (folder / "tokens.csv").read_text(encoding="utf-8").partition(",")[0]
        self.headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}

    def call(self, path, body=None):
        request = urllib.request.Request(self.url + path, body and json.dumps(body).encode(), self.headers)
        with self.opener.open(request, timeout=30) as response:
            return response.read().decode()

    def service_account_token(self, name):
        """Creates a service account in the namespace `shop`, and requests a token as a kubelet does."""
        accounts = "/api/v1/namespaces/shop/serviceaccounts"
        self.call(accounts, {"metadata": {"name": name}})
        request = {"spec": {"audiences": ["sts.amazonaws.com"]}}
        return json.loads(self.call(f"{accounts}/{name}/token", request))["status"]["token"]

    def publish_discovery(self):
        role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": "system:service-account-issuer-discovery"}
        group = {"apiGroup": RBAC, "kind": "Group", "name": "system:unauthenticated"}
        binding = {"metadata": {"name": "oidc-discovery"}, "roleRef": role, "subjects": [group]}
        self.call(f"/apis/{RBAC}/v1/clusterrolebindings", binding)


def use(folder, port, region, kmsctl, kmsctl_config):
    kubernetes, iam, kms = Kubernetes(folder, port), client(region, "iam"), client(region, "kms")
    kubernetes.call("/api/v1/namespaces", {"metadata": {"name": "shop"}})
    token, strangers_token = (kubernetes.service_account_token(name) for name in ("orders", "spy"))

    issuer = json.loads(kubernetes.call("/.well-known/openid-configuration"))["issuer"]
    (provider,) = (entry["Arn"] for entry in iam.list_open_id_connect_providers()["OpenIDConnectProviderList"])
    assert provider.endswith(issuer.removeprefix("https://")), provider
    role = iam.get_role(RoleName="orders-job")["Role"]["Arn"]
    other_key = kms.create_key()["KeyMetadata"]["Arn"]

    def supply_keys(key_set):
        parameters = [f"OpenIDConnectProviderArn={provider}", f"KeySet={key_set}"]
        command = [kmsctl, "--config", kmsctl_config, "--timeout", "30s", "iam", "UpdateOpenIDConnectProviderKeys"]
        subprocess.run([*command, *parameters], check=True, capture_output=True)

    unpublished = turned_away("IDPCommunicationError", region, token, role)
    supply_keys(kubernetes.call("/openid/v1/jwks"))
    assume(region, token, role)
    supply_keys("")
    print("keys can be supplied by hand while discovery is private")

    kubernetes.publish_discovery()
    until("the node to fetch the keys", lambda: assume(region, token, role), REFUSAL)
    assert "403" in unpublished and "readable without credentials" in unpublished, unpublished
    turned_away("AccessDenied", region, strangers_token, role)
    print("the node fetches the keys once discovery is public")

    (folder / "token").write_text(token, encoding="utf-8")
    os.environ |= {
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_ROLE_ARN": role,
        "AWS_WEB_IDENTITY_TOKEN_FILE": str(folder / "token"),
        "AWS_ENDPOINT_URL": kms.meta.endpoint_url,
        "AWS_DEFAULT_REGION": region,
    }
    pod = boto3.Session().client("kms", config=CLIENT)
    ciphertext = pod.encrypt(KeyId="alias/orders", Plaintext=b"order")["CiphertextBlob"]
    assert pod.decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"order"
    refused("AccessDeniedException", pod.list_keys)
    refused("AccessDeniedException", pod.encrypt, KeyId=other_key, Plaintext=b"order")
    print("a pod's environment is enough to use its key, and no other")


if __name__ == "__main__":
    use(pathlib.Path(sys.argv[1]), *sys.argv[2:])
