"""What the programs with boto3 have in common: how they call, what they expect to be refused, and policies."""

import json

import botocore.exceptions
from botocore.config import Config

REFUSAL = botocore.exceptions.ClientError
CLIENT = Config(retries={"max_attempts": 1}, connect_timeout=5, read_timeout=30)


def refused(code, call, **parameters):
    """The call is refused with this code; answers the message."""
    try:
        call(**parameters)
    except REFUSAL as error:
        told = error.response["Error"]
        assert told["Code"] == code, told
        return told["Message"]
    raise AssertionError(f"not refused with {code}")


def cause_of(call, **parameters):
    """Returns the typed cause of a call that must fail, or None if it has none."""
    try:
        call(**parameters)
    except REFUSAL as error:
        return error.response["ResponseMetadata"]["HTTPHeaders"].get("x-concord-cause")
    raise AssertionError("the call succeeded")


def retried(call, **parameters):
    """Makes a call whose first response is lost, and checks that the SDK's retry gets the same one."""
    events, bodies = call.__self__.meta.events, []

    def retry_once(response, **_):
        bodies.append(response[0].content)
        return 0 if len(bodies) == 1 else None

    events.register("needs-retry", retry_once)
    try:
        result = call(**parameters)
    finally:
        events.unregister("needs-retry", retry_once)
    first, second = bodies
    assert first == second, bodies
    return result


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def allow(action, resource="*", **more):
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}
