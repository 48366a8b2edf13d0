"""A pytest fixture that runs `kmsd dev` for the whole test session. Copy this file into your tests' folder.

It needs the Concord KMS wheel in the same environment as pytest, or `kmsd` on the PATH.
"""

import os
import random
import shlex
import shutil
import subprocess
import sysconfig
from collections.abc import Iterable, Iterator

import pytest

START_ATTEMPTS = 5

# The server takes 100 ports from its base. These are below the ports that Linux gives to outgoing connections.
PORT_BASES = range(20_000, 32_000, 100)


@pytest.fixture(scope="session")
def concord_kms() -> Iterator[dict[str, str]]:
    """Points every AWS client that the tests create at a new server, and yields the environment variables that do so."""
    kmsd = find_kmsd()

    # Another test session may be using the ports, in which case the server exits.
    for port_base in random.SystemRandom().sample(PORT_BASES, START_ATTEMPTS):
        command = [kmsd, "dev", "--port-base", str(port_base)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
            try:
                assert server.stdout is not None
                variables = read_variables(server.stdout)
                if variables is None:
                    continue

                with pytest.MonkeyPatch.context() as patch:
                    replace_aws_variables(patch, variables)
                    yield variables
                return
            finally:
                # The server deletes its keys when it stops.
                server.terminate()

    pytest.fail("kmsd dev did not start. Its standard error has the reason.")


def find_kmsd() -> str:
    """Looks in this Python environment first, because it need not be activated."""
    kmsd = shutil.which("kmsd", path=sysconfig.get_path("scripts")) or shutil.which("kmsd")
    if kmsd is None:
        pytest.fail("kmsd is not installed. Install the Concord KMS wheel with pip.")
    return kmsd


def read_variables(output: Iterable[str]) -> dict[str, str] | None:
    """Returns the variables that the server prints before it is ready, or None if it exits instead."""
    variables: dict[str, str] = {}
    for line in output:
        if line.startswith("Ready."):
            return variables

        if line.startswith("export "):
            for assignment in shlex.split(line)[1:]:
                name, _, value = assignment.partition("=")
                variables[name] = value
    return None


def replace_aws_variables(patch: pytest.MonkeyPatch, variables: dict[str, str]) -> None:
    """Hides the developer's own AWS settings, so that no profile or session token sends a test to AWS."""
    for name in list(os.environ):
        if name.startswith("AWS_"):
            patch.delenv(name)
    patch.setenv("AWS_CONFIG_FILE", os.devnull)
    patch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)

    for name, value in variables.items():
        patch.setenv(name, value)
