"""Calls Concord's XKS proxy as AWS KMS would, through `xks_client.py`, and as its operator, through kmsctl.

Usage: xks_proxy_calls.py certificates FOLDER, to write the TLS files of the strict node, and then
xks_proxy_calls.py calls SETTINGS, where SETTINGS is JSON from tests/tests/xks_proxy.rs.

The region has three nodes. Two wait long for a quorum, so that a busy machine fails no call. The strict one has the
default timeout, requires a client certificate and limits each caller's rate.
"""

import dataclasses
import datetime
import itertools
import json
import os
import shutil
import signal
import ssl
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import xks_client as xks
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

AWS_REGION = "us-east-2"
AWS_KMS = f"cks.kms.{AWS_REGION}.amazonaws.com"
STORE = "payments"
PLAINTEXT = b"a plaintext that no file may contain"
AAD = b"project=nile,department=marketing"
SEEN_ERRORS = set()


def issue(folder, name, common_name, issuer=None, key=None):
    """Writes NAME.pem and NAME-key.pem. Without an issuer, the certificate is a CA."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])
    issuer_name, issuer_key = issuer or (subject, key)
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(
        issuer_name, subject, key.public_key(), x509.random_serial_number(), now - day, now + 90 * day
    ).add_extension(x509.BasicConstraints(ca=issuer is None, path_length=None), critical=True)
    if issuer:
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(common_name)]), critical=False)
    pem = serialization.Encoding.PEM
    (folder / f"{name}.pem").write_bytes(builder.sign(issuer_key, hashes.SHA256()).public_bytes(pem))
    key_file = folder / f"{name}-key.pem"
    key_file.touch(0o600)
    key_file.write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
    return subject, key


def write_certificates(folder):
    folder.mkdir()
    authority, other = issue(folder, "ca", "CA"), issue(folder, "other-ca", "other CA")
    issue(folder, "server", "localhost", authority, rsa.generate_private_key(65537, 2048))
    issue(folder, "renewed", "localhost", other)
    issue(folder, "aws", AWS_KMS, authority)
    issue(folder, "other-name", "cks.kms.eu-west-1.amazonaws.com", authority)
    issue(folder, "other-issuer", AWS_KMS, other)


def until(what, condition, seconds=60):
    """Repeats `condition` until it returns without an error."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return condition()
        except (AssertionError, OSError, xks.ProxyError) as error:
            if time.monotonic() > deadline:
                raise AssertionError(f"timed out waiting for {what}") from error
            time.sleep(0.1)


def refused(name, call, cause=""):
    try:
        result = call()
    except xks.ProxyError as error:
        assert error.name == name + "Exception" and cause in error.message, f"expected {name} ({cause}), got {error}"
        SEEN_ERRORS.add(error.name)
        return
    raise AssertionError(f"expected {name} ({cause}), got {result}")


def disconnected(call):
    try:
        call()
    except (ssl.SSLError, ConnectionError):
        return
    raise AssertionError("the connection was accepted")


class Scene:
    """A proxy store that offers one key, and a connection to each of the two patient nodes."""

    def __init__(self, settings):
        self.settings, self.nodes, self.tls = settings, settings["nodes"], Path(settings["tls"])
        self.key = self.create_key()
        self.kmsctl("xks", "create", STORE, "--account", settings["account"], "--aws-region", AWS_REGION)
        self.kmsctl("xks", "offer", STORE, self.key)
        self.secrets = []
        self.use(self.add_credential(STORE))

    def run(self, *arguments):
        command = [self.settings["kmsctl"], "--config", self.settings["config"], "--output", "json", *arguments]
        return subprocess.run(command, capture_output=True, text=True)

    def kmsctl(self, *arguments):
        done = self.run(*arguments)
        assert done.returncode == 0, f"kmsctl {arguments}: {done.stderr}"
        return json.loads(done.stdout)

    def create_key(self):
        return self.kmsctl("keys", "create")["KeyMetadata"]["KeyId"]

    def add_credential(self, store):
        configuration = xks.Configuration.parse(self.kmsctl("xks", "add-credential", store, "--out", "-"))
        self.secrets.append(configuration.secret)
        return configuration

    def use(self, configuration):
        self.configuration = configuration
        self.first, self.second = self.client(), self.client(node=1)

    def client(self, configuration=None, *, node=0, region=AWS_REGION, authority=None, **tls):
        context = xks.tls_context(authority or self.settings["ca"], **tls)
        return xks.Client("localhost", self.nodes[node]["port"], context, configuration or self.configuration, region)

    def strict_client(self, name="aws", authority="ca", **tls):
        certificate = name and (self.tls / f"{name}.pem", self.tls / f"{name}-key.pem")
        return self.client(node=2, authority=self.tls / f"{authority}.pem", client_certificate=certificate, **tls)

    def round_trip(self):
        encrypted = self.first.encrypt(self.key, PLAINTEXT, AAD)
        assert self.second.decrypt(self.key, encrypted, AAD) == PLAINTEXT
        return encrypted


