#!/usr/bin/env python3
"""Decrypts data and exports keys from a backup of Concord KMS, without Concord.

Needs Python 3.11 and the package `cryptography`. docs/reference/formats.md specifies the formats and field
numbers, and docs/guides/migration.md has examples. Policies and key states do not apply, and nothing is
audited. Python neither erases secrets from memory nor computes in constant time, so use a trusted machine.
"""

import argparse
import base64
import hashlib
import hmac
import itertools
import json
import re
import struct
import sys
import textwrap
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import BinaryIO

from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

SPEC_NAMES = """SYMMETRIC_DEFAULT RSA_2048 RSA_3072 RSA_4096 ECC_NIST_P256 ECC_NIST_P384 ECC_NIST_P521
    ECC_SECG_P256K1 ECC_NIST_EDWARDS25519 HMAC_224 HMAC_256 HMAC_384 HMAC_512 ML_DSA_44 ML_DSA_65 ML_DSA_87
    ML_KEM_512 ML_KEM_768 ML_KEM_1024 KMIP"""
SPECS = dict(enumerate(SPEC_NAMES.split(), 1))
ORIGINS = {1: "AWS_KMS", 2: "EXTERNAL", 3: "AWS_CLOUDHSM", 4: "EXTERNAL_KEY_STORE", 5: "KMIP"}
HEAD_FRAME, TAIL_FRAME = 1, 3
REGION_ROW, WRAPPING_KEY_ROW, KEY_ROW, MATERIAL_ROW, ALIAS_ROW = 1, 2, 5, 6, 7
ROW_FORMAT = 1
FRAME_BYTES_MAX = 9 << 20
SECRET_FILE_BYTES_MAX = 1 << 20
SHARE_ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
DAMAGED = "the backup is damaged; use another copy"
NOT_IN_BACKUP = "is not in this backup: it is newer, was deleted before, or belongs to another region"


class ReadError(Exception):
    """A failure whose message contains no secret."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise ReadError(message)


def sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def fields(*parts: bytes | str | int) -> bytes:
    """Encodes a bound string."""
    encoded = b""
    for part in parts:
        if isinstance(part, int):
            part = part.to_bytes(8)
        elif isinstance(part, str):
            part = part.encode()
        encoded += len(part).to_bytes(4) + part
    return encoded


def derive(key: bytes, label: str, context: bytes) -> bytes:
    return hmac.digest(key, (1).to_bytes(4) + label.encode() + b"\0" + context + (256).to_bytes(4), "sha256")


def open_envelope(key: bytes, envelope: bytes, prefix_bytes: int, bound: bytes, aad: bytes) -> bytes:
    """Raises InvalidTag if the commitment or the tag is wrong."""
    salt_end, body_start = prefix_bytes + 32, prefix_bytes + 64
    context = envelope[:salt_end] + sha256(bound)
    if not hmac.compare_digest(derive(key, "concord.kms/v1/commit", context), envelope[salt_end:body_start]):
        raise InvalidTag
    cipher = AESGCM(derive(key, "concord.kms/v1/message", context))
    return cipher.decrypt(bytes(12), envelope[body_start:], envelope[:body_start] + aad)


def unwrap(key: bytes, wrapped: bytes, id_bytes: int, bound: bytes) -> bytes:
    try:
        return open_envelope(key, wrapped, 3 + id_bytes, bound, bound)
    except InvalidTag:
        raise ReadError(DAMAGED) from None


def parse_root_key_file(data: bytes) -> dict[bytes, bytes]:
    """Returns the file's root keys by their ids."""
    keys: dict[bytes, bytes] = {}
    while data or not keys:
        data = data.removeprefix(b"CONCORD KMS DEVELOPMENT ROOT KEY\n")
        is_intact = data.startswith(b"CKMSROOT\1\1") and sha256(data[:58]) == data[58:90]
        require(is_intact, "the root key file is damaged, or is another kind of file")
        keys[data[10:26]] = data[26:58]
        data = data[90:].lstrip()
    return keys


