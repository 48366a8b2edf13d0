"""Runs the third-party servers that a test needs."""

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from waiting import until


@contextmanager
def server(port: int, program: Path, *arguments: str) -> Iterator[None]:
    """Starts a program, and waits until it listens. It ends with the body, or when this script is killed."""
    log = Path(f"{program.name}.log").absolute()
    with log.open("w") as file:
        process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", program, *arguments], stdout=file, stderr=file)

    def is_listening() -> bool:
        assert process.poll() is None, f"{program.name} has exited:\n{log.read_text()[-3000:]}"
        with socket.create_connection(("127.0.0.1", port)):
            return True

    try:
        until(f"{program.name} to listen (see {log})", is_listening, OSError, within_s=180)
        yield
    finally:
        process.kill()
        process.wait()