def four_operations(scene):
    client, key = scene.first, scene.key
    assert client.get_health_status()["xksProxyFleetSize"] == 3
    client.get_health_status("AnOperationOfTheFuture")
    assert client.get_key_metadata(key) == {"keySpec": "AES_256", "keyUsage": ["ENCRYPT", "DECRYPT"], "keyStatus": "ENABLED"}
    assert scene.round_trip().ciphertext != scene.round_trip().ciphertext
    longest_arn = "arn:aws:iam::123456789012:user/".ljust(xks.ARN_CHARACTERS, "a")
    unusual = {"awsPrincipalArn": longest_arn, "kmsKeyArn": longest_arn, "kmsRequestId": "né\n" * 99, "future": {"a": 1}}
    for size, aad in [(0, None), (1, b""), (xks.PLAINTEXT_BYTES, os.urandom(xks.AAD_BYTES))]:
        plaintext = os.urandom(size)
        encrypted = client.encrypt(key, plaintext, aad, integrity=size > 0, **unusual)
        assert scene.second.decrypt(key, encrypted, aad or None, kmsOperation="BulkDecrypt") == plaintext
    client.call("metadata", key, xks.metadata_request(), also_signed={"content-type": "application/json"})
    scene.client(version_1_2=True).get_health_status()


def paths_and_methods(scene):
    client, base = scene.first, scene.configuration.uri_path
    assert client.send("GET", "/ping", {})[0] == 200
    for operation in xks.EVERY_OPERATION:
        assert client.send("GET", client.path(operation, scene.key), {})[0] == 405
    for path in ["/kms/xks/v1/health", f"/{'0' * 32}/kms/xks/v1/health", base, f"{base}/keys/{scene.key}/sign"]:
        refused("InvalidUriPath", lambda path=path: client.call("health", None, b"{}", path=path))


def authentication(scene):
    client, good = scene.first, scene.configuration
    scene.kmsctl("xks", "create", "other", "--account", scene.settings["account"], "--aws-region", AWS_REGION)
    other = scene.add_credential("other")
    refused("KeyNotFound", lambda: scene.client(other).get_key_metadata(scene.key))
    for wrong, cause in [
        (scene.client(dataclasses.replace(good, secret=other.secret)), "signature is wrong"),
        (scene.client(dataclasses.replace(other, uri_path=good.uri_path)), "no credential"),
        (scene.client(region="eu-west-1"), "signed for region eu-west-1"),
    ]:
        refused("AuthenticationFailed", wrong.get_health_status, cause)
        refused("AuthenticationFailed", lambda wrong=wrong: wrong.encrypt(scene.key, PLAINTEXT), cause)
    scene.kmsctl("xks", "delete", "other", "--yes")
    refused("InvalidUriPath", scene.client(other).get_health_status)

    def metadata(minutes=0, **signing):
        at = datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=minutes)
        return client.call("metadata", scene.key, xks.metadata_request(), at=at, **signing)

    for sign in [-1, 1]:
        metadata(4 * sign)
        refused("AuthenticationFailed", lambda sign=sign: metadata(6 * sign), "check the clocks")
    refused("AuthenticationFailed", lambda: metadata(service="kms"), "service")
    path, body = client.path("metadata", scene.key), json.dumps(xks.metadata_request()).encode()
    signed = client.sign(path, body)
    for sent in [
        (path, {}, body),
        (path, signed, body + b" "),
        (client.path("encrypt", scene.key), signed, body),
        (path, signed | {"host": "elsewhere"}, body),
    ]:
        refused("AuthenticationFailed", lambda sent=sent: xks.read_response("metadata", *client.send("POST", *sent)))


