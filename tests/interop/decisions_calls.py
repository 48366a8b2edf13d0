"""Callers get what AWS's pages say: the decisions of the policy tables, each caused by calls of an unmodified boto3.

Usage: decisions_calls.py REGION OTHER_REGION
Prints one line for each table, then how many decisions were shown. Ends with an exception that names all that differ.
"""

import collections
import concurrent.futures
import json
import sys

from decision_scenes import REFUSAL, Account, Scene, Stage
from decision_tables import decisions, left_out

REGIONS = sys.argv[1], sys.argv[2]
DENIED = ("AccessDenied", "AccessDeniedException")
MALFORMED = ("MalformedPolicyDocument", "MalformedPolicyDocumentException")
# Refusals that only those see who may make the call.
BEYOND = {
    "CancelKeyDeletion": "KMSInvalidStateException",
    "ImportKeyMaterial": "InvalidImportTokenException",
    # The replica gets the key's policy, which does not let the caller change it.
    "ReplicateKey": "MalformedPolicyDocumentException",
    # The tables name regions that the cluster does not have.
    "UpdatePrimaryRegion": "ValidationException",
}


def answer(stage, decision):
    """What the cluster says: allow, deny or malformed, and its message."""
    try:
        scene = Scene(stage, decision)
    except REFUSAL as error:
        told = error.response["Error"]
        if told["Code"] in MALFORMED:
            return "malformed", told["Message"]
        raise
    try:
        scene.call()
    except REFUSAL as error:
        told = error.response["Error"]
        if told["Code"] in DENIED:
            return "deny", told["Message"]
        if told["Code"] not in ("DryRunOperationException", BEYOND.get(scene.operation)):
            raise
    return "allow", ""


def difference(stage, decision):
    """How the cluster's answer differs from the table, if it does."""
    try:
        found, message = answer(stage, decision)
    except REFUSAL as error:
        found, message = "neither", str(error)
    # Of another account's ciphertext its bearer hears the same whatever the cause is.
    tells = decision.get("message", "") in message or message.startswith("The ciphertext refers to")
    if found == decision["expect"] and (found != "deny" or tells):
        return []
    wanted = f"{decision['expect']} {decision.get('message', '')}".strip()
    return [f"{decision['place']}: {decision['rule']}\n  {wanted} is right, {found} was said: {message}"]


def play(stage, scenes):
    """All that the cluster answers otherwise than the tables."""
    return [found for scene in scenes for decision in scene for found in difference(stage, decision)]


shown, skipped, within, across = collections.Counter(), collections.Counter(), {}, {}
for decision in decisions():
    if reason := left_out(decision):
        skipped[reason] += 1
        continue
    shown[decision["table"]] += 1
    scenes = across if "{other}" in json.dumps(decision) else within
    scenes.setdefault(decision["place"].rpartition(".")[0], []).append(decision)

# Each account is a stage for what happens in one account. What needs both of them comes afterwards.
first, second = Account("111122223333", "concord", REGIONS[0]), Account("444455556666", "concord-2", REGIONS[0])
stages = [Stage(first, second, REGIONS), Stage(second, first, REGIONS)]
scenes = list(within.values())
with concurrent.futures.ThreadPoolExecutor() as pool:
    halves = list(pool.map(play, stages, (scenes[0::2], scenes[1::2])))
wrong = [*halves[0], *halves[1], *play(stages[0], across.values())]

for table, number in shown.items():
    print(f"{table.replace('_', ' ')}: {number} decisions")
reasons = ", ".join(f"{number} {reason}" for reason, number in skipped.most_common())
print(f"{shown.total()} of {shown.total() + skipped.total()} decisions were shown; not those {reasons}")
assert not wrong, f"{len(wrong)} differ:\n" + "\n".join(wrong)
assert shown.total() >= 300, "too few decisions can be shown on a cluster"