def find_shares(text: str) -> list[tuple[str, str]]:
    """Returns the number and the characters of each share in a text."""
    text = re.sub("[^0-9A-Z]", "", text.upper()).translate(str.maketrans("OIL", "011"))
    return re.findall(f"CKMSSHARE([0-9]{{2}})([{SHARE_ALPHABET}]{{0,104}})", text)


def multiply(left: int, right: int) -> int:
    """Multiplies in GF(2^8)."""
    product = 0
    for bit in range(8):
        product ^= left * (right >> bit & 1)
        left = (left << 1) ^ (0x11D * (left >> 7))
    return product


def interpolate(points: dict[int, bytes]) -> bytes:
    """Evaluates the Lagrange polynomial of each byte at 0."""
    secret = bytes(32)
    for number, value in points.items():
        weight = 1
        for other in points.keys() - {number}:
            quotient = next(guess for guess in range(256) if multiply(guess, number ^ other) == other)
            weight = multiply(weight, quotient)
        secret = bytes(total ^ multiply(weight, byte) for total, byte in zip(secret, value))
    return secret


def combine_shares(text: str) -> dict[bytes, bytes]:
    """Returns the shares' root key by its id."""
    headers, points = set(), {}
    for digits, characters in find_shares(text):
        number, bits = int(digits), 0
        for character in characters:
            bits = bits << 5 | SHARE_ALPHABET.index(character)
        body, checksum = struct.unpack("59s6s", bits.to_bytes(65))
        is_intact = sha256(b"concord.kms/share/v1" + bytes([number]) + body).startswith(checksum)
        require(is_intact, f"share {number} is incomplete or mistyped")
        require(body[0] == 1, f"share {number} has an unknown format; use a newer reader")
        headers.add(body[:27])
        points[number] = body[27:]
    require(points, "found no share: a share begins with CKMS-SHARE and its number")
    require(len(headers) == 1, "the shares belong to different sets; use shares that were created together")
    threshold, root_id, set_id, check = struct.unpack("xBx16s4s4s", headers.pop())
    require(len(points) >= threshold, f"too few distinct shares: got {len(points)}, but need {threshold}")
    key, label = interpolate(points), "concord.kms/root-derive/v1"
    derived = derive(key, label, fields(label, f"share-check-{set_id.hex()}", root_id))
    require(derived.startswith(check), "a share was altered along with its checksum; try another combination")
    return {root_id: key}


def read_varint(data: bytes, start: int) -> tuple[int, int]:
    """Returns the value and the offset after it."""
    value = 0
    for index, byte in enumerate(data[start : start + 10]):
        value |= (byte & 0x7F) << 7 * index
        if byte < 0x80:
            return value, start + index + 1
    raise ReadError(DAMAGED)


class Message:
    """A protobuf message without a schema, so that unknown fields do no harm."""

    def __init__(self, data: bytes) -> None:
        self._numbers: dict[int, int] = {}
        self._blobs: dict[int, bytes] = {}
        offset = 0
        while offset < len(data):
            tag, offset = read_varint(data, offset)
            number, wire_type = divmod(tag, 8)
            if wire_type == 0:
                self._numbers[number], offset = read_varint(data, offset)
            elif wire_type == 2:
                length, offset = read_varint(data, offset)
                self._blobs[number] = data[offset : offset + length]
                offset += length
            else:
                require(wire_type in (1, 5), DAMAGED)
                offset += 8 if wire_type == 1 else 4
        require(offset == len(data), DAMAGED)

    def number(self, number: int) -> int:
        return self._numbers.get(number, 0)

    def blob(self, number: int) -> bytes:
        return self._blobs.get(number, b"")

    def child(self, number: int) -> "Message":
        return Message(self.blob(number))