def invalid_parameters(scene):
    client, key = scene.first, scene.key
    requests = {
        "health": {"requestMetadata": xks.request_metadata("KmsHealthCheck")},
        "metadata": xks.metadata_request(),
        "encrypt": xks.encrypt_request(PLAINTEXT, integrity=False),
        "decrypt": xks.decrypt_request(client.encrypt(key, PLAINTEXT)),
    }

    def without(document, member):
        return {name: value for name, value in document.items() if name != member}

    for operation, request in requests.items():
        metadata = request["requestMetadata"]
        invalid = [b"", b"{", json.dumps(xks.encode(PLAINTEXT)).encode()]
        invalid += [without(request, member) for member in request if member != "ciphertextMetadata"]
        invalid += [request | {"requestMetadata": without(metadata, member)} for member in metadata]
        invalid += [request | {member: "not Base64 or AES_GCM"} for member in request]
        for body in invalid:
            refused("Validation", lambda operation=operation, body=body: client.call(operation, key, body))
    other_digest = requests["encrypt"] | {"ciphertextDataIntegrityValueAlgorithm": "SHA_512"}
    refused("Validation", lambda: client.call("encrypt", key, other_digest), "SHA_256")
    refused("UnsupportedOperation", lambda: client.encrypt(key, bytes(xks.PLAINTEXT_BYTES + 1)), "plaintext")
    refused("UnsupportedOperation", lambda: client.encrypt(key, b"x", bytes(xks.AAD_BYTES + 1)), "additional")
    too_long = ("POST", client.path("encrypt", key), {"content-length": str(1 << 20)})
    refused("UnsupportedOperation", lambda: xks.read_response("encrypt", *scene.client().send(*too_long)), "body")


def altered_ciphertexts(scene):
    client, encrypted = scene.first, scene.round_trip()
    altered = [(encrypted, None), (encrypted, AAD + b"x"), (dataclasses.replace(encrypted, metadata=None), AAD)]
    for member, value in dataclasses.asdict(encrypted).items():
        for other in [bytes([value[0] ^ 1]) + value[1:], value[:-1] + bytes([value[-1] ^ 1]), value[:12]]:
            altered.append((dataclasses.replace(encrypted, **{member: other}), AAD))
    for ciphertext, aad in altered:
        refused("InvalidCiphertext", lambda ciphertext=ciphertext, aad=aad: client.decrypt(scene.key, ciphertext, aad))
    other = scene.create_key()
    for unknown in [other, "no.such_key"]:
        refused("KeyNotFound", lambda unknown=unknown: client.encrypt(unknown, PLAINTEXT))
    scene.kmsctl("xks", "offer", STORE, other)
    refused("InvalidCiphertext", lambda: client.decrypt(other, encrypted, AAD))


def revocations_apply_at_once(scene):
    key, encrypted = scene.key, scene.round_trip()
    for _ in range(3):
        scene.kmsctl("keys", "disable", key)
        for client in [scene.second, scene.first]:
            refused("InvalidState", lambda client=client: client.decrypt(key, encrypted, AAD), "is disabled")
        refused("InvalidState", lambda: scene.first.encrypt(key, PLAINTEXT))
        assert scene.first.get_key_metadata(key)["keyStatus"] == "DISABLED"
        scene.kmsctl("keys", "enable", key)
        scene.round_trip()

    scene.kmsctl("xks", "offer", STORE, key, "--only", "encrypt")
    scene.second.encrypt(key, PLAINTEXT, integrity=False)
    refused("InvalidKeyUsage", lambda: scene.second.encrypt(key, PLAINTEXT), "integrity value")
    refused("InvalidKeyUsage", lambda: scene.second.decrypt(key, encrypted, AAD))
    scene.kmsctl("xks", "offer", STORE, key, "--only", "decrypt")
    refused("InvalidKeyUsage", lambda: scene.second.encrypt(key, PLAINTEXT))
    assert scene.second.get_key_metadata(key)["keyUsage"] == ["DECRYPT"]

    assert "KMSInvalidStateException" in scene.run("keys", "schedule-deletion", key).stderr
    scene.kmsctl("xks", "withdraw", STORE, key, "--yes")
    refused("KeyNotFound", lambda: scene.second.decrypt(key, encrypted, AAD))
    scene.kmsctl("xks", "offer", STORE, key)
    assert scene.second.decrypt(key, encrypted, AAD) == PLAINTEXT

    account = scene.settings["account"]
    scene.kmsctl("accounts", "disable", account)
    refused("InvalidState", scene.second.get_health_status, "disabled")
    refused("AccessDenied", lambda: scene.second.decrypt(key, encrypted, AAD))
    scene.kmsctl("accounts", "enable", account)


