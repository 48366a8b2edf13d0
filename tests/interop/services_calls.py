"""A service encrypts for its callers: by their keys or by its own, in their name, and nobody else does.

Usage: services_calls.py prepare FOLDER REGION
       services_calls.py use|blocked FOLDER REGION ENDPOINT
`prepare` makes the service's user and prints its ARN, for the nodes' configuration. `use` starts the object store of object_server.py as
that user, and stores and reads through an unmodified S3 client. Prints a line for each promise that was kept.
"""

import datetime
import json
import os
import pathlib
import subprocess
import sys
import time

import acting
import boto3
import botocore.auth
import botocore.awsrequest
import botocore.config
import botocore.exceptions
from aws_calls import CLIENT, allow, policy

STEP, FOLDER, REGION, *ENDPOINT = sys.argv[1:]
CREDENTIALS = pathlib.Path(FOLDER) / "service.json"
OWN, OPERATED = (boto3.Session(profile_name=f"{name}-{REGION}") for name in ("concord", "concord-2"))


def kept(promise):
    print(promise)


def prepare():
    iam = OPERATED.client("iam", config=CLIENT)
    user = iam.create_user(UserName="object-store")["User"]
    key = iam.create_access_key(UserName="object-store")["AccessKey"]
    CREDENTIALS.write_text(json.dumps({"AWS_ACCESS_KEY_ID": key["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"]}))
    print(user["Arn"])


def refused(call, code="AccessDenied", **arguments):
    """Whether a call is refused, by which code or a longer one."""
    try:
        call(**arguments)
    except botocore.exceptions.ClientError as error:
        found = error.response["Error"]["Code"]
        assert found.startswith(code), error
        return error.response["Error"]["Message"]
    raise AssertionError(f"{call} of {arguments} is not refused")


def acts(credentials, head):
    return acting.ask(ENDPOINT[0], REGION, credentials, head)


def signed_head(service, region=REGION, session=OWN):
    request = botocore.awsrequest.AWSRequest("GET", "http://objects.test/bucket/object")
    botocore.auth.S3SigV4Auth(session.get_credentials(), service, region).add_auth(request)
    headers = {"Host": "objects.test", **request.headers}
    return "\n".join(["GET /bucket/object", *(f"{name}: {value}" for name, value in headers.items())])


def use():
    (endpoint,) = ENDPOINT
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    environment.update(json.loads(CREDENTIALS.read_text()))
    program = pathlib.Path(__file__).with_name("object_server.py")
    server = subprocess.Popen(
        [sys.executable, "-B", program, FOLDER, REGION, endpoint], stdout=subprocess.PIPE, env=environment, text=True
    )
    try:
        port = int(server.stdout.readline())
        store_and_read(f"http://127.0.0.1:{port}")
    finally:
        server.kill()
        server.wait()
    only_with_a_proof(service())
    conditions_read_what_is_proved()
    (CREDENTIALS.parent / "caller").write_text(OWN.get_credentials().access_key)


def service():
    return botocore.credentials.Credentials(*json.loads(CREDENTIALS.read_text()).values())


def kms_for(session, **parameters):
    _, answer = acting.ask(ENDPOINT[0], REGION, service(), signed_head("s3", session=session), **parameters)
    return boto3.client("kms", region_name=REGION, endpoint_url=ENDPOINT[0], **acting.lent(answer))


