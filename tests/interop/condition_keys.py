"""Checks with real requests that a Deny sees every condition key that AWS lists for each action, with its value.

The caller is never allowed the action under test, so no request changes anything. Authorization comes before the
checks of a key's type, so one key serves all operations.
"""

import pathlib
import time

import authorization_reference
import botocore
from aws_calls import REFUSAL, allow, policy

MANUAL = (pathlib.Path(__file__).resolve().parents[2] / "docs/reference/policies.md").read_text()
NEVER_PRESENT = MANUAL.partition("### Keys that are never present")[2].partition("###")[0].replace("*`", "`")
NAME = "conditions"
ALIAS = f"alias/{NAME}"
CONTEXT = {"team": "context"}

UNTESTED = {
    "kms:SynchronizeMultiRegionKey": "No caller requests it.",
    "iam:GetServiceLinkedRoleDeletionStatus": "Its role has been deleted, so it has no tags.",
    "sts:AssumeRoleWithWebIdentity": "It needs a provider, so oidc_calls.py tests it.",
}
# The operations that need an action of another name.
OPERATIONS = {"ReEncryptFrom": "ReEncrypt", "ReEncryptTo": "ReEncrypt", "SetSourceIdentity": "AssumeRole", "TagSession": "AssumeRole"}
IAM_CREATIONS = {f"iam:Create{kind}" for kind in ("OpenIDConnectProvider", "Policy", "Role", "ServiceLinkedRole", "User")}

# The condition keys that have the value of a request's member.
MEMBER_OF_KEY = {
    "iam:PolicyARN": "PolicyArn",
    "kms:DataKeyPairSpec": "KeyPairSpec",
    "kms:GrantOperations": "Operations",
    "kms:ScheduleKeyDeletionPendingWindowInDays": "PendingWindowInDays",
}
# The members that are sent although they are optional, and no condition key has their name.
OPTIONAL = {
    "CiphertextBlob",
    "CloudHsmClusterId",
    "Constraints",
    "DestinationEncryptionContext",
    "GrantId",
    "KeyId",
    "KeyStorePassword",
    "SourceEncryptionContext",
    "SourceKeyId",
    "Tags",
    "TrustAnchorCertificate",
    "UserName",
}


def create_resources(kms, iam, caller_arn):
    """Creates one tagged resource of each kind. Returns a value for every member of a request."""
    tags = [{"Key": "team", "Value": "stored"}]
    document = policy(allow("kms:ListKeys"))
    account = {"AWS": caller_arn.split(":")[4]}
    trust = policy({"Effect": "Allow", "Action": "sts:*", "Principal": account})
    managed = iam.create_policy(PolicyName=NAME, PolicyDocument=document, Tags=tags)["Policy"]["Arn"]
    user = iam.create_user(UserName=NAME, Tags=tags, PermissionsBoundary=managed)["User"]["Arn"]
    role = iam.create_role(RoleName=NAME, AssumeRolePolicyDocument=trust, Tags=tags, PermissionsBoundary=managed)
    provider = iam.create_open_id_connect_provider(Url="https://issuer.invalid", ClientIDList=[NAME], Tags=tags)
    key = kms.create_key(MultiRegion=True, Tags=[{"TagKey": "team", "TagValue": "stored"}])["KeyMetadata"]["Arn"]
    kms.create_alias(AliasName=ALIAS, TargetKeyId=key)
    grant = {"GranteePrincipal": user, "RetiringPrincipal": role["Role"]["Arn"], "Operations": ["Encrypt"]}
    grant["Constraints"] = {"EncryptionContextSubset": CONTEXT}
    names = "ClientID CustomKeyStoreName Description ExternalId GroupName PolicyName RoleName RoleSessionName SourceIdentity UserName"
    blobs = "EncryptedKeyMaterial ImportToken Mac Message Plaintext PublicKey SharedSecretCiphertextBlob Signature"
    return {
        **grant,
        **dict.fromkeys(names.split(), NAME),
        **dict.fromkeys(blobs.split(), bytes(32)),
        **dict.fromkeys(("KeyId", "SourceKeyId", "DestinationKeyId", "TargetKeyId"), key),
        **dict.fromkeys(("EncryptionContext", "SourceEncryptionContext", "DestinationEncryptionContext"), CONTEXT),
        "AWSServiceName": "mrk.kms.amazonaws.com",
        "AccessKeyId": iam.create_access_key(UserName=NAME)["AccessKey"]["AccessKeyId"],
        "ActionNames": ["kms:ListKeys"],
        "AliasName": ALIAS,
        "AssumeRolePolicyDocument": trust,
        "BypassPolicyLockoutSafetyCheck": True,
        "CiphertextBlob": kms.encrypt(KeyId=key, Plaintext=b"x", EncryptionContext=CONTEXT)["CiphertextBlob"],
        "CloudHsmClusterId": "cluster-abcdefghijk",
        "CustomKeyStoreId": "cks-1234567890abcdef0",
        "EncapsulationAlgorithm": "ML_KEM",
        "ExpirationModel": "KEY_MATERIAL_EXPIRES",
        "GrantId": kms.create_grant(KeyId=key, **grant)["GrantId"],
        "KeyAgreementAlgorithm": "ECDH",
        "KeyPairSpec": "ECC_NIST_P256",
        "KeyStorePassword": NAME,
        "MacAlgorithm": "HMAC_SHA_256",
        "MessageType": "DIGEST",
        "MultiRegion": True,
        "OpenIDConnectProviderArn": provider["OpenIDConnectProviderArn"],
        "PendingWindowInDays": 8,
        "PermissionsBoundary": managed,
        "Policy": policy(allow("kms:*", Principal=account)),
        "PolicyArn": managed,
        "PolicyDocument": document,
        "PolicySourceArn": user,
        "PrimaryRegion": "eu-west-1",
        "ReplicaRegion": "eu-west-2",
        "RoleArn": role["Role"]["Arn"],
        "RotationPeriodInDays": 91,
        "SigningAlgorithm": "ECDSA_SHA_256",
        "Status": "Inactive",
        "TagKeys": ["team"],
        "Tags": [{"Key": "team", "Value": "requested"}],
        "ThumbprintList": ["0" * 40],
        "TransitiveTagKeys": ["team"],
        "TrustAnchorCertificate": NAME,
        "Url": "https://issuer.invalid",
        "ValidTo": int(time.time()) + 86_400,
        "VersionId": "v1",
        "WrappingAlgorithm": "RSAES_OAEP_SHA_256",
        "WrappingKeySpec": "RSA_2048",
    }