def key_policy_reads_request_metadata(scene):
    key, policy = scene.create_key(), scene.tls.with_name("policy.json")
    scene.kmsctl("xks", "offer", STORE, key)
    policy.write_text(scene.settings["policy"])
    scene.kmsctl("policy", "put", key, policy)
    encrypted = scene.first.encrypt(key, PLAINTEXT)
    stranger = "arn:aws:kms:us-east-2:999999999999:key/1"
    refused("AccessDenied", lambda: scene.second.decrypt(key, encrypted, kmsKeyArn=stranger), "explicit deny")
    assert scene.second.decrypt(key, encrypted) == PLAINTEXT

    document = json.loads(scene.settings["policy"])
    document["Statement"][-1]["Condition"] = {"StringEquals": {"kms:EncryptionAlgorithm": "SYMMETRIC_DEFAULT"}}
    policy.write_text(json.dumps(document))
    scene.kmsctl("policy", "put", key, policy)
    refused("AccessDenied", lambda: scene.second.decrypt(key, encrypted), "explicit deny")


def rotations_keep_old_ciphertexts(scene):
    old, before = scene.configuration, scene.round_trip()
    scene.kmsctl("rotation", "rotate-now", scene.key)

    def uses_new_material():
        assert scene.round_trip().metadata[:9] != before.metadata[:9]

    until("the rotation", uses_new_material)
    scene.kmsctl("region", "rotate-wrapping-key")
    scene.kmsctl("region", "end-sessions", "--yes")

    def has_one_wrapping_key():
        assert len(scene.kmsctl("region", "wrapping-keys")["WrappingKeys"]) == 1

    until("the old wrapping key to retire", has_one_wrapping_key)
    scene.use(scene.add_credential(STORE))
    assert "LimitExceeded" in scene.run("xks", "add-credential", STORE, "--out", "-").stderr
    for configuration in [old, scene.configuration]:
        assert scene.client(configuration).decrypt(scene.key, before, AAD) == PLAINTEXT
    scene.kmsctl("xks", "remove-credential", STORE, old.access_key_id, "--yes")
    refused("AuthenticationFailed", scene.client(old, node=1).get_health_status, "no credential")


def audit_last_use_and_metrics(scene):
    metadata = xks.request_metadata(
        "GenerateDataKey", awsPrincipalArn=xks.PRINCIPAL, kmsKeyArn=xks.KMS_KEY, kmsViaService="ebs", awsSourceVpc="vpc-1"
    )
    scene.second.encrypt(scene.key, PLAINTEXT, **metadata)
    search = ["audit", "search", "--access-key", scene.configuration.access_key_id, "--on", scene.key, "--lines"]
    events = [json.loads(line) for line in scene.run(*search).stdout.splitlines()]
    [event] = [event for event in events if event.get("requestID") == metadata["kmsRequestId"]]
    assert (event["eventName"], event["userIdentity"]["type"]) == ("Encrypt", "ProxyStore"), event
    assert event["requestParameters"]["requestMetadata"] == metadata, event
    assert metadata["kmsRequestId"] in json.dumps(scene.kmsctl("keys", "last-usage", scene.key))
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(scene.nodes[1]["metrics"]) as page:
        metrics = page.read().decode()
    for outcome in ["ok", "InvalidStateException"]:
        assert f'kms_xks_proxy_requests_total{{store="{STORE}",operation="Decrypt",outcome="{outcome}"}}' in metrics
    assert 'kms_certificate_expires_timestamp_seconds{listener="xks"}' in metrics


