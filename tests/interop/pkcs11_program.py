"""A long-running program that signs through a PKCS#11 module, and verifies each signature with `cryptography`.

Usage: pkcs11_program.py MODULE
Each line of input names one of the functions in COMMANDS, and its arguments. Each gets one line of output: the result, or
the name of the PKCS#11 error. The file LABEL.der has the public key that is expected of the key LABEL.
"""

import ctypes
import functools
import hashlib
import os
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from ctypes import byref, c_ulong, c_void_p, create_string_buffer
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from cryptography.hazmat.primitives.serialization import load_der_public_key

# The positions in CK_FUNCTION_LIST.
FUNCTIONS = {
    "Initialize": 0, "Finalize": 1, "GetSlotList": 4, "GetMechanismList": 7, "OpenSession": 12, "CloseSession": 13,
    "GetSessionInfo": 15, "Login": 18, "Logout": 19, "DestroyObject": 22, "GetAttributeValue": 24, "FindObjectsInit": 26,
    "FindObjects": 27, "FindObjectsFinal": 28, "SignInit": 42, "Sign": 43, "SignUpdate": 44, "SignFinal": 45,
}
ERRORS = {
    0x06: "FUNCTION_FAILED", 0x11: "ATTRIBUTE_SENSITIVE", 0x12: "ATTRIBUTE_TYPE_INVALID", 0x20: "DATA_INVALID",
    0x21: "DATA_LEN_RANGE", 0x30: "DEVICE_ERROR", 0x54: "FUNCTION_NOT_SUPPORTED", 0x68: "KEY_FUNCTION_NOT_PERMITTED",
    0x70: "MECHANISM_INVALID", 0x71: "MECHANISM_PARAM_INVALID", 0x150: "BUFFER_TOO_SMALL", 0x200: "FUNCTION_REJECTED",
}
CKA_CLASS, CKA_LABEL, CKA_PRIVATE_EXPONENT, CKA_MODULUS, CKA_EC_PARAMS = 0, 3, 0x123, 0x120, 0x180
CKA_UNWRAP_TEMPLATE = 0x40000212
CKO_PRIVATE_KEY, CKU_USER, CKF_SERIAL_SESSION = 3, 1, 4
CKM_RSA_PKCS, CKM_SHA1_RSA_PKCS, CKM_RSA_PKCS_PSS, CKM_ECDSA = 1, 6, 0xD, 0x1041
CKM_SHA256_RSA_PKCS, CKM_SHA256_RSA_PKCS_PSS = 0x40, 0x43

# Each hash, with its parameters of PSS, its DigestInfo, and the mechanisms that combine it with PKCS#1, PSS and ECDSA.
HASHES = [
    (hashes.SHA256(), (0x250, 2, 32), "3031300d060960864801650304020105000420", 0x40, 0x43, 0x1044),
    (hashes.SHA384(), (0x260, 3, 48), "3041300d060960864801650304020205000430", 0x41, 0x44, 0x1045),
    (hashes.SHA512(), (0x270, 4, 64), "3051300d060960864801650304020305000440", 0x42, 0x45, 0x1046),
]


class Refused(Exception):
    pass


class Typed(ctypes.Structure):
    """A CK_ATTRIBUTE or a CK_MECHANISM, which have the same layout."""

    _fields_ = [("type", c_ulong), ("value", c_void_p), ("length", c_ulong)]

    def __init__(self, kind, value=None):
        self.buffer = None if value is None else create_string_buffer(value, len(value))
        super().__init__(kind, ctypes.cast(self.buffer, c_void_p), len(value or b""))


def ulongs(*numbers):
    return bytes((c_ulong * len(numbers))(*numbers))


def load(path):
    table = ctypes.POINTER(c_void_p)()
    assert ctypes.CDLL(path).C_GetFunctionList(byref(table)) == 0
    return {name: ctypes.CFUNCTYPE(c_ulong)(table[1 + position]) for name, position in FUNCTIONS.items()}


MODULE = load(sys.argv[1])


