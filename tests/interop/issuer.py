"""A provider of web identities on loopback: what it tells of its keys, and tokens that it signs."""

import base64
import datetime
import http.server
import ipaddress
import json
import ssl
import threading
import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.x509.oid import NameOID

DAY = datetime.timedelta(days=1)


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def number(value):
    return encoded(value.to_bytes((value.bit_length() + 7) // 8, "big"))


def make_certificates(folder):
    """An authority, `ca.pem`, and what it issues to `localhost` and 127.0.0.1, `tls.pem`."""
    keys = [ec.generate_private_key(ec.SECP256R1()) for _ in range(2)]
    names = [x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]) for name in ("issuer CA", "localhost")]
    now = datetime.datetime.now(datetime.UTC)
    certificates = []
    for subject, key, is_ca in zip(names, keys, (True, False)):
        made = x509.CertificateBuilder(
            names[0], subject, key.public_key(), x509.random_serial_number(), now - DAY, now + DAY
        )
        made = made.add_extension(x509.BasicConstraints(is_ca, None), critical=True)
        if not is_ca:
            hosts = [x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
            made = made.add_extension(x509.SubjectAlternativeName(hosts), critical=False)
        certificates.append(made.sign(keys[0], hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
    private = keys[1].private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (folder / "ca.pem").write_bytes(certificates[0])
    (folder / "tls.pem").write_bytes(certificates[1] + private)


class Issuer:
    """Listens at `https://localhost:PORT`, and signs with the newest of its keys."""

    def __init__(self, port, folder):
        self.url = f"https://localhost:{port}"
        self.keys, self.asked, self.signs_before = {}, 0, None
        self.renew()
        issuer = self

        class Answers(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                issuer.asked += 1
                answer = issuer.answer(self.path)
                body = json.dumps(answer or {}).encode()
                self.send_response(302 if answer is None else 200)
                if answer is None:
                    self.send_header("Location", f"{issuer.url}/.well-known/openid-configuration")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                """Says nothing."""

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "tls.pem")
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Answers)
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def answer(self, path):
        """What it tells under a path; None where it sends its callers elsewhere."""
        provider, _, place = path.lstrip("/").partition(".well-known/")
        if place == "openid-configuration":
            places = {"redirecting/": None, "plain/": "http://localhost/keys"}
            jwks = places.get(provider, f"{self.url}/{provider}keys")
            issuer = self.url if provider == "impostor/" else f"{self.url}/{provider}".rstrip("/")
            return jwks and {"issuer": issuer, "jwks_uri": jwks}
        operations = {"key_ops": ["encrypt"]} if path == "/encrypting/keys" else {}
        return {"keys": [self.told(name, key) | operations for name, key in self.keys.items()]}

    @staticmethod
    def told(name, key):
        numbers = key.public_key().public_numbers()
        return {"kty": "RSA", "use": "sig", "alg": "RS256", "kid": name, "n": number(numbers.n), "e": number(numbers.e)}

    def renew(self, key_id=None):
        """Another key in the place of all others."""
        self.signs_before = next(reversed(self.keys.items()), None)
        self.keys = {key_id or f"key-{time.monotonic_ns()}": rsa.generate_private_key(65537, 2048)}

    def token(self, subject, by=None, algorithm="RS256", **claims):
        """A token for AWS STS, signed with the newest key unless another is given."""
        name, key = by or next(reversed(self.keys.items()))
        now = int(time.time())
        claims = {
            "iss": self.url,
            "sub": subject,
            "aud": ["sts.amazonaws.com"],
            "iat": now,
            "exp": now + 3_600,
            **claims,
        }
        parts = [{"alg": algorithm, "kid": name, "typ": "JWT"}, claims]
        signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        signature = b"" if algorithm == "none" else key.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256())
        return f"{signed}.{encoded(signature)}"

    def end(self):
        self.server.shutdown()
        self.server.server_close()
