"""Sends KMS and STS requests with the headers of each AWS SDK, ExAws and jsign, and checks the responses.

Usage: sdk_request_forms.py REGION

The forms of C++, Go, Java 1 and Ruby 3 follow the traffic of the programs in sdks/. The others follow the
clients' source code. The program prints the name of each form that passes.
"""

import hashlib
import json
import sys
import uuid
from dataclasses import dataclass, replace
from email.utils import parsedate_to_datetime
from xml.etree import ElementTree

import http_wire as wire

API_VERSIONS = {"kms": "2014-11-01", "sts": "2011-06-15"}
STS_NAMESPACE = {"": "https://sts.amazonaws.com/doc/2011-06-15/"}
FORM_WITHOUT_CHARSET = "application/x-www-form-urlencoded"


@dataclass(frozen=True)
class Form:
    """The headers of one SDK, as names separated by spaces.

    Every SDK also signs Host, X-Amz-Date and, for KMS, X-Amz-Target.
    """

    signed: str
    unsigned: str
    signed_only_for_kms: str = ""
    empty: str = ""
    sts_content_type: str = wire.FORM
    lower_case_names: bool = False
    upper_case_id: bool = False
    signs_token: bool = True


FORMS = {
    "C++": Form(
        signed="amz-sdk-invocation-id amz-sdk-request content-length content-type x-amz-api-version "
        "x-amz-content-sha256",
        unsigned="accept expect user-agent",
        sts_content_type=FORM_WITHOUT_CHARSET,
        lower_case_names=True,
        upper_case_id=True,
    ),
    "Go 1": Form(signed="Content-Length Content-Type", unsigned="Accept-Encoding User-Agent"),
    "Go 2": Form(
        signed="Amz-Sdk-Invocation-Id Amz-Sdk-Request Content-Length Content-Type",
        unsigned="Accept-Encoding User-Agent",
        sts_content_type=FORM_WITHOUT_CHARSET,
    ),
    "Java 1": Form(
        signed="amz-sdk-invocation-id amz-sdk-request amz-sdk-retry User-Agent",
        signed_only_for_kms="Content-Length Content-Type",
        unsigned="Connection X-Amzn-Trace-Id",
    ),
    "Java 2": Form(
        signed="amz-sdk-invocation-id amz-sdk-request Content-Length Content-Type x-amz-content-sha256",
        unsigned="Connection Expect User-Agent X-Amzn-Trace-Id",
    ),
    ".NET with a signed user agent": Form(
        signed="Content-Type User-Agent x-amz-api-version X-Amz-Content-SHA256",
        unsigned="amz-sdk-invocation-id amz-sdk-request Content-Length",
    ),
    ".NET with unsigned user agents": Form(
        signed="Content-Type x-amz-api-version X-Amz-Content-SHA256",
        unsigned="amz-sdk-invocation-id amz-sdk-request Content-Length User-Agent x-amz-user-agent",
    ),
    "PHP 2": Form(signed="", unsigned="Content-Length Content-Type User-Agent"),
    "PHP 3": Form(
        signed="X-Amz-User-Agent",
        unsigned="aws-sdk-invocation-id aws-sdk-retry Content-Length Content-Type User-Agent",
        empty="X-Amz-User-Agent",
        sts_content_type=FORM_WITHOUT_CHARSET,
    ),
    "Ruby 2 and 3": Form(
        signed="Content-Type X-Amz-Content-Sha256",
        unsigned="Accept Accept-Encoding Content-Length User-Agent",
        empty="Accept-Encoding",
    ),
    "ExAws": Form(
        signed="content-type x-amz-content-sha256",
        unsigned="content-length user-agent",
        empty="x-amz-content-sha256",
        lower_case_names=True,
    ),
    "jsign": Form(signed="Content-Type User-Agent", unsigned="Accept Connection Content-Length", signs_token=False),
}


def header_values(form, request):
    """Returns the value of every header that an SDK may send, by its name in lower case."""
    invocation = uuid.uuid4()
    return {
        "accept": "*/*",
        "accept-encoding": "gzip",
        "amz-sdk-invocation-id": str(invocation).upper() if form.upper_case_id else str(invocation),
        "amz-sdk-request": "attempt=1; max=3",
        "amz-sdk-retry": "0/0/500",
        "aws-sdk-invocation-id": invocation.hex,
        "aws-sdk-retry": "0/0",
        "connection": "Keep-Alive",
        "content-length": str(len(request.body)),
        "content-type": wire.JSON if request.service == "kms" else form.sts_content_type,
        "expect": "100-continue",
        "host": request.caller.authority,
        "user-agent": "aws-sdk/1.0 ua/2.1 os/linux#6.1 m/D,Z",
        "x-amz-api-version": API_VERSIONS[request.service],
        "x-amz-content-sha256": hashlib.sha256(request.body).hexdigest(),
        "x-amz-date": request.date,
        "x-amz-target": wire.TARGET + request.operation,
        "x-amz-user-agent": "aws-sdk/1.0",
        "x-amzn-trace-id": "Root=1-5759e988-bd862e3fe1be46a994272793",
    } | dict.fromkeys(form.empty.lower().split(), "")