def call(name, *arguments):
    """Calls the module. Other threads run meanwhile."""
    code = MODULE[name](*(c_ulong(value) if isinstance(value, int) else value for value in arguments))
    if code != 0:
        raise Refused(f"CKR_{ERRORS.get(code, hex(code))}")


def listed(name, argument):
    count = c_ulong()
    call(name, argument, None, byref(count))
    values = (c_ulong * count.value)()
    call(name, argument, values, byref(count))
    return values[: count.value]


def open_session():
    session = c_ulong()
    call("OpenSession", SLOT, CKF_SERIAL_SESSION, None, None, byref(session))
    return session.value


call("Initialize", None)
[SLOT] = listed("GetSlotList", 1)
SESSION = open_session()
BACKGROUND = ThreadPoolExecutor(1)
begun = []


@functools.cache
def private_key(label):
    attributes = [Typed(CKA_CLASS, ulongs(CKO_PRIVATE_KEY)), Typed(CKA_LABEL, label.encode())]
    call("FindObjectsInit", SESSION, (Typed * 2)(*attributes), 2)
    handles, count = (c_ulong * 2)(), c_ulong()
    call("FindObjects", SESSION, handles, 2, byref(count))
    call("FindObjectsFinal", SESSION)
    assert count.value == 1, count
    return handles[0]


@functools.cache
def public_key(label):
    return load_der_public_key(Path(f"{label}.der").read_bytes())


def signature_of(label, mechanism, data, session=SESSION, in_parts=False):
    """Signs as most programs do, by first asking for the signature's size."""
    call("SignInit", session, byref(mechanism), private_key(label))
    last_call = ("Sign", session, data, len(data))
    if in_parts:
        for part in (data[:5], data[5:]):
            call("SignUpdate", session, part, len(part))
        last_call = ("SignFinal", session)

    size = c_ulong()
    call(*last_call, None, byref(size))
    signature = create_string_buffer(size.value)
    call(*last_call, signature, byref(size))
    assert size.value == len(signature)
    return signature.raw


def verify_ecdsa(label, signature, message, algorithm):
    half = (public_key(label).curve.key_size + 7) // 8
    assert len(signature) == 2 * half
    numbers = int.from_bytes(signature[:half]), int.from_bytes(signature[half:])
    public_key(label).verify(utils.encode_dss_signature(*numbers), message, ec.ECDSA(algorithm))


def sign(label, session=SESSION):
    """Signs a new message with ECDSA."""
    message = os.urandom(16)
    signature = signature_of(label, Typed(CKM_ECDSA), hashlib.sha256(message).digest(), session)
    verify_ecdsa(label, signature, message, hashes.SHA256())
    return "verified"


def mechanisms(label):
    """Signs with each hash and each offered mechanism for the key. Returns the number of mechanisms."""
    key, offered, used = public_key(label), listed("GetMechanismList", SLOT), set()
    message = os.urandom(100_000)

    for algorithm, pss, prefix, with_pkcs1, with_pss, with_ecdsa in HASHES:
        digest = hashlib.new(algorithm.name, message).digest()
        pss_padding = padding.PSS(padding.MGF1(algorithm), len(digest))
        cases = [(Typed(CKM_ECDSA), digest, None), (Typed(with_ecdsa), message, None)]
        if isinstance(key, rsa.RSAPublicKey):
            cases = [
                (Typed(CKM_RSA_PKCS), bytes.fromhex(prefix) + digest, padding.PKCS1v15()),
                (Typed(with_pkcs1), message, padding.PKCS1v15()),
                (Typed(CKM_RSA_PKCS_PSS, ulongs(*pss)), digest, pss_padding),
                (Typed(with_pss, ulongs(*pss)), message, pss_padding),
            ]

        for mechanism, data, scheme in (case for case in cases if case[0].type in offered):
            for in_parts in (False, True):
                signature = signature_of(label, mechanism, data, in_parts=in_parts)
                if scheme:
                    key.verify(signature, message, scheme, algorithm)
                else:
                    verify_ecdsa(label, signature, message, algorithm)
            used.add(mechanism.type)
    return f"{len(used)} mechanisms"


