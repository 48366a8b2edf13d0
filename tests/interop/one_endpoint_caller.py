"""Makes the calls that a test describes, with boto3 at the shared endpoint.

Each input line is a JSON array of a command and its calls, and each output line is the command's result. A call is
`[caller, "service.operation", parameters]`. The caller is an AWS profile, or an access key as IAM returns it.
"""

import collections
import concurrent.futures
import functools
import json
import sys
import threading
import time
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

PAUSE_S = 0.05


@functools.cache
def session(profile: str) -> Any:
    return boto3.Session(profile_name=profile)


def prepare(caller: Any, name: str, parameters: dict[str, Any], **settings: Any) -> Any:
    service, operation = name.split(".")
    if not isinstance(caller, str):
        settings |= {"aws_access_key_id": caller["AccessKeyId"], "aws_secret_access_key": caller["SecretAccessKey"]}
        settings["aws_session_token"] = caller.get("SessionToken")
        caller = caller.get("Profile", "prod-us-east-1")
    return functools.partial(getattr(session(caller).client(service, **settings), operation), **parameters)


def outcome(prepared: Any) -> dict[str, Any]:
    try:
        return dict(prepared())
    except ClientError as error:
        return {"Error": error.response["Error"]}
    except BotoCoreError as error:
        return {"Error": {"Code": type(error).__name__, "Message": str(error)}}


def call(calls: list[Any]) -> list[dict[str, Any]]:
    """Makes the calls at the same time, with the SDK's default settings."""
    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(outcome, [prepare(*described) for described in calls]))


def repeat(calls: list[Any], **settings: Any) -> None:
    """Repeats each call in the background until `stop`."""

    def work(prepared: Any) -> None:
        is_last = False
        while not is_last:
            is_last = stops.wait(PAUSE_S)
            started = time.monotonic()
            code = outcome(prepared).get("Error", {}).get("Code", "Success")
            results.append((code, time.monotonic() - started))

    stops.clear()
    for described in calls:
        threads.append(threading.Thread(target=work, args=(prepare(*described, **settings),), daemon=True))
        threads[-1].start()


def stop(_: list[Any]) -> dict[str, Any]:
    stops.set()
    while threads:
        threads.pop().join()
    report = {"codes": collections.Counter(code for code, _ in results), "longest_s": max(s for _, s in results)}
    results.clear()
    return report


stops = threading.Event()
threads: list[threading.Thread] = []
results: list[tuple[str, float]] = []
COMMANDS: dict[str, Any] = {
    "call": call,
    "repeat": repeat,
    # The SDK's pauses between retries would hide a short window in which a revoked call succeeds.
    "probe": functools.partial(repeat, config=Config(retries={"total_max_attempts": 1})),
    "stop": stop,
}
for line in sys.stdin:
    command, arguments = json.loads(line)
    print(json.dumps(COMMANDS[command](arguments), default=str), flush=True)
