"""Every operation in every connection state, for both kinds of key store."""

from key_stores.scene import EXTERNAL, HSM, OK, new_name, new_path

STATES = ("DISCONNECTED", "CONNECTING", "CONNECTED", "FAILED")
STORE = "CustomKeyStoreInvalidStateException"
KEY = "KMSInvalidStateException"
HAS_KEYS = "CustomKeyStoreHasCMKsException"
UNSUPPORTED = "UnsupportedOperationException"


def enter(store, state):
    """Brings a key store into a connection state by its real cause."""
    scene, settings = store.scene, store.scene.settings
    store.disconnect()
    if store.kind == HSM:
        # The tokens of the related cluster do not exist, so the leader keeps trying for a minute.
        store.call(
            "UpdateCustomKeyStore",
            CloudHsmClusterId=settings["related_cluster" if state == "CONNECTING" else "cluster"],
            KeyStorePassword="a wrong password" if state == "FAILED" else settings["password"],
        )
    if state == "CONNECTING":
        store.call("ConnectCustomKeyStore")
    elif state == "CONNECTED":
        store.connect()
    elif state == "FAILED":
        scene.set_proxy_fault("AuthenticationFailedException")
        while (entry := store.attempt()).get("ConnectionErrorCode") == "XKS_PROXY_TIMED_OUT":
            pass
        scene.set_proxy_fault("")
        assert entry["ConnectionErrorCode"] == "INVALID_CREDENTIALS", entry
    assert store.state() == state


def states_of(kind):
    """A proxy gets 250 ms, so no test can hold an external key store in CONNECTING."""
    return [state for state in STATES if (kind, state) != (EXTERNAL, "CONNECTING")]


def _table(store, key, ciphertext):
    """Rows of an operation, its parameters and its outcome in each of STATES. The last two change the state."""
    settings, own, about = store.scene.settings, {"CustomKeyStoreId": store.id}, {"KeyId": key}
    always, when_disconnected, when_stable = (OK,) * 4, (OK, STORE, STORE, STORE), (OK, STORE, OK, STORE)
    uses_store, uses_key = (STORE, STORE, OK, STORE), (KEY, KEY, OK, KEY)
    if store.kind == HSM:
        random = uses_store
        updates = [
            ({"KeyStorePassword": settings["password"]}, when_disconnected),
            ({"CloudHsmClusterId": settings["second_related_cluster"]}, when_disconnected),
        ]
    else:
        random = (UNSUPPORTED,) * 4
        updates = [
            ({"XksProxyAuthenticationCredential": store.scene.credential()}, when_stable),
            ({"XksProxyUriPath": new_path()}, when_stable),
        ]
    return [
        ("DescribeCustomKeyStores", own, always),
        ("DeleteCustomKeyStore", own, (HAS_KEYS,) * 4),
        ("CreateKey", {**own, **store.key_parameters()}, uses_store),
        ("GenerateRandom", {**own, "NumberOfBytes": 32}, random),
        ("Encrypt", {**about, "Plaintext": b"x"}, uses_key),
        ("Decrypt", {"CiphertextBlob": ciphertext}, uses_key),
        ("ReEncrypt", {"CiphertextBlob": ciphertext, "DestinationKeyId": key}, uses_key),
        ("GenerateDataKey", {**about, "KeySpec": "AES_256"}, uses_key),
        ("GenerateDataKeyWithoutPlaintext", {**about, "KeySpec": "AES_256"}, uses_key),
        ("UpdateKeyDescription", {**about, "Description": "described"}, always),
        ("TagResource", {**about, "Tags": [{"TagKey": "a", "TagValue": "b"}]}, always),
        ("CreateAlias", {"AliasName": f"alias/{new_name()}", "TargetKeyId": key}, always),
        ("CreateGrant", {**about, "GranteePrincipal": settings["principal"], "Operations": ["Encrypt"]}, always),
        ("GetKeyPolicy", about, always),
        ("UpdateCustomKeyStore", {**own, "NewCustomKeyStoreName": new_name()}, when_stable),
        *[("UpdateCustomKeyStore", {**own, **members}, outcomes) for members, outcomes in updates],
        ("ConnectCustomKeyStore", own, (OK, OK, OK, STORE)),
        ("DisconnectCustomKeyStore", own, (STORE, OK, OK, OK)),
    ]


def _check_key_states(scene, key, connected):
    """Unavailable hides Enabled and Disabled, but not PendingDeletion."""
    for operation, expected in [
        ("DisableKey", "Disabled" if connected else "Unavailable"),
        ("ScheduleKeyDeletion", "PendingDeletion"),
        ("CancelKeyDeletion", "Disabled" if connected else "Unavailable"),
        ("EnableKey", "Enabled" if connected else "Unavailable"),
    ]:
        scene.call(operation, KeyId=key)
        shown = scene.call("DescribeKey", KeyId=key)["KeyMetadata"]
        assert (shown["KeyState"], shown["Enabled"]) == (expected, expected == "Enabled"), (operation, shown)


def only_a_disconnected_key_store_is_deleted(scene):
    for kind in (HSM, EXTERNAL):
        store = scene.create(kind)
        for state in states_of(kind)[1:]:
            enter(store, state)
            store.expect(STORE, "DeleteCustomKeyStore")
        store.delete()
        store.expect("CustomKeyStoreNotFoundException", "DescribeCustomKeyStores")


def every_operation_follows_the_connection_state(scene):
    for store in scene.stores:
        enter(store, "CONNECTED")
        key = store.create_key()["KeyId"]
        ciphertext = scene.call("Encrypt", KeyId=key, Plaintext=b"kept")["CiphertextBlob"]
        for state in states_of(store.kind):
            enter(store, state)
            if state == "CONNECTED":
                store.create_key()
            _check_key_states(scene, key, state == "CONNECTED")
            for operation, parameters, outcomes in _table(store, key, ciphertext):
                if store.state() != state:
                    assert (operation, state) == ("DisconnectCustomKeyStore", "DISCONNECTED"), (operation, state)
                    store.disconnect()
                scene.expect(outcomes[STATES.index(state)], operation, **parameters)
        enter(store, "CONNECTED")
        assert scene.call("Decrypt", CiphertextBlob=ciphertext)["Plaintext"] == b"kept"