def client_certificates_and_rate_limit(scene):
    for version_1_2 in [False, True]:
        until("a response", scene.strict_client(version_1_2=version_1_2).get_health_status)
        for name in [None, "other-name", "other-issuer"]:
            disconnected(scene.strict_client(name, version_1_2=version_1_2).get_health_status)
    client = scene.strict_client()
    clock, seconds = Path(scene.nodes[2]["rate_clock"]), itertools.count(1)

    def two_calls_per_second():
        clock.write_text(str(next(seconds) * 1_000), encoding="utf-8")
        client.encrypt(scene.key, PLAINTEXT)
        client.encrypt(scene.key, PLAINTEXT)
        refused("Throttling", lambda: client.encrypt(scene.key, PLAINTEXT))

    # The strict node's short timeout can fail a call on a busy machine. Each attempt starts with a full bucket.
    until("the third call to be throttled", two_calls_per_second)
    clock.unlink()


def lost_quorum(scene):
    client, encrypted = scene.strict_client(), scene.round_trip()
    until("a response", client.get_health_status)
    for node in scene.nodes[:2]:
        os.kill(node["pid"], signal.SIGSTOP)
    try:
        # A leader serves reads until its lease ends.
        until("the lost quorum", lambda: refused("DependencyTimeout", client.get_health_status))

        def refused_in_time(call):
            began = time.monotonic()
            refused("DependencyTimeout", call)
            assert time.monotonic() - began < 0.25, "AWS KMS would time out before the error"

        # A busy machine only needs more attempts, whereas a longer wait for the quorum would fail all of them.
        until("Decrypt to fail in time", lambda: refused_in_time(lambda: client.decrypt(scene.key, encrypted, AAD)))
        until("GetHealthStatus to fail in time", lambda: refused_in_time(client.get_health_status))

        def ping_fails():
            assert client.send("GET", "/ping", {})[0] == 503

        until("/ping to fail", ping_fails)
    finally:
        for node in scene.nodes[:2]:
            os.kill(node["pid"], signal.SIGCONT)
    assert until("the quorum", lambda: client.decrypt(scene.key, encrypted, AAD)) == PLAINTEXT


def certificates_are_reloaded(scene):
    open_connection = scene.strict_client()
    until("a response", open_connection.get_health_status)
    for source, target in [("renewed", "server"), ("renewed-key", "server-key"), ("other-ca", "ca")]:
        shutil.copyfile(scene.tls / f"{source}.pem", scene.tls / f"{target}.pem")
    os.kill(scene.nodes[2]["pid"], signal.SIGHUP)
    until("the new certificates", scene.strict_client("other-issuer", "other-ca").get_health_status)
    until("the old client's connection to close", lambda: disconnected(open_connection.get_health_status))


def no_file_contains_a_secret(scene):
    secrets = [PLAINTEXT, xks.encode(PLAINTEXT).encode(), *(secret.encode() for secret in scene.secrets)]
    files = [path for node in scene.nodes for path in Path(node["folder"]).rglob("*") if path.is_file()]
    request_is_visible = False
    for path in files:
        content = path.read_bytes() if path.exists() else b""
        assert not any(secret in content for secret in secrets), f"{path} contains a secret"
        request_is_visible |= xks.KMS_KEY.encode() in content
    assert request_is_visible, "the search does not reach the audit trail"


def unwritable_audit_trail(scene):
    client, encrypted = scene.client(node=1), until("the quorum", scene.round_trip)
    trail = Path(scene.nodes[1]["trail"])
    trail.rename(trail.with_name("moved"))
    trail.touch()
    until("the failure", lambda: refused("Internal", lambda: client.decrypt(scene.key, encrypted, AAD), "audit trail"))
    refused("Internal", client.get_health_status, "audit trail")


def main(command, argument):
    if command == "certificates":
        return write_certificates(Path(argument))
    scene = Scene(json.loads(argument))
    for step in [
        four_operations,
        paths_and_methods,
        authentication,
        invalid_parameters,
        altered_ciphertexts,
        revocations_apply_at_once,
        key_policy_reads_request_metadata,
        rotations_keep_old_ciphertexts,
        audit_last_use_and_metrics,
        client_certificates_and_rate_limit,
        lost_quorum,
        certificates_are_reloaded,
        no_file_contains_a_secret,
        unwritable_audit_trail,
    ]:
        print(step.__name__, flush=True)
        step(scene)
    assert SEEN_ERRORS == set(xks.ERRORS), f"never returned: {set(xks.ERRORS) - SEEN_ERRORS}"


if __name__ == "__main__":
    main(*sys.argv[1:])
