"""What an account sees of its own calls, through boto3 and AWS CloudTrail's LookupEvents.

Usage: audit_calls.py all|without REGION ENDPOINT...
Each endpoint is a node's. With `without`, one node of the region is down. Prints a line for each promise that was kept.
"""

import datetime
import json
import sys
import threading

import boto3
import botocore.exceptions
from aws_calls import CLIENT

STEP, REGION, *ENDPOINTS = sys.argv[1:]
OWN, OTHER = (boto3.Session(profile_name=f"{name}-{REGION}") for name in ("concord", "concord-2"))
TRAIL = OWN.client("cloudtrail", config=CLIENT)
ACCOUNT = OWN.client("sts", config=CLIENT).get_caller_identity()["Account"]


def kept(promise):
    print(promise)


def nodes(session):
    return [session.client("kms", config=CLIENT, endpoint_url=endpoint) for endpoint in ENDPOINTS]


def looked_up(client=TRAIL, **wanted):
    pages = client.get_paginator("lookup_events").paginate(**wanted)
    return [event for page in pages for event in page["Events"]]


def by(key, value):
    return {"LookupAttributes": [{"AttributeKey": key, "AttributeValue": value}]}


def request_ids(events):
    return [json.loads(event["CloudTrailEvent"]).get("requestID") for event in events]


def id_of(answer):
    return answer["ResponseMetadata"]["RequestId"]


def refused(exception, **wanted):
    try:
        TRAIL.lookup_events(**wanted)
    except botocore.exceptions.ClientError as error:
        assert error.response["Error"]["Code"] == exception, error
    else:
        raise AssertionError(f"{wanted} is accepted")


def without_a_node():
    """Events of the others are there, and the silent one is named once."""
    events = looked_up()
    named = [event for event in events if event["EventName"] == "NodeNotSearched"]
    assert len(named) == 1 and "node 3 of" in named[0]["CloudTrailEvent"], named
    assert len(events) > 100, len(events)
    kept("a node that is down is named, and hides nothing of the others")


def everything():
    key = OWN.client("kms", config=CLIENT).create_key(Description="audited")["KeyMetadata"]
    own, other = nodes(OWN), nodes(OTHER)
    made = [
        id_of(client.encrypt(KeyId=key["KeyId"], Plaintext=b"p", EncryptionContext={"order": str(number)}))
        for number in range(50)
        for client in own
    ]
    foreign = [id_of(client.list_keys()) for client in other]
    stop = threading.Event()

    def write(client):
        while not stop.is_set():
            client.describe_key(KeyId=key["KeyId"])

    writers = [threading.Thread(target=write, args=(client,)) for client in own]
    for writer in writers:
        writer.start()
    try:
        events = looked_up()
        found = request_ids(events)
        ids = [event["EventId"] for event in events]
        twice = [event["CloudTrailEvent"] for event in events if ids.count(event["EventId"]) > 1]
        assert not twice, twice[:2]
        assert set(made) <= set(found), "an event is missing"
        assert not set(foreign) & set(found), "another account's event is there"
        times = [event["EventTime"] for event in events]
        assert times == sorted(times, reverse=True), "an older event comes first"
    finally:
        stop.set()
        for writer in writers:
            writer.join()
    kept("each event once, newest first, while nodes write, and nothing of other accounts")

    of_key = looked_up(**by("ResourceName", key["Arn"]))
    encrypted = [event for event in of_key if event["EventName"] == "Encrypt"]
    assert sorted(request_ids(encrypted)) == sorted(made), len(encrypted)
    event = encrypted[0]
    record = json.loads(event["CloudTrailEvent"])
    assert record["requestParameters"]["encryptionContext"] == {"order": "49"}, record
    assert record["userIdentity"]["userName"] == event["Username"] == "administrator", record
    assert record["sourceIPAddress"] == "127.0.0.1" and "Boto3" in record["userAgent"], record
    assert event["Resources"] == [{"ResourceType": "AWS::KMS::Key", "ResourceName": key["Arn"]}], event
    assert event["EventSource"] == "kms.amazonaws.com" and event["ReadOnly"] == "true", event
    kept("an event has who, what, key, context and from where")

    for attribute, value, expected in [
        ("EventId", event["EventId"], 1),
        ("EventName", "CreateKey", 1),
        ("ReadOnly", "false", 1),
        ("AccessKeyId", event["AccessKeyId"], len(made)),
        ("Username", "administrator", len(made)),
        ("ResourceType", "AWS::KMS::Key", len(made)),
        ("EventSource", "kms.amazonaws.com", len(made)),
    ]:
        found = looked_up(**by(attribute, value))
        assert len(found) >= expected, (attribute, len(found))
    assert not looked_up(**by("Username", "nobody"))
    kept("events are found by each attribute")

    now = datetime.datetime.now(datetime.timezone.utc)
    hour = datetime.timedelta(hours=1)
    assert set(made) <= set(request_ids(looked_up(StartTime=now - hour, EndTime=now + hour)))
    assert not looked_up(StartTime=now - 2 * hour, EndTime=now - hour)
    kept("events are found by time")

    refused("InvalidNextTokenException", NextToken="x")
    refused("InvalidTimeRangeException", StartTime=now, EndTime=now - hour)
    two = [*by("EventName", "a")["LookupAttributes"], *by("EventName", "b")["LookupAttributes"]]
    refused("InvalidLookupAttributesException", LookupAttributes=two)
    refused("InvalidEventCategoryException", EventCategory="insight")
    token = TRAIL.lookup_events(MaxResults=1)["NextToken"]
    try:
        OTHER.client("cloudtrail", config=CLIENT).lookup_events(NextToken=token)
    except botocore.exceptions.ClientError as error:
        assert error.response["Error"]["Code"] == "InvalidNextTokenException", error
    else:
        raise AssertionError("another account goes on with this one's token")
    kept("bad requests are refused by CloudTrail's own exceptions")

    stranger = OTHER.client("sts", config=CLIENT).get_caller_identity()
    statements = [
        {"Effect": "Allow", "Principal": {"AWS": f"arn:aws:iam::{account}:root"}, "Action": "kms:*", "Resource": "*"}
        for account in (ACCOUNT, stranger["Account"])
    ]
    document = json.dumps({"Version": "2012-10-17", "Statement": statements})
    own[0].put_key_policy(KeyId=key["KeyId"], Policy=document)
    used = id_of(other[0].encrypt(KeyId=key["Arn"], Plaintext=b"p"))
    seen = [event for event in looked_up(**by("EventName", "Encrypt")) if request_ids([event]) == [used]]
    record = json.loads(seen[0]["CloudTrailEvent"])
    assert "eventTime" in record and "additionalEventData" not in record, record
    identity = record["userIdentity"]
    assert identity["type"] == "AWSAccount" and identity["accountId"] == stranger["Account"], identity
    assert "arn" not in identity and "accessKeyId" not in identity and "Username" not in seen[0], seen
    own_view = looked_up(OTHER.client("cloudtrail", config=CLIENT), **by("EventName", "Encrypt"))
    assert used in request_ids(own_view)
    kept("the owner of a key sees that a stranger has used it, and the stranger's account alone")


{"all": everything, "without": without_a_node}[STEP]()