def read_exactly(file: BinaryIO, length: int) -> bytes:
    data = file.read(length)
    require(len(data) == length, "the backup is truncated; use a complete copy")
    return data


def read_frames(file: BinaryIO) -> Iterator[tuple[int, bytes, bytes]]:
    """Yields each frame's kind, its body and the digest of all bytes before it, up to the tail."""
    start = read_exactly(file, 12)
    require(not start.startswith(b"CKMSSEGM"), "the file is a log segment; use a full backup")
    require(start.startswith(b"CKMSBACK"), "the file is not a backup")
    require(int.from_bytes(start[8:]) == 1, "the backup has an unknown format; use a newer reader")
    digest, backup_id = hashlib.sha256(start), b""
    for number in itertools.count():
        header = read_exactly(file, 21)
        kind, length, check = struct.unpack(">BI16s", header)
        require(length <= FRAME_BYTES_MAX and (kind == HEAD_FRAME) == (number == 0), DAMAGED)
        body = read_exactly(file, length)
        if kind == HEAD_FRAME:
            backup_id = Message(body).blob(1)
        require(sha256(backup_id + number.to_bytes(8) + bytes([kind]) + body).startswith(check), DAMAGED)
        yield kind, body, digest.digest()
        if kind == TAIL_FRAME:
            require(not file.read(1), DAMAGED)
            return
        digest.update(header + body)


def split_rows(frame: bytes) -> Iterator[Message]:
    end = 0
    while end < len(frame):
        start = end + 4
        end = start + int.from_bytes(frame[end:start])
        yield Message(frame[start:end])


def format_key_id(raw_id: bytes, is_multi_region: bool) -> str:
    return f"mrk-{raw_id.hex()}" if is_multi_region else str(uuid.UUID(bytes=raw_id))


@dataclass
class Key:
    """A KMS key or KMIP object. `materials` has its wrapped materials by their ids."""

    id: str
    raw_id: bytes
    account: str
    spec: str = "unknown"
    origin: str = "unknown"
    current_material: bytes = b""
    materials: dict[bytes, bytes] = field(default_factory=dict)
    aliases: list[str] = field(default_factory=list)


