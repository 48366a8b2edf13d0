"""moto's server in the place of AWS KMS, with small pages and with faults. Usage: previous_kms.py PORT

The file `source.mode` selects a fault, and `source.calls` gets the name of each operation. A mode of the form
`EXCEPTION KEY_ID` affects only that key. Dry runs, which moto lacks, go to `source.checks` instead, with their times.
"""

import io
import itertools
import json
import logging
import os
import sys
import time
import uuid
from base64 import b64decode, b64encode
from pathlib import Path

MODE, CALLS, CHECKS = Path("source.mode"), Path("source.calls"), Path("source.checks")
# moto cannot import a private key, so this file has the public key of the one that a test pretends to have imported.
PUBLIC_KEY = Path("source.public_key")
# Some of AWS's ciphertexts begin like this, which is also a valid header of Concord's.
AMBIGUOUS = bytes([1, 1, 1, 0, 0x78]) + bytes(130)


def serve(port):
    os.environ["MOTO_ACCOUNT_ID"] = "111122223333"
    from moto.kms import models, responses
    from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
    from werkzeug.serving import make_server

    # moto's own ids of multi-Region keys have hyphens, unlike those of AWS.
    models.generate_key_id = lambda multi_region=False: f"mrk-{uuid.uuid4().hex}" if multi_region else str(uuid.uuid4())
    validate = responses.KmsResponse._validate_cmk_id
    responses.KmsResponse._validate_cmk_id = lambda self, key: validate(self, f"arn::key/{key}" if key.startswith("mrk-") else key)
    moto, counter = DomainDispatcherApplication(create_backend_app), itertools.count()

    def application(environ, start_response):
        operation = environ["HTTP_X_AMZ_TARGET"].split(".")[1]
        request = json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"])))
        blob = b64decode(request.get("CiphertextBlob", ""))
        is_check = request.get("DryRun") and request.get("DryRunModifiers") == ["IGNORE_CIPHERTEXT"]
        if is_check:
            with CHECKS.open("a") as checks:
                checks.write(f"{time.monotonic()} {request['KeyId']}\n")
        elif blob != b"probe":
            with CALLS.open("a") as calls:
                calls.write(operation + "\n")
        while (mode := MODE.read_text()) == "hang":
            time.sleep(0.05)
        if mode == "slow":
            time.sleep(1.05)
        if mode == "ignore key":
            request.pop("KeyId", None)
        if mode == "busy" and next(counter) % 20 == 0:
            mode = "ThrottlingException"
        exception, _, key_id = mode.partition("Exception ")
        # moto's ciphertexts contain the id of their key.
        if key_id and (key_id in request.get("KeyId", "") or key_id.encode() in blob):
            mode = exception + "Exception"
        if is_check and not mode.endswith("Exception"):
            mode = "DryRunOperationException"
        if mode.endswith("Exception"):
            start_response("400 Bad Request", [])
            return [json.dumps({"__type": mode, "message": "a detail for operators"}).encode()]
        if operation == "GetPublicKey":
            start_response("200 OK", [])
            return [json.dumps({"PublicKey": b64encode(PUBLIC_KEY.read_bytes()).decode()}).encode()]
        if operation.startswith("List"):
            request["Limit"] = 7
        if blob:
            request["CiphertextBlob"] = b64encode(blob.removeprefix(AMBIGUOUS)).decode()
        body = json.dumps(request).encode()
        return moto({**environ, "wsgi.input": io.BytesIO(body), "CONTENT_LENGTH": str(len(body))}, start_response)

    MODE.write_text("")
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    make_server("127.0.0.1", port, application, threaded=True).serve_forever()


if __name__ == "__main__":
    serve(int(sys.argv[1]))
