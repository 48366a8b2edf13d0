"""Imports a key from a PyKMIP server that has an RSA certificate, in the way that the error and the guide describe.

usage: rsa_source.py KMSCTL
"""

import os
import socket
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from guide import SPARE_PORT, blocks, connect
from kmip.core.enums import CryptographicAlgorithm
from kmip.pie.client import ProxyKmipClient
from waiting import until

OLD_PORT = SPARE_PORT + 1
SECOND_PORT = SPARE_PORT + 2
SECTION = "Moving from PyKMIP"

# One self-signed certificate serves as the CA, the server and the client.
CERTIFICATE = """
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext extendedKeyUsage=serverAuth,clientAuth \
    -keyout old-key.pem -out old.pem
cp old.pem old-ca.pem
"""

# Installations often restrict the ciphers like this, which would also keep the second server from using AES-GCM.
CONFIGURATION = f"""[server]
hostname=127.0.0.1
port={OLD_PORT}
certificate_path={Path.cwd()}/old.pem
key_path={Path.cwd()}/old-key.pem
ca_path={Path.cwd()}/old-ca.pem
auth_suite=TLS1.2
policy_path={Path.cwd()}/policies
database_path={Path.cwd()}/objects.db
tls_cipher_suites=
    TLS_RSA_WITH_AES_256_CBC_SHA256
    TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384
"""


def shell(script):
    return subprocess.run(["sh", "-ec", script], capture_output=True, text=True, check=False)


@contextmanager
def serving(port, script):
    """Runs a script in its own process group, which ends with the body or with this program."""
    guarded = f"(\n{script}\n) &\nread -r _ || kill -KILL 0"
    log = Path(f"{port}.log").absolute()
    with (
        log.open("w") as file,
        subprocess.Popen(["sh", "-ec", guarded], stdin=subprocess.PIPE, stdout=file, stderr=file, process_group=0),
    ):

        def is_listening():
            with socket.create_connection(("127.0.0.1", port)):
                return True

        until(f"PyKMIP to listen (see {log})", is_listening, OSError, within_s=180)
        yield


def main(kmsctl):
    os.environ["PATH"] = f"{Path(kmsctl).parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    [usual_import] = blocks("Moving from another server")
    second_server, second_import = blocks(SECTION)
    shell(CERTIFICATE).check_returncode()
    Path("policies").mkdir()
    Path("server.conf").write_text(CONFIGURATION)

    old = ProxyKmipClient("127.0.0.1", OLD_PORT, "old.pem", "old-key.pem", "old-ca.pem", "PROTOCOL_TLS", config_file=os.devnull)
    with serving(OLD_PORT, 'pykmip-server --config_path "$PWD/server.conf" --log_path "$PWD/server.log"'), old:
        earlier = old.create(CryptographicAlgorithm.AES, 256, name="earlier")
        refused = shell(usual_import)
        assert refused.returncode != 0 and f'"{SECTION}" in docs/guides/kmip.md' in refused.stderr, refused

        with serving(SECOND_PORT, second_server), connect() as new:
            # The first server keeps serving, and the second sees its changes.
            later = old.create(CryptographicAlgorithm.AES, 256, name="later")
            imported = shell(second_import)
            assert imported.returncode == 0, imported
            for key_id in [earlier, later]:
                assert new.get(key_id).value == old.get(key_id).value


main(sys.argv[1])
