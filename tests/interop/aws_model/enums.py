"""Compares every enum of the service model with the values that the service knows."""

import pathlib
import re

import botocore.exceptions
from aws_model.calls import CALLS, UNKNOWN_KEY_STORE, method_of

# Values of requests that the service rejects as unsupported. SM2 exists only in AWS's China Regions, and AWS no
# longer accepts RSAES_PKCS1_V1_5.
UNSUPPORTED = {"SM2", "SM2DSA", "SM2PKE", "RSAES_PKCS1_V1_5"}

# Values of responses that describe AWS's own networks and clusters. A key store disconnects in one step.
NEVER_RETURNED = {
    "DISCONNECTING",
    "INSUFFICIENT_FREE_ADDRESSES_IN_SUBNET",
    "SUBNET_NOT_FOUND",
    "USER_LOGGED_IN",
    "XKS_VPC_ENDPOINT_SERVICE_INVALID_CONFIGURATION",
    "XKS_VPC_ENDPOINT_SERVICE_NOT_FOUND",
}

KEY_STORE_REQUESTS = {
    "CreateCustomKeyStore": {
        "CustomKeyStoreName": "store",
        "CustomKeyStoreType": "EXTERNAL_KEY_STORE",
        "XksProxyAuthenticationCredential": {"AccessKeyId": "A" * 20, "RawSecretAccessKey": "a" * 43},
    },
    "UpdateCustomKeyStore": {"CustomKeyStoreId": UNKNOWN_KEY_STORE},
}

CRATES = pathlib.Path(__file__).resolve().parents[3] / "crates"


def requests_take_the_enum_values_of_the_model(world):
    """The error for an unknown value lists the valid ones, so no slow key has to be generated."""
    model, differences = world.kms.meta.service_model, []
    for operation, member, enum, unknown in _request_enums(model):
        calls = CALLS.get(operation)
        request = calls.minimal(world, calls.new_key(world)) if calls else KEY_STORE_REQUESTS[operation]
        # The deprecated member also takes the specs that were added later.
        expected = model.shape_for("KeySpec") if enum.name == "CustomerMasterKeySpec" else enum
        known = _valid_values(method_of(world.kms, operation), {**request, member: unknown})
        if different := known ^ (set(expected.enum) - UNSUPPORTED):
            differences.append(f"{operation}.{member}: {sorted(different)}")
    assert not differences, differences


def responses_know_the_enum_values_of_the_model(world):
    """No request lists these values, so they are looked up in the source. walk.py checks the other direction."""
    model = world.kms.meta.service_model
    files = [file for file in CRATES.glob("*/src/**/*.rs") if "tests" not in str(file.relative_to(CRATES))]
    literals = {word for file in files for word in re.findall(r'"(\w+)"', file.read_text(encoding="utf-8"))}
    of_requests = {enum.name for _, _, enum, _ in _request_enums(model)}
    shapes = [model.shape_for(name) for name in set(model.shape_names) - of_requests]
    unknown = {value for shape in shapes for value in getattr(shape, "enum", [])} - literals
    assert unknown == NEVER_RETURNED, sorted(unknown ^ NEVER_RETURNED)


def _request_enums(model):
    """Yields the operation, name and enum of each such member of a request, and a value that is not in the enum."""
    for operation in model.operation_names:
        for member, shape in model.operation_model(operation).input_shape.members.items():
            enum, unknown = (shape.member, ["UNKNOWN"]) if shape.type_name == "list" else (shape, "UNKNOWN")
            if getattr(enum, "enum", None):
                yield operation, member, enum, unknown


def _valid_values(method, request):
    try:
        method(**request)
    except botocore.exceptions.ClientError as error:
        listed = re.search(r"enum value set: \[([^]]*)]", str(error))
        assert listed, error
        return set(listed[1].split(", "))
    raise AssertionError(f"{method.__name__} accepted an unknown value")


CHECKS = [requests_take_the_enum_values_of_the_model, responses_know_the_enum_values_of_the_model]