def member_of(key):
    return MEMBER_OF_KEY.get(key, key.split(":")[1])


def is_expected(action, key):
    """Whether the key should be present. The manual explains each exception."""
    return f"`{key}`" not in NEVER_PRESENT and not (action in IAM_CREATIONS and "ResourceTag" in key)


class Scene:
    """`clients` belong to the user `caller_arn`, by service. With `via_service`, the service s3 acts for that user."""

    def __init__(self, kms, iam, caller_arn, clients, via_service):
        self.iam = iam
        self.caller = caller_arn.rpartition("/")[2]
        self.clients = clients
        self.via_service = via_service
        self.members = create_resources(kms, iam, caller_arn)
        self.values = {
            "aws:RequestTag/": "requested",
            "aws:ResourceTag/": "stored",
            "iam:ResourceTag/": "stored",
            "kms:CallerAccount": caller_arn.split(":")[4],
            "kms:EncryptionAlgorithm": "SYMMETRIC_DEFAULT",
            "kms:EncryptionContext:": "context",
            "kms:EncryptionContextKeys": "team",
            "kms:GrantConstraintType": "EncryptionContextSubset",
            "kms:GrantIsForAWSResource": False,
            "kms:KeyOrigin": "AWS_KMS",
            "kms:KeySpec": "SYMMETRIC_DEFAULT",
            "kms:KeyUsage": "ENCRYPT_DECRYPT",
            "kms:MultiRegionKeyType": "PRIMARY",
            "kms:ReEncryptOnSameKey": True,
            "kms:RequestAlias": ALIAS,
            "kms:ResourceAliases": ALIAS,
            "kms:TrailingDaysWithoutKeyUsage": 0,
            "kms:ViaService": f"s3.{kms.meta.region_name}.amazonaws.com",
        }

    def value(self, action, key):
        if (action, key) == ("kms:CreateKey", "aws:ResourceTag/"):
            return "requested"
        return self.values[key] if key in self.values else self.members[member_of(key)]

    def request(self, service, operation, keys):
        shape = self.clients[service].meta.service_model.operation_model(operation).input_shape
        wanted = {*shape.required_members, *OPTIONAL, *map(member_of, keys)}
        request = {name: value for name, value in self.members.items() if name in wanted and name in shape.members}
        if service == "kms" and "Tags" in request:
            request["Tags"] = [{"TagKey": "team", "TagValue": "requested"}]
        if "kms:RequestAlias" in keys:
            request |= {name: ALIAS for name in request if name.endswith("KeyId")}
        if "NumberOfBytes" in shape.members:
            request["NumberOfBytes"] = 32
        if operation == "UpdateAssumeRolePolicy":
            request["PolicyDocument"] = self.members["AssumeRolePolicyDocument"]
        return request

    def deny(self, action, values):
        """Denies the action if all condition keys have these values, and allows what it needs besides."""
        named = {key + "team" if key[-1] in "/:" else key: value for key, value in values.items()}
        document = policy(
            {"Effect": "Allow", "NotAction": action, "Resource": "*"},
            allow("kms:*Alias", "arn:aws:kms:*:*:alias/*"),
            {"Effect": "Deny", "Action": action, "Resource": "*", "Condition": {"ForAnyValue:StringEquals": named}},
        )
        self.iam.put_user_policy(UserName=self.caller, PolicyName="own", PolicyDocument=document)

    def problems(self, action, keys):
        service, name = action.split(":")
        operation = OPERATIONS.get(name, name)
        request = self.request(service, operation, keys)

        def error(client):
            try:
                getattr(client, botocore.xform_name(operation))(**request)
            except REFUSAL as refusal:
                return str(refusal)
            return "allowed"

        def is_denied(client, values):
            self.deny(action, values)
            return "explicit deny" in error(client)

        client = self.clients[service]
        values = {key: self.value(action, key) for key in keys if key != "kms:ViaService"}
        # A Deny on all keys at once matches only if each of them does.
        if not is_denied(client, values):
            missing = [key for key, value in values.items() if not is_denied(client, {key: value})]
            yield f"{action} lacks {missing}: {error(client)}"
        # A service can only use and describe keys for a caller.
        if "kms:RequestAlias" in keys and name != "GetPublicKey":
            if is_denied(client, {"kms:ViaService": self.values["kms:ViaService"]}):
                yield f"{action} is denied although the condition is false"
            message = error(self.via_service)
            if "explicit deny" not in message:
                yield f"{action} lacks kms:ViaService: {message}"

    def check_every_action(self):
        problems = []
        for action, listed in authorization_reference.read().items():
            keys = [key for key in listed if is_expected(action, key)]
            if keys and action not in UNTESTED:
                problems += self.problems(action, keys)
        assert not problems, "\n".join(problems)
