"""The steps of a move that decide whether a key may be deleted in AWS. Usage: leaving_aws.py STEP...

They continue those of moving_in.py. VAULT_LISTEN is a free address.
"""

import contextlib
import json
import os
import subprocess
import sys
import urllib.request
import uuid
from base64 import b64encode
from pathlib import Path

from aws_calls import REFUSAL, refused
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding
from moving_in import (
    ACCOUNT,
    CONTEXT,
    DENIED,
    EU,
    INVALID,
    RETRYABLE,
    SOURCE,
    US,
    batch,
    client,
    create,
    credentials,
    decrypt,
    expect,
    main,
    old,
    outcomes,
    report,
    run,
    saved,
    source_in,
    take_calls,
    url,
)
from previous_kms import CHECKS, PUBLIC_KEY
from waiting import until

DER = serialization.Encoding.DER
VAULT_LOG = Path("vault.log")
VAULT_CONFIG = """
disable_mlock = true
storage "file" {{ path = "vault-data" }}
listener "tcp" {{
  address     = "{listen}"
  tls_disable = true
}}
seal "awskms" {{
  kms_key_id = "alias/vault"
  region     = "us-east-1"
  endpoint   = "{endpoint}"
}}
"""


@contextlib.contextmanager
def vault_running(at=US):
    Path("vault.hcl").write_text(VAULT_CONFIG.format(listen=os.environ["VAULT_LISTEN"], endpoint=url(at)))
    key = credentials(None)
    environment = os.environ | {"AWS_ACCESS_KEY_ID": key.access_key, "AWS_SECRET_ACCESS_KEY": key.secret_key}
    command = ["vault", "server", "-config", "vault.hcl"]
    with VAULT_LOG.open("w") as log, subprocess.Popen(command, stdout=log, stderr=log, env=environment) as server:
        try:
            yield
        except Exception:
            print(VAULT_LOG.read_text(), file=sys.stderr)
            raise
        finally:
            server.kill()


def vault(path, body=None):
    headers = {"X-Vault-Token": saved["vault init"]["root_token"]} if "vault init" in saved else {}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://{os.environ['VAULT_LISTEN']}/v1/{path}", data, headers)
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.loads(response.read() or "{}")


def await_vault_secret():
    until("Vault to unseal", lambda: vault("cubbyhole/trial")["data"] == {"password": "hunter2"}, OSError)


def key_id(name):
    return saved[name].split("/")[1]


def await_warning(words):
    until(f"status to say {words!r}", lambda: words in run("kmsctl --output json status", None), ())


def status_is_clear():
    text = run("kmsctl --output json status", None)
    assert '"Problems"' in text and "migration_impaired" not in text, text
    return True


def await_clear_status():
    until("the warning to end", status_is_clear, AssertionError)


def adopted(name):
    return next(key for key in report("migrate status")["Keys"] if key["Arn"] == saved[name])


def failed_callers(key_or_account, since=""):
    return [row["Principal"].split("/")[1] for row in key_or_account["FailedAttempts"] if row["LastFailedAt"] >= since]


def private_der(key):
    return key.private_bytes(DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())


def import_private_key(arn, private_key):
    parameters = client().get_parameters_for_import(KeyId=arn, WrappingAlgorithm="RSAES_OAEP_SHA_256", WrappingKeySpec="RSA_2048")
    wrapping_key = serialization.load_der_public_key(parameters["PublicKey"])
    wrapped = wrapping_key.encrypt(private_key, padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None))
    client().import_key_material(
        KeyId=arn, ImportToken=parameters["ImportToken"], EncryptedKeyMaterial=wrapped, ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE"
    )


