"""Runs PyKMIP's server on loopback, until standard input is closed.

usage: pykmip_server.py FOLDER PORT CERTIFICATE KEY CLIENT_CA
"""

import multiprocessing
import os
import signal
import sys
import threading
import warnings

from kmip.services.server import KmipServer


def end_with_parent() -> None:
    os.read(0, 1)
    os.killpg(os.getpid(), signal.SIGKILL)


warnings.simplefilter("ignore")
folder, port, certificate, key, ca = sys.argv[1:]
# The server starts two more processes, which end with this process group.
multiprocessing.set_start_method("fork")
os.setpgid(0, 0)
threading.Thread(target=end_with_parent).start()
os.makedirs(f"{folder}/policies")
with KmipServer(
    hostname="127.0.0.1", port=int(port), certificate_path=certificate, key_path=key, ca_path=ca,
    auth_suite="TLS1.2", config_path=None, policy_path=f"{folder}/policies", database_path=f"{folder}/objects.db",
    log_path=f"{folder}/server.log", logging_level="WARNING", enable_tls_client_auth=True,
) as server:
    server.serve()
