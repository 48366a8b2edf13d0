"""Gives kmsctl and botocore the same generated files and variables, and compares the identities that they choose.

Usage: profile_choice.py KMSCTL CASES, in an empty folder.

kmsctl calls a server in this process, which checks the signature with botocore's credentials. botocore calls nothing:
it has no providers for metadata services, and the credentials of roles are never fetched.
"""

import json
import os
import random
import shutil
import subprocess
import sys
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from unittest import mock

import botocore.session
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

HOME = Path("home").absolute()
REGION = "us-east-1"
ROLE = "arn:aws:iam::111122223333:role/reader"
USABLE_SOURCES = {"env", "shared-credentials-file", "custom-process", "config-file"}

# kmsctl may refuse credentials that botocore finds only for these causes.
STRICTER = ["set both AWS_ACCESS_KEY_ID", "AWS_DEFAULT_PROFILE differ", "cannot expand", "has quotes, a comment", "has no aws_"]
CAUSES = [*STRICTER, "needs the AWS CLI", "cannot read", "credential_process"]

received: list[AWSRequest] = []


class Recorder(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        received.append(AWSRequest("POST", f"http://{self.headers['host']}{self.path}", dict(self.headers), body))
        self.send_response(200)
        self.send_header("content-length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, format: str, *arguments: object) -> None:
        """Keeps standard error empty."""


class Generator:
    """Writes the files of one case, in which every credential has a value of its own."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.profile = self.random.choice(["default", "work", "my team"])

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def value(self, prefix: str) -> str:
        return f"{prefix}{self.random.getrandbits(48):012X}"

    def stored(self, prefix: str) -> str:
        forms = ["", '"{}"', "{} # new", "{}\n   more"] if self.chance(0.04) else ["{}"]
        return self.random.choice(forms).format(self.value(prefix))

    def process(self) -> str:
        output = HOME / self.value("output ")
        output.write_text(json.dumps({"Version": 1, "AccessKeyId": self.value("AKIA"), "SecretAccessKey": self.value("s")}))
        return self.random.choice(["cat '{}'", 'cat\n      "{}"', "cat\n\n   # the file\n   '{}'"]).format(output)

    def settings(self) -> list[tuple[str, str]]:
        groups = [
            (0.60, [("aws_access_key_id", self.stored("AKIA")), ("aws_secret_access_key", self.stored("s"))]),
            (0.20, [("aws_session_token", self.stored("token"))]),
            (0.10, [("aws_security_token", self.stored("token"))]),
            (0.25, [("credential_process", self.process())]),
            (0.07, [("role_arn", ROLE), ("source_profile", self.profile)]),
            (0.02, [("role_arn", ROLE), ("web_identity_token_file", "token")]),
            (0.04, [("sso_start_url", "https://sso.invalid"), ("sso_region", REGION), ("sso_account_id", "1"), ("sso_role_name", "r")]),
            (0.02, [("login_session", ROLE)]),
            (0.20, [("s3", f"\n   role_arn = {ROLE}\n   aws_access_key_id = NESTED")]),
            (0.30, [("region", REGION)]),
        ]
        settings = [pair for probability, group in groups if self.chance(probability) for pair in group if self.chance(0.98)]
        self.random.shuffle(settings)
        return settings

    def section(self, heading: str) -> list[str]:
        lines = [f"[{heading}]" + self.random.choice(["", "", "", " # mine"])]
        for name, value in self.settings():
            indent = " " if self.chance(0.02) else ""
            separator = self.random.choice([" = ", " = ", "=", ": "])
            lines.append(indent + (name.upper() if self.chance(0.1) else name) + separator + value)
            if self.chance(0.1):
                lines.append(self.random.choice(["", f"# role_arn = {ROLE}", "; aws_session_token = old"]))
        if self.chance(0.01):
            lines.append("stray words")
        return lines

    def write_file(self, path: Path, usual: str) -> None:
        name = self.profile
        others = [name, f" {name} ", f"profile {name}", f"profile  '{name}' ", "default", "profile default", "DEFAULT", "other"]
        headings = [usual] * self.chance(0.8) + self.random.sample(others, self.random.choice([0, 0, 1, 2]))
        if self.chance(0.95):
            headings = list(dict.fromkeys(headings))
        self.random.shuffle(headings)

        lines = [line for heading in headings for line in self.section(heading)]
        path.write_text("\n".join(lines), newline=self.random.choice(["\n", "\n", "\r\n"]))
        path.chmod(0o600)

    def variables(self) -> dict[str, str]:
        variables = {"HOME": str(HOME), "PATH": os.defpath, "AWS_EC2_METADATA_DISABLED": "true", "BOTO_CONFIG": os.devnull}
        if self.profile != "default":
            variables[self.random.choice(["AWS_PROFILE", "AWS_PROFILE", "AWS_DEFAULT_PROFILE"])] = self.profile

        for probability, group in [
            (0.03, {"AWS_DEFAULT_PROFILE": "default"}),
            (0.02, {"AWS_PROFILE": ""}),
            (0.10, {"AWS_ACCESS_KEY_ID": self.value("AKIA"), "AWS_SECRET_ACCESS_KEY": self.value("s")}),
            (0.03, {self.random.choice(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]): self.random.choice(["", "alone"])}),
            (0.30, {"AWS_SESSION_TOKEN": self.value("token")}),
            (0.30, {"AWS_SECURITY_TOKEN": self.value("token")}),
            (0.03, {"AWS_WEB_IDENTITY_TOKEN_FILE": "token", "AWS_ROLE_ARN": ROLE}),
            (0.10, {"AWS_CONFIG_FILE": self.random.choice(["", os.devnull, "~/config", "$HOME/config", f"{HOME}/config"])}),
            (0.10, {"AWS_SHARED_CREDENTIALS_FILE": self.random.choice(["", "absent", "~/credentials", f"{HOME}/credentials"])}),
        ]:
            if self.chance(probability):
                variables |= group
        return variables

    def generate(self) -> dict[str, str]:
        shutil.rmtree(HOME, ignore_errors=True)
        (HOME / ".aws").mkdir(parents=True)
        for folder in [HOME, HOME / ".aws"]:
            self.write_file(folder / "credentials", self.profile)
            self.write_file(folder / "config", "default" if self.profile == "default" else f'profile "{self.profile}"')
        return self.variables()


def choice_of_botocore(variables: dict[str, str]) -> tuple[str, Credentials | None]:
    """Returns the source of botocore's credentials, and those credentials if they need no call."""
    with mock.patch.dict(os.environ, variables, clear=True):
        try:
            session = botocore.session.Session()
            providers = session.get_component("credential_provider")
            providers.remove("container-role")
            providers.remove("iam-role")
            credentials = session.get_credentials()
        except Exception:
            return "error", None
    if credentials is None:
        return "none", None
    return credentials.method, credentials if credentials.method in USABLE_SOURCES else None


def check_signer(request: AWSRequest, credentials: Credentials) -> None:
    fields = dict(field.strip().split("=") for field in request.headers["authorization"].split(" ", 1)[1].split(","))
    assert fields["Credential"].split("/")[0] == credentials.access_key, "the access keys differ"
    assert request.headers.get("x-amz-security-token") == (credentials.token or None), "the tokens differ"

    signed = AWSRequest("POST", request.url, {name: request.headers[name] for name in fields["SignedHeaders"].split(";")}, request.data)
    signed.context["timestamp"] = request.headers["x-amz-date"]
    signer = SigV4Auth(credentials, "kms", REGION)
    signature = signer.signature(signer.string_to_sign(signed, signer.canonical_request(signed)), signed)
    assert signature == fields["Signature"], "the secrets differ"


def compare(kmsctl: str, variables: dict[str, str]) -> str:
    """Returns the source of the credentials, and whether kmsctl has used it."""
    source, credentials = choice_of_botocore(variables)
    received.clear()
    command = [kmsctl, "--config", "kmsctl.toml", "--context", REGION, "keys", "list"]
    done = subprocess.run(command, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)

    if done.returncode != 0:
        # The text before the parenthesis is the same for every cause.
        cause = done.stderr.partition("(")[2]
        assert not received and any(text in cause for text in (STRICTER if credentials else CAUSES)), f"{source}: {done.stderr}"
        return f"{source} refused"

    # A key in the variables wins over every profile, so kmsctl reads no file, and does not fail for a broken one.
    if source == "error" and variables.get("AWS_ACCESS_KEY_ID"):
        without_files = {name: value for name, value in variables.items() if not name.endswith(("_PROFILE", "_FILE"))}
        source, credentials = choice_of_botocore(without_files | {"HOME": os.devnull})
    assert credentials is not None, f"kmsctl has signed a request, but botocore's result is {source}"
    check_signer(received[0], credentials)
    return f"{source} used"


def main() -> None:
    kmsctl, cases = sys.argv[1:]
    server = HTTPServer(("127.0.0.1", 0), Recorder)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    address = f"127.0.0.1:{server.server_port}"
    Path("kmsctl.toml").write_text(
        f"[contexts.{REGION}]\nendpoints = ['https://{address}']\nserver_ca = 'unused.pem'\nhttp_endpoint = 'http://{address}'\n"
    )

    outcomes: Counter[str] = Counter()
    for seed in range(int(cases)):
        variables = Generator(seed).generate()
        try:
            outcomes[compare(kmsctl, variables)] += 1
        except AssertionError as error:
            error.add_note(f"Case {seed} has the files in {HOME}, and the variables {variables}")
            raise

    expected = {f"{source} used" for source in USABLE_SOURCES}
    expected |= {f"{source} refused" for source in ["assume-role", "assume-role-with-web-identity", "sso", "error", "none"]}
    assert expected <= set(outcomes), f"no case has the outcomes {expected - set(outcomes)}"
    print(", ".join(f"{count} {outcome}" for outcome, count in sorted(outcomes.items())))


if __name__ == "__main__":
    main()
