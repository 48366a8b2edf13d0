"""A pytest plugin that runs `kmsd dev` for the whole session, and points every AWS client of the tests at it.

It acts only with `concord_kms = true` in pytest's configuration, or with `--concord-kms`. The server then starts before
pytest imports any conftest.py or test, because a client keeps the endpoint and the credentials that it was created with.
"""

from __future__ import annotations

import os
import random
import shlex
import shutil
import subprocess
import sysconfig
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager

import pytest

START_ATTEMPTS = 5

# The server takes 100 ports from its base. These are below the ports that Linux gives to outgoing connections.
PORT_BASES = range(20_000, 32_000, 100)

# The attribute of pytest's configuration that has the server's variables. Every environment with the wheel loads this
# module, so it must also import under versions of pytest that have no stash.
VARIABLES = "concord_kms_variables"


def pytest_addoption(parser: pytest.Parser) -> None:
    description = "run `kmsd dev`, and replace the AWS settings of the whole session with its own"
    parser.addini("concord_kms", description, type="bool", default=False)
    parser.addoption("--concord-kms", action="store_true", help=description)


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    if not (early_config.getini("concord_kms") or early_config.known_args_namespace.concord_kms):
        return

    session = ExitStack()
    early_config.add_cleanup(session.close)
    variables = session.enter_context(running_server())
    replace_aws_variables(session.enter_context(pytest.MonkeyPatch.context()), variables)
    setattr(early_config, VARIABLES, variables)


@pytest.fixture(scope="session")
def concord_kms(pytestconfig: pytest.Config) -> dict[str, str]:
    """Returns the environment variables that point AWS clients at the server. Fails the test if no server runs."""
    variables: dict[str, str] | None = getattr(pytestconfig, VARIABLES, None)
    if variables is None:
        pytest.fail(
            "Set concord_kms = true in pytest's configuration, or pass --concord-kms. It is too late to start the server "
            "now: a client that was created during an import would call your real AWS account.",
            pytrace=False,
        )
    return variables


@contextmanager
def running_server() -> Iterator[dict[str, str]]:
    """Yields the variables of a new server. It stops and deletes its keys when its input closes, even if pytest is killed."""
    kmsd = find_kmsd()

    with tempfile.TemporaryFile("w+") as errors:
        # Another test session may be using the ports, in which case the server exits.
        for port_base in random.SystemRandom().sample(PORT_BASES, START_ATTEMPTS):
            command = [kmsd, "dev", "--while-stdin", "--port-base", str(port_base)]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True) as server:
                try:
                    variables = read_variables(server.stdout or [])
                    if variables is not None:
                        yield variables
                        return
                finally:
                    # A process that a test has forked may still hold the input open.
                    server.terminate()

        errors.seek(0)
        raise pytest.UsageError(f"kmsd dev did not start:\n{errors.read()}")


def find_kmsd() -> str:
    """Looks in this Python environment first, because it need not be activated."""
    kmsd = shutil.which("kmsd", path=sysconfig.get_path("scripts")) or shutil.which("kmsd")
    if kmsd is None:
        raise pytest.UsageError("kmsd is neither in this Python environment nor on the PATH")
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
    patch.setenv("AWS_EC2_METADATA_DISABLED", "true")

    for name, value in variables.items():
        patch.setenv(name, value)
