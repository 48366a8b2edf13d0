"""An unmodified AWS CLI creates, updates, connects, disconnects and deletes both kinds of custom key store.

Usage: key_store_cli_calls.py SETTINGS_FILE
The CLI is the one beside this Python. Prints one line for each check that passes.
"""

import json
import pathlib
import subprocess
import sys

from cases import run_all
from waiting import until

AWS = pathlib.Path(sys.executable).with_name("aws")
SETTINGS = json.loads(pathlib.Path(sys.argv[1]).read_text())
# The CLI takes a second to start, or much longer on a busy machine.
WITHIN_S = 90


class Refusal(Exception):
    """The standard error of a command that failed."""


def kms(*arguments):
    command = [sys.executable, AWS, "--profile", f"concord-{SETTINGS['region']}", "--output", "json", "kms", *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False)
    if done.returncode != 0:
        raise Refusal(done.stderr)
    return json.loads(done.stdout or "{}")


def manage(*creation):
    created = {}
    # A busy machine can miss the 250 ms that a proxy has.
    create = lambda: created.update(kms("create-custom-key-store", "--custom-key-store-name", "cli", *creation)) or True
    until("the key store", create, Refusal, WITHIN_S)
    store = ("--custom-key-store-id", created["CustomKeyStoreId"])
    kms("update-custom-key-store", *store, "--new-custom-key-store-name", "renamed")
    kms("connect-custom-key-store", *store)

    def is_connected():
        (entry,) = kms("describe-custom-key-stores", "--custom-key-store-name", "renamed")["CustomKeyStores"]
        if entry.get("ConnectionErrorCode") == "XKS_PROXY_TIMED_OUT":
            kms("disconnect-custom-key-store", *store)
            kms("connect-custom-key-store", *store)
        return entry["ConnectionState"] == "CONNECTED"

    until("the connection", is_connected, (), WITHIN_S)
    kms("disconnect-custom-key-store", *store)
    kms("delete-custom-key-store", *store)


def hsm_key_store_is_managed():
    manage(
        *("--cloud-hsm-cluster-id", SETTINGS["cluster"]),
        f"--trust-anchor-certificate={SETTINGS['trust_anchor']}",
        *("--key-store-password", SETTINGS["password"]),
    )


def external_key_store_is_managed():
    credential = f"AccessKeyId={SETTINGS['access_key_id']},RawSecretAccessKey={SETTINGS['secret']}"
    # Version 1 of the CLI downloads any argument that starts with https://, so the endpoint goes inside JSON.
    endpoint = json.dumps({"XksProxyUriEndpoint": SETTINGS["proxy"]})
    manage(
        *("--custom-key-store-type", "EXTERNAL_KEY_STORE", "--xks-proxy-connectivity", "PUBLIC_ENDPOINT"),
        *("--cli-input-json", endpoint, "--xks-proxy-uri-path", "/cli/kms/xks/v1"),
        *("--xks-proxy-authentication-credential", credential),
    )


if __name__ == "__main__":
    run_all([hsm_key_store_is_managed, external_key_store_is_managed])
