"""Checks examples/read_backup.py in the guide's folder. `prepare` needs the cluster, and `check` does not."""

import hmac
import io
import json
import os
import subprocess
import sys
from base64 import b64decode, b64encode
from pathlib import Path

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import mldsa, padding
from kyber_py.ml_kem import ML_KEM_768

from cases import run_all
from waiting import until

TESTS = Path(__file__).parent.parent
sys.path.append(str(TESTS.parent / "examples"))
import read_backup

BACKUP = "us-east-1.backup"
CONTEXT = {"z": "last", "é": "ü", "A": "first"}
READABLE = ["ordinary", "multi", "imported", "rotated", "newer"]
EXPORTED = {
    "release": "ECC_NIST_P256 --usage SIGN_VERIFY",
    "edwards": "ECC_NIST_EDWARDS25519 --usage SIGN_VERIFY",
    "rsa": "RSA_2048 --usage ENCRYPT_DECRYPT",
    "dsa": "ML_DSA_65 --usage SIGN_VERIFY",
    "kem": "ML_KEM_768 --usage ENCAPSULATE_DECAPSULATE",
}


def kmsctl(line, stdin=""):
    done = subprocess.run(["kmsctl", *line.split()], input=stdin, capture_output=True, text=True)
    assert done.returncode == 0, (line, done.stderr)
    return done.stdout


def create(name, options=""):
    key = json.loads(kmsctl(f"keys create {options} --output json"))["KeyMetadata"]["KeyId"]
    kmsctl(f"aliases create alias/{name} {key}")
    return key


def describe(key, region="us-east-1"):
    return json.loads(kmsctl(f"-c {region} keys describe {key} --output json"))["KeyMetadata"]


def encrypt(name, key):
    item = json.dumps({"Id": name, "Plaintext": name, "EncryptionContext": CONTEXT})
    kmsctl(f"batch encrypt {key} --text --out {name}.jsonl", item)
    return key


def lines(*names):
    return "".join(Path(f"{name}.jsonl").read_text() for name in names)


def create_imported(name):
    key = create(name, "--origin EXTERNAL")
    options = "--wrapping-algorithm RSAES_OAEP_SHA_256 --wrapping-key-spec RSA_2048"
    kmsctl(f"import parameters {key} {options} --public-key-out {name}.pub --token-out {name}.token")
    wrapped = public_key(name).encrypt(os.urandom(32), padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None))
    kmsctl(f"import material {key} --token {name}.token --encrypted-material - --no-expiry", b64encode(wrapped).decode())
    return key


def public_key(name):
    return serialization.load_pem_public_key(Path(f"{name}.pub").read_bytes())


def prepare():
    ordinary = encrypt("ordinary", create("ordinary"))
    multi = encrypt("multi", create("multi", "--replica eu-west-1"))
    encrypt("imported", create_imported("imported"))
    kmsctl(f"import delete {encrypt('deleted', create_imported('deleted'))} --yes")
    encrypt("outside", create("outside", "--custom-key-store-id outside --xks-key-id one"))
    for name, spec in EXPORTED.items():
        kmsctl(f"public-key {create(name, f'--spec {spec}')} --out {name}.pub")
    mac = create("mac", "--spec HMAC_256 --usage GENERATE_VERIFY_MAC")
    kmsctl(f"mac generate {mac} --algorithm HMAC_SHA_256 --out mac", "message")
    until("the copy", lambda: describe(ordinary)["OutageProtection"] == "protected", ())
    until("the replica", lambda: describe(multi, "eu-west-1")["Enabled"], AssertionError)
    kmsctl("-c eu-west-1 backup create --out partner.backup")
    kmsctl("-c eu-west-1 seal add other --provider shamir --shares-out partner-shares")

    kmsctl("backup create --out old.backup")
    Path("old.key").write_bytes(Path("../us-east-1/root.key").read_bytes())
    first = describe(ordinary)["CurrentKeyMaterialId"]
    kmsctl(f"rotation rotate-now {ordinary}")
    kmsctl("region rotate-wrapping-key")
    kmsctl("seal rotate --key-file-out new.key --yes")
    kmsctl("seal rotate --resume --key-file new.key")
    until("the rotation", lambda: describe(ordinary)["CurrentKeyMaterialId"] != first, ())
    encrypt("rotated", ordinary)
    encrypt("newer", create("newer"))
    Path("encrypted.jsonl").write_text(lines(*READABLE))


def shares(folder="shares"):
    return [f"--share-file={path}" for path in sorted(Path(folder).iterdir())]


def run(*arguments, stdin=""):
    command = [sys.executable, "read_backup.py", *arguments]
    return subprocess.run(command, input=stdin, capture_output=True, text=True)


def outcomes(output):
    results = map(json.loads, output.splitlines())
    return [result.get("ErrorMessage") or b64decode(result["Plaintext"]).decode() for result in results]


def load(backup=BACKUP, root_key="new.key"):
    with open(backup, "rb") as file:
        return read_backup.Backup(file, read_backup.parse_root_key_file(Path(root_key).read_bytes()))