def conditions_read_what_is_proved():
    iam, kms = (OWN.client(name, config=CLIENT) for name in ("iam", "kms"))
    key = kms.create_key()["KeyMetadata"]
    use, account = {"KeyId": key["Arn"], "Plaintext": b"p"}, key["AWSAccountId"]
    trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account}}
    role = iam.create_role(RoleName="reader", AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    begun = OWN.client("sts", config=CLIENT).assume_role(RoleArn=role, RoleSessionName="one")["Credentials"]
    session = boto3.Session(region_name=REGION, **{ours: begun[theirs] for theirs, ours in acting.PARAMETERS.items()})

    def only_if(condition):
        iam.put_role_policy(RoleName="reader", PolicyName="p", PolicyDocument=policy(allow("kms:*", Condition=condition)))

    source = {"SourceArn": "arn:aws:s3:::shop", "SourceAccount": account}
    told = {f"aws:{name}": value for name, value in source.items()}
    for name, value in {**told, "aws:CalledVia": "s3.amazonaws.com", "kms:ViaService": f"s3.{REGION}.amazonaws.com"}.items():
        only_if({"ForAnyValue:StringEquals": {name: value}})
        kms_for(session, **source).encrypt(**use)
        refused(session.client("kms", endpoint_url=ENDPOINT[0]).encrypt, **use)
    kept("conditions read the service and its source where a service acts, and nowhere else")

    issued = begun["Expiration"] - datetime.timedelta(hours=1)
    only_if({"DateGreaterThan": {"aws:TokenIssueTime": issued.strftime("%Y-%m-%dT%H:%M:%SZ")}})
    # Conditions read whole seconds.
    time.sleep(1)
    refused(kms_for(session).encrypt, **use)
    iam.delete_role_policy(RoleName="reader", PolicyName="p")
    iam.delete_role(RoleName="reader")
    assert acts(service(), signed_head("s3", session=session))[0] == 403
    kept("a session that was revoked, or whose role is gone, is not made new by a service")


def blocked():
    status, answer = acts(service(), signed_head("s3"))
    assert status == 403, answer


def store_and_read(store):
    kms = OWN.client("kms", config=CLIENT)
    own = kms.create_key(Description="a customer's")["KeyMetadata"]
    plain = botocore.config.Config(s3={"addressing_style": "path"}, request_checksum_calculation="when_required")
    s3 = OWN.client("s3", endpoint_url=store, config=plain)
    encrypted = {"Bucket": "shop", "ServerSideEncryption": "aws:kms"}
    by_service = s3.put_object(Key="by-service", Body=b"one", **encrypted)
    s3.put_object(Key="by-customer", Body=b"two", SSEKMSKeyId=own["Arn"], **encrypted)
    s3.put_object(Key="by-bucket", Body=b"three", SSEKMSKeyId=own["Arn"], BucketKeyEnabled=True, **encrypted)

    def read(name):
        return s3.get_object(Bucket="shop", Key=name)["Body"].read()

    assert [read("by-service"), read("by-customer"), read("by-bucket")] == [b"one", b"two", b"three"]
    kept("objects under a customer's key, a bucket key and the service's key read back")

    managed = kms.describe_key(KeyId="alias/aws/s3")["KeyMetadata"]
    assert managed["Arn"] == by_service["SSEKMSKeyId"] and managed["KeyManager"] == "AWS", managed
    assert own["KeyManager"] == "CUSTOMER"
    assert kms.get_key_rotation_status(KeyId=managed["KeyId"])["RotationPeriodInDays"] == 365
    key = {"KeyId": managed["KeyId"]}
    refused(kms.encrypt, Plaintext=b"p", **key)
    for manage, arguments in [
        (kms.disable_key, {}),
        (kms.schedule_key_deletion, {}),
        (kms.disable_key_rotation, {}),
        (kms.put_key_policy, {"Policy": json.dumps({"Version": "2012-10-17", "Statement": []})}),
        (kms.create_grant, {"GranteePrincipal": managed["Arn"].replace(":kms:", ":iam:"), "Operations": ["Decrypt"]}),
    ]:
        refused(manage, "", **key, **arguments)
    refused(kms.delete_alias, "", AliasName="alias/aws/s3")
    kept("the service's key can be looked at, used through the service alone, and managed by nobody")

    kms.disable_key(KeyId=own["KeyId"])
    for name in ("by-customer", "by-bucket"):
        assert "Disabled" in refused(s3.get_object, Bucket="shop", Key=name)
    assert read("by-service") == b"one"
    kms.enable_key(KeyId=own["KeyId"])
    assert read("by-customer") == b"two"
    kept("when the customer disables the key, reading stops at once")

    other = OPERATED.client("s3", endpoint_url=store, config=plain)
    refused(other.get_object, Bucket="shop", Key="by-customer")
    refused(other.get_object, Bucket="shop", Key="by-service")
    kept("the service opens nothing for a caller who may not use the key")

    trail = OWN.client("cloudtrail", config=CLIENT)
    attribute = [{"AttributeKey": "ResourceName", "AttributeValue": own["Arn"]}]
    events = trail.get_paginator("lookup_events").paginate(LookupAttributes=attribute)
    records = [json.loads(event["CloudTrailEvent"]) for page in events for event in page["Events"]]
    opened = [record for record in records if record["eventName"] == "Decrypt" and "errorCode" not in record]
    assert opened[0]["userIdentity"]["invokedBy"] == "s3.amazonaws.com", opened[0]
    assert opened[0]["userIdentity"]["userName"] == "administrator", opened[0]
    context = {"aws:s3:arn": "arn:aws:s3:::shop/by-customer"}
    assert opened[0]["requestParameters"]["encryptionContext"] == context, opened[0]
    kept("the owner sees in the trail what the service did, for whom, and for which object")


def only_with_a_proof(credentials):
    good = signed_head("s3")
    status, answer = acts(credentials, good)
    assert status == 200, answer
    for what, (who, head) in {
        "nobody's service": (OWN.get_credentials(), good),
        "another service": (credentials, signed_head("ec2")),
        "another region": (credentials, signed_head("s3", "eu-west-1")),
        "another request": (credentials, good.replace("/bucket/object", "/bucket/other")),
        "no request": (credentials, "GET /"),
    }.items():
        status, answer = acts(who, head)
        assert status == 403 and "AccessDenied" in answer, (what, status, answer)
    date = next(line for line in good.splitlines() if line.lower().startswith("x-amz-date"))
    old = (datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(minutes=20)).strftime("%Y%m%dT%H%M%SZ")
    status, answer = acts(credentials, good.replace(date, f"X-Amz-Date: {old}"))
    assert status == 403, answer
    kept("without a fresh request that the caller has signed for the service, nobody acts for anybody")

    lent = acting.lent(acts(credentials, good)[1])
    session = boto3.Session(region_name=REGION, **lent)
    refused(session.client("iam", endpoint_url=ENDPOINT[0]).list_users)
    refused(session.client("kms", endpoint_url=ENDPOINT[0]).create_key)
    refused(session.client("cloudtrail", endpoint_url=ENDPOINT[0]).lookup_events)
    kept("what a service was lent uses keys and does nothing else")


{"prepare": prepare, "use": use, "blocked": blocked}[STEP]()
