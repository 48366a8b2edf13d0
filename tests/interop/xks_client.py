"""A client of the external key store (XKS) proxy API, version 1, in the role of AWS KMS.

It is written from the public specification alone (github.com/aws/aws-kms-xksproxy-api-spec) and uses only Python's
standard library, so it shares no code and no reading of the specification with the proxy under test. Every response
is checked against the specification; a violation raises `Violation`.
"""

import base64
import datetime
import hashlib
import hmac
import http.client
import json
import re
import ssl
import uuid
from dataclasses import dataclass, field

SERVICE = "kms-xks-proxy"
PLAINTEXT_BYTES = 4300
AAD_BYTES = 8192
ARN_CHARACTERS = 2048
PRINCIPAL = "arn:aws:iam::123456789012:user/Alice"
KMS_KEY = "arn:aws:kms:us-east-2:123456789012:key/1234abcd-12ab-34cd-56ef-1234567890ab"
TLS_1_2_SUITES = "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-AES256-GCM-SHA384"

EVERY_OPERATION = frozenset({"metadata", "encrypt", "decrypt", "health"})
KEY_OPERATIONS = EVERY_OPERATION - {"health"}
# Each error's HTTP status, and the operations that may return it.
ERRORS = {
    # The specification exempts GetHealthStatus, but AWS's test client does not.
    "ValidationException": (400, EVERY_OPERATION),
    "InvalidStateException": (400, EVERY_OPERATION),
    "InvalidCiphertextException": (400, {"decrypt"}),
    "InvalidKeyUsageException": (400, {"encrypt", "decrypt"}),
    "AuthenticationFailedException": (401, EVERY_OPERATION),
    "AccessDeniedException": (403, KEY_OPERATIONS),
    "KeyNotFoundException": (404, KEY_OPERATIONS),
    "InvalidUriPathException": (404, EVERY_OPERATION),
    "ThrottlingException": (429, EVERY_OPERATION),
    "InternalException": (500, EVERY_OPERATION),
    "UnsupportedOperationException": (501, EVERY_OPERATION),
    "DependencyTimeoutException": (503, EVERY_OPERATION),
}


class Violation(AssertionError):
    """The proxy did something that the specification forbids."""


class ProxyError(Exception):
    """A well-formed error response."""

    def __init__(self, name, message):
        super().__init__(f"{name}: {message}")
        self.name = name
        self.message = message


def require(condition, violation):
    if not condition:
        raise Violation(violation)


def encode(data):
    return base64.b64encode(data).decode()


def decode(document, member):
    require(isinstance(document.get(member), str), f"{member} is missing or is not a string")
    return base64.b64decode(document[member], validate=True)


@dataclass(frozen=True)
class Configuration:
    """The file that the AWS KMS console accepts."""

    uri_path: str
    access_key_id: str
    secret: str = field(repr=False)

    @staticmethod
    def parse(document):
        require(set(document) == {"XksProxyUriPath", "XksProxyAuthenticationCredential"}, f"members {set(document)}")
        path, credential = document["XksProxyUriPath"], document["XksProxyAuthenticationCredential"]
        require(set(credential) == {"AccessKeyId", "RawSecretAccessKey"}, f"members {set(credential)}")
        require(len(path) <= 128 and re.fullmatch(r"(/[A-Za-z0-9/_-]+)?/kms/xks/v1", path), f"URI path {path}")
        require(re.fullmatch(r"[A-Z2-7]{20,30}", credential["AccessKeyId"]), "malformed access key id")
        require(re.fullmatch(r"[A-Za-z0-9/+=]{43,64}", credential["RawSecretAccessKey"]), "malformed secret")
        return Configuration(path, credential["AccessKeyId"], credential["RawSecretAccessKey"])


@dataclass(frozen=True)
class Encrypted:
    """The members of an Encrypt response that a Decrypt request repeats."""

    ciphertext: bytes
    metadata: bytes | None
    iv: bytes
    tag: bytes

    def integrity_value(self, aad):
        return hashlib.sha256((aad or b"") + (self.metadata or b"") + self.iv + self.ciphertext + self.tag).digest()