def store_vault_and_signing_key():
    create("vault")
    with vault_running(SOURCE):
        until("Vault to start", lambda: vault("sys/seal-status"), OSError)
        saved["vault init"] = vault("sys/init", {"recovery_shares": 1, "recovery_threshold": 1})
        until("Vault to store a secret", lambda: vault("cubbyhole/trial", {"password": "hunter2"}) == {}, OSError)

    signing = client(SOURCE).create_key(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY", Origin="EXTERNAL")
    saved["signing"] = signing["KeyMetadata"]["Arn"]
    key = ec.generate_private_key(ec.SECP256R1())
    saved["private key"] = private_der(key)
    PUBLIC_KEY.write_bytes(key.public_key().public_bytes(DER, serialization.PublicFormat.SubjectPublicKeyInfo))
    take_calls()


def only_the_old_private_key_is_imported():
    wrong = private_der(ec.generate_private_key(ec.SECP256R1()))
    message = refused("IncorrectKeyMaterialException", import_private_key, arn=saved["signing"], private_key=wrong)
    assert "had in the previous KMS" in message, message
    import_private_key(saved["signing"], saved["private key"])
    until("the public key", lambda: expect(client().get_public_key(KeyId=saved["signing"])["PublicKey"], PUBLIC_KEY.read_bytes()), REFUSAL)

    # The plans of release 0.5.0 have no public keys.
    planned = next(key for key in json.loads(Path("plan.json").read_text())["Keys"] if key["Arn"] == saved["signing"])
    del planned["PublicKey"]
    planned["Arn"] = f"arn:aws:kms:{US}:{ACCOUNT}:key/{uuid.uuid4()}"
    Path("unchecked.json").write_text(json.dumps({"Keys": [planned]}))
    assert "the plan has no PublicKey" in run("kmsctl migrate apply unchecked.json")
    import_private_key(planned["Arn"], wrong)


def stray_ciphertext_fails_alone():
    await_clear_status()
    create("stray")
    lines = [{"CiphertextBlob": b64encode(old(name)).decode(), "EncryptionContext": CONTEXT} for name in ["stray", "app"]]
    Path("stray.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    with source_in(f"{DENIED} {key_id('stray')}"):
        assert "detail" not in refused(DENIED, client().decrypt, CiphertextBlob=old("stray"))
        expect(batch("BatchDecrypt", [old("stray"), old("app")]), [DENIED, b"app"])
        take_calls()
        run("kmsctl batch decrypt --in stray.jsonl --out stray.out", 11)
        # Neither line was retried.
        expect(take_calls(), ["Decrypt"] * 2)
        status_is_clear()


def refused_key_is_reported():
    await_clear_status()
    with source_in(f"{DENIED} {key_id('vault')}"):
        # A refused ciphertext of another key would do as well. It only saves waiting for the hourly check.
        expect(decrypt(old("vault")), DENIED)
        await_warning(f"refuses key {key_id('vault')}")
        assert "a detail for operators" in run("kmsctl --output json status", None)
        until("the checks", lambda: [adopted(name)["PreviousKmsAccess"] for name in ["vault", "app"]] == ["Refused", "Allowed"], ())
        assert f"The previous KMS refuses {saved['vault']}" in run("kmsctl migrate status")

        # Nobody needs a paused key, so it may be deleted in AWS while the others remain.
        run(f"kmsctl migrate pause {ACCOUNT} --key {key_id('vault')}")
        await_clear_status()

        # Once AWS refuses the key, an attempt that does not name it cannot be attributed to it.
        expect(decrypt(old("vault"), user="clerk"), DENIED)
        await_warning("user/clerk has needed the previous KMS while reading through is paused")
    expect((outcomes("vault", user="clerk"), outcomes("app")), ({DENIED}, {b"app"}))
    until("the attempt", lambda: failed_callers(adopted("vault")) == ["clerk"], ())
    run(f"kmsctl migrate resume {ACCOUNT}")
    expect(decrypt(old("vault")), b"vault")

    # Each of the two nodes leaves half a second between its checks for one region.
    checks = [line.split() for line in CHECKS.read_text().splitlines()]
    times = sorted(float(time) for time, arn in checks if US in arn)
    assert len(times) > 2 and all(third - first >= 0.5 for first, third in zip(times, times[2:], strict=False)), times


def failed_attempts_are_recorded():
    with source_in(f"DisabledException {key_id('multi')}"):
        expect(decrypt(old("multi"), user="clerk", KeyId="alias/multi"), DENIED)
        expect(decrypt(old("multi"), user="clerk"), DENIED)
    until("the attempt with a key", lambda: failed_callers(adopted("multi")) == ["clerk"], ())
    until("the attempt without one", lambda: "clerk" in failed_callers(report("migrate status")["Accounts"][0]), IndexError)
    assert "Attempts that named no key have failed" in run("kmsctl migrate status")


def stand_in_pauses_on_its_own():
    run(f"kmsctl -c {EU} migrate pause {ACCOUNT} --partner {US}")
    expect((decrypt(old("app"), EU), decrypt(old("multi"), EU, region=EU)), (RETRYABLE, b"multi"))


def stand_in_is_part_of_the_status():
    await_warning("is paused, unlike in that region")
    stand_in = report("migrate status")["StandIns"][0]
    assert next(key for key in stand_in["Keys"] if key["Arn"] == saved["app"])["Readers"], stand_in
    run(f"kmsctl migrate resume {ACCOUNT}")
    expect(decrypt(old("app"), EU), b"app")


def trial_finds_that_vault_needs_aws():
    assert "has no adopted key" in run("kmsctl migrate pause 444455556666", None)
    assert "has no adopted symmetric key" in run(f"kmsctl migrate pause {ACCOUNT} --key {key_id('stray')}", None)
    assert f"paused in {US} and {EU}" in run(f"kmsctl migrate pause {ACCOUNT}")
    await_clear_status()

    with vault_running():
        until("Vault to fail", lambda: "kmsctl migrate resume" in VAULT_LOG.read_text(), ())
    await_warning("user/administrator has needed the previous KMS while reading through is paused")
    account = report("migrate status")["Accounts"][0]
    expect(failed_callers(account, since=account["PausedAt"]), ["administrator"])


def pause_survives_a_restart():
    take_calls()
    expect(outcomes("app"), {DENIED})
    assert outcomes("app", EU) <= {DENIED, RETRYABLE}
    expect(take_calls(), [])


def vault_rewraps_its_keys():
    with vault_running():
        await_vault_secret()
        assert "upgrading stored keys" in VAULT_LOG.read_text()


def vault_unseals_and_accepts_its_recovery_key():
    with vault_running():
        await_vault_secret()
        nonce = vault("sys/generate-root/attempt", {})["nonce"]
        assert vault("sys/generate-root/update", {"nonce": nonce, "key": saved["vault init"]["recovery_keys"][0]})["complete"]


def missing_section_warns_without_a_pause():
    # The guide's commands have paused only one region, but the other has read through for its replica.
    await_warning(f"[[previous_kms]] is missing for account {ACCOUNT} in {EU}, although")
    run(f"kmsctl -c {EU} migrate pause {ACCOUNT}")
    await_clear_status()

    expect(decrypt(old("secret")), INVALID)
    await_warning("has needed the previous KMS while reading through is paused")


def pause_needs_no_approval_and_names_a_missing_stand_in():
    for command in ["pause", "resume"]:
        error = run(f"kmsctl --timeout 2s migrate {command} {ACCOUNT}", 5)
        assert f"{command}d in {US}, but not at every stand-in" in error, error
    assert f"the callers that the stand-in {EU} has served are missing" in run("kmsctl --timeout 2s migrate status")


if __name__ == "__main__":
    main(globals())