class Backup:
    """The keys of a backup. The constructor verifies the whole file."""

    def __init__(self, file: BinaryIO, root_keys: dict[bytes, bytes]) -> None:
        self.keys: dict[str, Key] = {}
        self._root_keys = root_keys
        self._wrapping_keys: dict[int, bytes] = {}
        self._signing_key = b""
        frames = read_frames(file)
        _, body, _ = next(frames)
        head = Message(body)
        backup_id, self._cluster, self._region = head.blob(1), head.blob(2), head.blob(3)
        backup_key = self._unwrap_by_root("backup-key", backup_id, head.blob(10))
        rows = 0
        for number, (kind, body, digest) in enumerate(frames, 1):
            if kind == TAIL_FRAME:
                self._verify(Message(body).blob(2), fields("concord.kms/backup/v1", backup_id, rows, digest))
            elif number > 1:  # Frame 1 lists the region's members.
                bound = fields("concord.kms/backup-frame/v1", backup_id, number)
                for row in split_rows(unwrap(backup_key, body, 16, bound)):
                    self._add_row(row)
                    rows += 1

    def decrypt(self, ciphertext: bytes, context: dict[str, str]) -> bytes:
        """Decrypts a ciphertext of a symmetric key."""
        is_known = len(ciphertext) > 51 and ciphertext[:3] in (b"\1\1\0", b"\1\1\1", b"\1\2\0", b"\1\3\0")
        require(is_known, "this is not a ciphertext of a symmetric Concord key; for RSA, export the key")
        kind, raw_id, material_id = struct.unpack_from("xxB16s32s", ciphertext)
        key_id = format_key_id(raw_id, kind == 1)
        require(key_id in self.keys, f"key {key_id} {NOT_IN_BACKUP}")
        key = self.keys[key_id]
        material = self._material(key, material_id)
        pairs = sorted((name.encode(), value.encode()) for name, value in context.items())
        aad = len(pairs).to_bytes(4) + fields(*itertools.chain(*pairs))
        try:
            return open_envelope(material, ciphertext, 51, fields("aws", key.account, aad), aad)
        except InvalidTag:
            raise ReadError("the encryption context is wrong, or the ciphertext is damaged") from None

    def export(self, name: str) -> str:
        """Returns the material of the key with this id or alias: PEM for RSA and ECC, and otherwise base64."""
        found = [key for key in self.keys.values() if name == key.id or name in key.aliases]
        require(found, f"the key id or alias {NOT_IN_BACKUP}")
        require(len(found) == 1, "several accounts have this alias; use the key id that `list` shows")
        key = found[0]
        text = base64.b64encode(self._material(key, key.current_material)).decode()
        require(key.spec != "SYMMETRIC_DEFAULT", "other services cannot read this key's data; use `decrypt`")
        if not key.spec.startswith(("RSA_", "ECC_")):
            return text
        return f"-----BEGIN PRIVATE KEY-----\n{textwrap.fill(text, 64)}\n-----END PRIVATE KEY-----"

    def _verify(self, signature: bytes, signed: bytes) -> None:
        try:
            Ed25519PublicKey.from_public_bytes(self._signing_key).verify(signature, signed)
        except (InvalidSignature, ValueError):
            raise ReadError(DAMAGED) from None

    def _unwrap_by_root(self, purpose: str, value_id: bytes | int, wrapped: bytes) -> bytes:
        root_id, given = wrapped[3:19], " and ".join(known.hex() for known in self._root_keys)
        require(root_id in self._root_keys, f"the backup needs root key {root_id.hex()}, but got {given}")
        context = fields(f"concord.kms/{purpose}/v1", self._cluster, self._region, value_id)
        bound = fields("concord.kms/root-wrap/v1", purpose, context, root_id)
        return unwrap(self._root_keys[root_id], wrapped, 16, bound)

    def _key(self, account: bytes, key_id: Message) -> Key:
        name = format_key_id(key_id.blob(2), key_id.number(1) == 2)
        return self.keys.setdefault(name, Key(name, key_id.blob(2), account.decode()))

    def _add_row(self, row: Message) -> None:
        if data := row.blob(REGION_ROW):
            # Unlike the head's copy of this key, the row is authenticated by the root key.
            self._signing_key = Message(data).blob(8)
        elif data := row.blob(WRAPPING_KEY_ROW):
            body = Message(data)
            self._wrapping_keys[body.number(1)] = body.blob(3)
        elif data := row.blob(KEY_ROW):
            body = Message(data)
            key = self._key(body.child(1).blob(1), body.child(1).child(2))
            key.spec = SPECS.get(body.number(2), "unknown")
            key.origin = ORIGINS.get(body.number(4), "unknown")
            key.current_material = body.blob(12)
        elif data := row.blob(MATERIAL_ROW):
            body = Message(data)
            key = self._key(body.child(1).blob(1), body.child(1).child(2))
            key.materials[body.blob(2)] = body.child(4).blob(2)
        elif data := row.blob(ALIAS_ROW):
            body = Message(data)
            self._key(body.blob(1), body.child(3)).aliases.append(body.blob(2).decode())

    def _material(self, key: Key, material_id: bytes) -> bytes:
        require("unknown" not in (key.spec, key.origin), f"key {key.id} needs a newer reader")
        if key.origin in ("AWS_CLOUDHSM", "EXTERNAL_KEY_STORE"):
            raise ReadError(f"key {key.id} is in a custom key store; decrypt its data through Concord")
        if material_id and material_id not in key.materials:
            raise ReadError(f"the material of key {key.id} is newer than this backup; use a later one")
        wrapped = key.materials.get(material_id, b"")
        require(wrapped, f"the material of key {key.id} was deleted, had expired or was not imported here")
        wrapping_id = int.from_bytes(wrapped[3:11])
        wrapping_key = self._unwrap_by_root("wrapping-key", wrapping_id, self._wrapping_keys[wrapping_id])
        bound = fields("concord.kms/wrap/v1", self._cluster, self._region, key.account, key.raw_id)
        bound += fields(material_id, key.spec, key.origin, "material", wrapping_id, ROW_FORMAT)
        return unwrap(wrapping_key, wrapped, 8, bound)