def encode_head(form, request, token=None):
    """Returns the request line and the headers, signed and spelled as the SDK does."""
    signed = ["Host", "X-Amz-Date", *form.signed.split()]
    unsigned = form.unsigned.split()
    if request.service == "kms":
        signed += ["X-Amz-Target", *form.signed_only_for_kms.split()]
    else:
        unsigned += form.signed_only_for_kms.split()
    if token:
        (signed if form.signs_token else unsigned).append("X-Amz-Security-Token")
    values = header_values(form, request) | {"x-amz-security-token": token}
    request.headers = [(name, values[name.lower()]) for name in signed + unsigned]
    request.signed = sorted(name.lower() for name in signed)
    request.add("Authorization", request.sign().authorization)
    request.authorization = ""
    if form.lower_case_names:
        request.headers = [(name.lower(), value) for name, value in request.headers]
    return request.head(framing=False)


def exchange(connection, form, request, status, token=None, sent_body=None):
    """Sends a request, and checks the status and the headers that the SDKs read."""
    connection.send(encode_head(form, request, token))
    if "expect" in form.unsigned.lower().split():
        assert connection.answer(interim=True).status == 100
    connection.send(sent_body or request.body)
    answer = connection.answer()
    assert answer.status == status, answer
    assert answer.headers["content-type"] == (wire.JSON if request.service == "kms" else "text/xml"), answer
    assert uuid.UUID(answer.headers["x-amzn-requestid"]), answer
    # The SDKs correct their clocks from this header.
    assert parsedate_to_datetime(answer.headers["date"]), answer
    return answer


def check_kms(connection, caller, form):
    def call(operation, status=200, **members):
        request = wire.Request(caller, json.dumps(members).encode(), operation)
        return exchange(connection, form, request, status).json()

    # The description keeps the signatures of similar forms distinct, so that none counts as a replay.
    key = call("CreateKey", Description=str(uuid.uuid4()), MultiRegion=True)["KeyMetadata"]
    assert isinstance(key["CreationDate"], int | float), key

    # Version 4 of the SDK for .NET returns null for an omitted list or Boolean.
    assert key["MultiRegionConfiguration"]["ReplicaKeys"] == [], key
    listings = {"ListAliases": "Aliases", "ListGrants": "Grants", "ListResourceTags": "Tags"}
    for operation, member in listings.items():
        page = call(operation, KeyId=key["KeyId"])
        assert page == {member: [], "Truncated": False}, page

    error = call("DescribeKey", status=400, KeyId="alias/missing")
    assert error["__type"] == "NotFoundException" and error["message"], error


def check_sts(connection, caller, form):
    def call(action, status, root, paths):
        body = f"Action={action}&Version={API_VERSIONS['sts']}".encode()
        answer = exchange(connection, form, wire.Request(caller, body, service="sts"), status)
        document = ElementTree.fromstring(answer.body)
        assert document.tag.endswith("}" + root), answer
        for path in paths:
            assert document.findtext(path, namespaces=STS_NAMESPACE), (path, answer)

    identity = [f"GetCallerIdentityResult/{member}" for member in ("Account", "Arn", "UserId")]
    call("GetCallerIdentity", 200, "GetCallerIdentityResponse", [*identity, "ResponseMetadata/RequestId"])
    # This call fails because it names no role.
    call("AssumeRole", 400, "ErrorResponse", ["Error/Type", "Error/Code", "Error/Message", "RequestId"])


def start_session(connection, caller, form):
    """Returns the caller and the token of a new session."""
    body = f"Action=GetSessionToken&Version={API_VERSIONS['sts']}".encode()
    document = ElementTree.fromstring(exchange(connection, form, wire.Request(caller, body, service="sts"), 200).body)
    access_key, secret, token = (
        document.findtext(f".//{member}", namespaces=STS_NAMESPACE)
        for member in ("AccessKeyId", "SecretAccessKey", "SessionToken")
    )
    return wire.Caller(caller.region, caller.host, caller.port, access_key, secret), token


def check_session(caller, form):
    """A session works, but not with a changed body, another session's token, or no token."""
    # The node rejects a wrong token before it asks for the body.
    form = replace(form, unsigned=" ".join(name for name in form.unsigned.split() if name.lower() != "expect"))
    with wire.Connection(caller) as connection:
        session, token = start_session(connection, caller, form)
        _, other_token = start_session(connection, caller, form)

    def call(status, token, sent_body=None):
        request = wire.Request(session, b'{"NumberOfBytes":16}', "GenerateRandom")
        with wire.Connection(caller) as connection:
            return exchange(connection, form, request, status, token, sent_body).json()

    assert call(200, token)["Plaintext"]
    assert call(400, token, b'{"NumberOfBytes":32}')["__type"] == "InvalidSignatureException"
    assert call(400, other_token)["__type"] == "UnrecognizedClientException"
    assert call(400, None)["__type"] == "UnrecognizedClientException"


def main(region):
    caller = wire.caller(region)
    for name, form in FORMS.items():
        try:
            with wire.Connection(caller) as connection:
                check_kms(connection, caller, form)
                check_sts(connection, caller, form)
            check_session(caller, form)
        except Exception as error:
            error.add_note(f"The request had the form of {name}.")
            raise
        print(name)


if __name__ == "__main__":
    main(sys.argv[1])