def error_of(function, *arguments):
    try:
        function(*arguments)
    except read_backup.ReadError as error:
        return str(error)
    raise AssertionError(f"{function.__name__} succeeded")


def guide_yields_the_plaintexts_and_the_private_key():
    assert outcomes(lines("decrypted")) == READABLE
    private = serialization.load_pem_private_key(Path("release.pem").read_bytes(), None)
    assert private.public_key() == public_key("release")


def partner_backup_opens_replicas_and_protected_copies():
    done = run("partner.backup", *shares("partner-shares")[2:], "decrypt", stdin=lines("ordinary", "multi"))
    assert done.returncode == 0 and outcomes(done.stdout) == ["ordinary", "multi"], done


def exported_secrets_match_their_keys():
    Path("both.key").write_bytes(Path("old.key").read_bytes() + b"\n" + Path("new.key").read_bytes())
    export = load(root_key="both.key").export
    for name in ["edwards", "rsa"]:
        assert serialization.load_pem_private_key(export(f"alias/{name}").encode(), None).public_key() == public_key(name)
    assert hmac.digest(b64decode(export("alias/mac")), b"message", "sha256") == b64decode(Path("mac").read_text())
    assert mldsa.MLDSA65PrivateKey.from_seed_bytes(b64decode(export("alias/dsa"))).public_key() == public_key("dsa")
    pair, (secret, ciphertext) = b64decode(export("alias/kem")), public_key("kem").encapsulate()
    assert ML_KEM_768.decaps(pair[:2400], ciphertext) == secret and pair[2400:] == public_key("kem").public_bytes_raw()
    assert "use `decrypt`" in error_of(export, "alias/ordinary")
    assert "not in this backup" in error_of(export, "alias/absent")


def each_line_fails_alone_with_its_reason():
    expected = {
        lines("newer"): "is not in this backup",
        lines("rotated"): "is newer than this backup",
        lines("deleted"): "was deleted, had expired",
        lines("outside"): "custom key store",
        lines("ordinary").replace("first", "other"): "encryption context is wrong",
        lines("ordinary").replace('"first"', "1"): "object of strings",
        '{"CiphertextBlob": "AQEA"}\n': "not a ciphertext",
        "{}\n": "no CiphertextBlob",
        "[]\n": "not a JSON object",
        "{\n": "not JSON",
        lines("ordinary"): "ordinary",
    }
    done = run("old.backup", "--root-key-file=old.key", "decrypt", stdin="".join(expected))
    assert done.returncode == 1 and "10 of the lines failed" in done.stderr, done
    for words, outcome in zip(expected.values(), outcomes(done.stdout), strict=True):
        assert words in outcome, (words, outcome)


def wrong_secrets_are_explained_but_never_shown():
    share = min(Path("shares").iterdir()).read_text().split()[-1]
    Path("mistyped").write_text(share[:-1] + ("0" if share[-1] != "0" else "1"))
    for options, words in [
        (shares()[:1] * 2, "got 1, but need 2"),
        (shares("partner-shares"), "needs root key"),
        (shares() + shares("partner-shares"), "different sets"),
        (["--share-file=mistyped"], "share 1 is incomplete or mistyped"),
        ([share], "pass shares in files"),
        (["--root-key-file=old.key"], "needs root key"),
        (["--root-key-file=mistyped"], "another kind of file"),
    ]:
        done = run(BACKUP, *options, "list")
        assert done.returncode == 1 and not done.stdout and words in done.stderr and share[-40:-20] not in done.stderr, done


def truncated_or_altered_backup_is_rejected():
    data, roots = Path(BACKUP).read_bytes(), read_backup.parse_root_key_file(Path("new.key").read_bytes())
    for offset in [*range(80), *range(80, len(data), 997), *range(len(data) - 100, len(data))]:
        assert "truncated" in error_of(read_backup.Backup, io.BytesIO(data[:offset]), roots)
        altered = data[:offset] + bytes([data[offset] ^ 1]) + data[offset + 1 :]
        error_of(read_backup.Backup, io.BytesIO(altered), roots)


def unknown_fields_of_every_wire_type_are_skipped():
    unknown = b"\xf8\x7f\x01" + b"\xf9\x7f" + bytes(8) + b"\xfa\x7f\x01\xff" + b"\xfd\x7f" + bytes(4)
    assert read_backup.Message(unknown + b"\x0a\x02id").blob(1) == b"id"


def released_backup_opens():
    folder = TESTS / "backups/format-1"
    backup = load(folder / "region.backup", folder / "root.key")
    for name in ["first.sealed", "rotated.sealed"]:
        assert backup.decrypt((folder / name).read_bytes(), {}) == b"kept"


def check():
    run_all(
        [
            guide_yields_the_plaintexts_and_the_private_key,
            partner_backup_opens_replicas_and_protected_copies,
            exported_secrets_match_their_keys,
            each_line_fails_alone_with_its_reason,
            wrong_secrets_are_explained_but_never_shown,
            truncated_or_altered_backup_is_rejected,
            unknown_fields_of_every_wire_type_are_skipped,
            released_backup_opens,
        ]
    )


if __name__ == "__main__":
    {"prepare": prepare, "check": check}[sys.argv[1]]()