def refusals(label):
    """Makes calls with an RSA key that must fail, and checks that the session still signs after each."""
    sha_1_info = bytes.fromhex("3021300906052b0e03021a05000414") + bytes(20)

    def read(kind, value=None):
        attribute = Typed(kind, value)
        call("GetAttributeValue", SESSION, private_key(label), byref(attribute), 1)

    # Up to 0.24, p11-kit itself rejects every response about a template. It also hides CKM_SHA256_RSA_PKCS_PSS.
    is_recent = CKM_SHA256_RSA_PKCS_PSS in listed("GetMechanismList", SLOT)
    templates = [None, bytes(Typed(CKA_LABEL))] if is_recent else []

    for expected, attempt in [
        ("DATA_INVALID", lambda: signature_of(label, Typed(CKM_RSA_PKCS), sha_1_info)),
        ("MECHANISM_INVALID", lambda: signature_of(label, Typed(CKM_SHA1_RSA_PKCS), b"message")),
        ("MECHANISM_PARAM_INVALID", lambda: signature_of(label, Typed(CKM_RSA_PKCS_PSS, ulongs(0x250, 2, 20)), bytes(32))),
        ("DATA_LEN_RANGE", lambda: signature_of(label, Typed(CKM_SHA256_RSA_PKCS), bytes(5 << 20))),
        ("ATTRIBUTE_SENSITIVE", lambda: read(CKA_PRIVATE_EXPONENT)),
        ("ATTRIBUTE_TYPE_INVALID", lambda: read(CKA_EC_PARAMS)),
        *(("ATTRIBUTE_TYPE_INVALID", functools.partial(read, CKA_UNWRAP_TEMPLATE, value)) for value in templates),
        ("BUFFER_TOO_SMALL", lambda: read(CKA_MODULUS, bytes(255))),
        ("FUNCTION_NOT_SUPPORTED", lambda: call("DestroyObject", SESSION, private_key(label))),
    ]:
        try:
            attempt()
            raise AssertionError(f"no CKR_{expected}")
        except Refused as error:
            assert str(error) == f"CKR_{expected}", (error, expected)
        signature = signature_of(label, Typed(CKM_SHA256_RSA_PKCS), b"message")
        public_key(label).verify(signature, b"message", padding.PKCS1v15(), hashes.SHA256())
    return "refused"


def session_state():
    info = (c_ulong * 4)()
    call("GetSessionInfo", SESSION, info)
    return info[1]


def login():
    """Returns the session's state after a login, and after the logout."""
    call("Login", SESSION, CKU_USER, b"any PIN", 7)
    state = session_state()
    call("Logout", SESSION)
    return f"states {state} and {session_state()}"


def repeat(label, count, threads):
    """Signs from several threads, each time in a new session."""

    def sign_in_new_session(_):
        session = open_session()
        result = sign(label, session)
        call("CloseSession", session)
        return result

    private_key(label)
    with ThreadPoolExecutor(int(threads)) as pool:
        return f"{list(pool.map(sign_in_new_session, range(int(count)))).count('verified')} verified"


def begin(label):
    """Starts a signature in another thread, and makes many calls in this one."""
    begun.append(BACKGROUND.submit(sign, label, open_session()))
    for _ in range(1_000):
        session_state()
    return "done" if begun[-1].done() else "waiting"


def end():
    return begun.pop().result()


def latency(label, seconds):
    """Returns the median time of an ECDSA signature, in microseconds."""
    mechanism, digest, times = Typed(CKM_ECDSA), os.urandom(32), []
    deadline = time.perf_counter() + float(seconds)
    while (start := time.perf_counter()) < deadline:
        signature_of(label, mechanism, digest)
        times.append(time.perf_counter() - start)
    return 1e6 * statistics.median(times)


COMMANDS = {command.__name__: command for command in (sign, mechanisms, refusals, login, repeat, begin, end, latency)}

for line in sys.stdin:
    name, *arguments = line.split()
    try:
        print(COMMANDS[name](*arguments), flush=True)
    except Refused as error:
        print(error, flush=True)
call("Finalize", None)