def sign(configuration, region, host, path, body, *, at=None, service=SERVICE, also_signed=None):
    """Returns the headers of a POST request signed with Signature Version 4."""
    stamp = (at or datetime.datetime.now(datetime.UTC)).strftime("%Y%m%dT%H%M%SZ")
    signed = dict(sorted({"host": host, "x-amz-date": stamp, **(also_signed or {})}.items()))
    names = ";".join(signed)
    lines = "".join(f"{name}:{value}\n" for name, value in signed.items())
    canonical = "\n".join(["POST", path, "", lines, names, hashlib.sha256(body).hexdigest()])
    scope = [stamp[:8], region, service, "aws4_request"]
    text = "\n".join(["AWS4-HMAC-SHA256", stamp, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])
    key = b"AWS4" + configuration.secret.encode()
    for part in [*scope, text]:
        key = hmac.digest(key, part.encode(), "sha256")
    credential = "/".join([configuration.access_key_id, *scope])
    authorization = f"AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={key.hex()}"
    return {"content-type": "application/json", **signed, "authorization": authorization}


def tls_context(authority, *, client_certificate=None, version_1_2=False):
    """Trusts only `authority`. `client_certificate` is a pair of paths: the certificate and its private key."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(authority)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(TLS_1_2_SUITES)
    context.set_alpn_protocols(["http/1.1"])
    if version_1_2:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    if client_certificate:
        context.load_cert_chain(*client_certificate)
    return context


def request_metadata(kms_operation, **members):
    return {"kmsOperation": kms_operation, "kmsRequestId": str(uuid.uuid4()), **members}


def metadata_request(**metadata):
    return {"requestMetadata": request_metadata("CreateKey", awsPrincipalArn=PRINCIPAL) | metadata}


def encrypt_request(plaintext, aad=None, *, integrity=True, **metadata):
    request = {
        "requestMetadata": request_metadata("Encrypt", awsPrincipalArn=PRINCIPAL, kmsKeyArn=KMS_KEY) | metadata,
        "plaintext": encode(plaintext),
        "encryptionAlgorithm": "AES_GCM",
    }
    if aad is not None:
        request["additionalAuthenticatedData"] = encode(aad)
    if integrity:
        request["ciphertextDataIntegrityValueAlgorithm"] = "SHA_256"
    return request


def decrypt_request(encrypted, aad=None, **metadata):
    request = {
        "requestMetadata": request_metadata("Decrypt", awsPrincipalArn=PRINCIPAL, kmsKeyArn=KMS_KEY) | metadata,
        "ciphertext": encode(encrypted.ciphertext),
        "initializationVector": encode(encrypted.iv),
        "authenticationTag": encode(encrypted.tag),
        "encryptionAlgorithm": "AES_GCM",
    }
    if aad is not None:
        request["additionalAuthenticatedData"] = encode(aad)
    if encrypted.metadata is not None:
        request["ciphertextMetadata"] = encode(encrypted.metadata)
    return request


def read_response(operation, status, headers, body):
    """Returns the document of a successful response, and raises `ProxyError` for a well-formed error."""
    require(headers.get("content-type") == "application/json", f"status {status} with {headers.get('content-type')}")
    document = json.loads(body)
    if status == 200:
        return document
    name, message = document.get("errorName"), document.get("errorMessage", "")
    require(name in ERRORS, f"status {status} with the unknown error {name}")
    require(status == ERRORS[name][0], f"{name} with status {status}")
    require(operation in ERRORS[name][1], f"{operation} may not return {name}")
    require(re.fullmatch(r"[\x20-\x7e]{0,511}", message), f"errorMessage {message!r}")
    raise ProxyError(name, message)


class Client:
    """One HTTP/1.1 connection to one store of a proxy."""

    def __init__(self, host, port, context, configuration, region, timeout=30):
        self.authority = f"{host}:{port}"
        self.configuration = configuration
        self.region = region
        self.connection = http.client.HTTPSConnection(host, port, context=context, timeout=timeout)

    def path(self, operation, key_id=None):
        if operation == "health":
            return f"{self.configuration.uri_path}/health"
        return f"{self.configuration.uri_path}/keys/{key_id}/{operation}"

    def sign(self, path, body, **options):
        return sign(self.configuration, self.region, self.authority, path, body, **options)

    def send(self, method, path, headers, body=None):
        """Sends a request as it is, and returns the status, headers and body of the response."""
        try:
            self.connection.request(method, path, body, headers)
            response = self.connection.getresponse()
            return response.status, response.headers, response.read()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise

    def call(self, operation, key_id, request, *, path=None, **signing):
        """Signs and sends `request`, which is a document or the exact bytes of a body."""
        body = request if isinstance(request, bytes) else json.dumps(request).encode()
        path = path or self.path(operation, key_id)
        return read_response(operation, *self.send("POST", path, self.sign(path, body, **signing), body))

    def get_health_status(self, kms_operation="KmsHealthCheck"):
        health = self.call("health", None, {"requestMetadata": request_metadata(kms_operation)})
        size = health.get("xksProxyFleetSize")
        require(type(size) is int and size > 0, f"xksProxyFleetSize {size!r}")
        for member in ["xksProxyVendor", "xksProxyModel", "ekmVendor"]:
            require(isinstance(health.get(member), str), f"{member} is missing")
        fleet = health.get("ekmFleetDetails", [])
        require(1 <= len(fleet) <= 10, f"{len(fleet)} entries in ekmFleetDetails")
        for manager in fleet:
            require(isinstance(manager.get("id"), str) and isinstance(manager.get("model"), str), f"entry {manager}")
            require(manager.get("healthStatus") in {"ACTIVE", "DEGRADED", "UNAVAILABLE"}, f"entry {manager}")
        require(len({manager["id"] for manager in fleet}) == len(fleet), "ids in ekmFleetDetails repeat")
        return health

    def get_key_metadata(self, key_id, **metadata):
        key = self.call("metadata", key_id, metadata_request(**metadata))
        require(isinstance(key.get("keySpec"), str), "keySpec is missing")
        require(isinstance(key.get("keyUsage"), list) and len(key["keyUsage"]) <= 10, f"keyUsage of {key}")
        require(key.get("keyStatus") in {"ENABLED", "DISABLED"}, f"keyStatus of {key}")
        return key

    def encrypt(self, key_id, plaintext, aad=None, *, integrity=True, **metadata):
        response = self.call("encrypt", key_id, encrypt_request(plaintext, aad, integrity=integrity, **metadata))
        encrypted = Encrypted(
            ciphertext=decode(response, "ciphertext"),
            metadata=decode(response, "ciphertextMetadata") if "ciphertextMetadata" in response else None,
            iv=decode(response, "initializationVector"),
            tag=decode(response, "authenticationTag"),
        )
        require(len(encrypted.ciphertext) == len(plaintext), "the ciphertext is not as long as the plaintext")
        require(len(encrypted.metadata or b"") <= 20, "ciphertextMetadata exceeds 20 bytes")
        require(len(encrypted.iv) in {12, 16}, f"an IV of {len(encrypted.iv)} bytes")
        require(len(encrypted.tag) == 16, f"a tag of {len(encrypted.tag)} bytes")
        if integrity:
            value = decode(response, "ciphertextDataIntegrityValue")
            require(value == encrypted.integrity_value(aad), "the ciphertext data integrity value is wrong")
        return encrypted

    def decrypt(self, key_id, encrypted, aad=None, **metadata):
        plaintext = decode(self.call("decrypt", key_id, decrypt_request(encrypted, aad, **metadata)), "plaintext")
        require(len(plaintext) == len(encrypted.ciphertext), "the plaintext is not as long as the ciphertext")
        return plaintext