def decrypt_line(backup: Backup, line: bytes) -> dict[str, object]:
    """Returns the line's Id and EncryptionContext, and either Plaintext or ErrorMessage."""
    result: dict[str, object] = {}
    try:
        item = json.loads(line)
        require(isinstance(item, dict), "the line is not a JSON object")
        result = {name: item[name] for name in ("Id", "EncryptionContext") if name in item}
        blob, context = item.get("CiphertextBlob"), item.get("EncryptionContext") or {}
        require(isinstance(blob, str), "the line has no CiphertextBlob")
        is_text = isinstance(context, dict) and all(isinstance(value, str) for value in context.values())
        require(is_text, "EncryptionContext must be an object of strings")
        plaintext = backup.decrypt(base64.b64decode(blob, validate=True), context)
        result["Plaintext"] = base64.b64encode(plaintext).decode()
    except (ValueError, RecursionError):
        result["ErrorMessage"] = "the line is not JSON, or its CiphertextBlob is not base64"
    except ReadError as error:
        result["ErrorMessage"] = str(error)
    return result


def decrypt_lines(backup: Backup) -> None:
    failures = 0
    for number, line in enumerate(sys.stdin.buffer, 1):
        if line.strip():
            result = decrypt_line(backup, line)
            print(json.dumps({"Line": number, **result}))
            if "ErrorMessage" in result:
                print(f"line {number}: {result['ErrorMessage']}", file=sys.stderr)
                failures += 1
    require(failures == 0, f"{failures} of the lines failed")


def read_secret_file(path: str) -> bytes:
    """Errors omit the path, which may be a secret that was passed by mistake."""
    try:
        with open(path, "rb") as file:
            return file.read(SECRET_FILE_BYTES_MAX)
    except OSError as error:
        raise ReadError(f"cannot read a share file or root key file: {error.strerror}") from None


def parse_arguments() -> argparse.Namespace:
    # The parser's own errors would repeat the share.
    has_share = any(len(characters) == 104 for word in sys.argv for _, characters in find_shares(word))
    require(not has_share, "pass shares in files, because other users can see arguments")
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("backup", help="a full backup of one region")
    secret = parser.add_mutually_exclusive_group(required=True)
    secret.add_argument("--share-file", action="append", metavar="FILE", help="shares; may be repeated")
    secret.add_argument("--root-key-file", metavar="FILE", help="the backup's root key")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("list", help="print each key's account, id, spec, origin and aliases")
    commands.add_parser("decrypt", help="decrypt JSON Lines with CiphertextBlob and EncryptionContext on stdin")
    export = commands.add_parser("export", help="print a private key or an HMAC secret")
    export.add_argument("key", help="key id or alias name")
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    if arguments.share_file:
        text = b"\n".join(map(read_secret_file, arguments.share_file)).decode(errors="replace")
        root_keys = combine_shares(text)
    else:
        root_keys = parse_root_key_file(read_secret_file(arguments.root_key_file))
    with open(arguments.backup, "rb") as file:
        backup = Backup(file, root_keys)
    if arguments.command == "decrypt":
        decrypt_lines(backup)
    elif arguments.command == "export":
        print(backup.export(arguments.key))
    else:
        for key in backup.keys.values():
            print(key.account, key.id, key.spec, key.origin, *key.aliases)


if __name__ == "__main__":
    try:
        main()
    except (ReadError, OSError) as failure:
        sys.exit(f"error: {failure}")
