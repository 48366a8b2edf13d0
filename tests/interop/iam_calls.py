"""An unmodified boto3 manages users, groups, roles, policies and grants, and each of them does what it may and nothing else.

Usage: iam_calls.py REGION OTHER_REGION
Prints one line for each promise that was kept, and ends with an exception at the first that was not.
"""

import json
import sys

import boto3
from aws_calls import CLIENT, REFUSAL, allow, policy, refused, retried
from waiting import until

HERE, THERE = sys.argv[1], sys.argv[2]
ACCOUNT = "111122223333"
ROOT = f"arn:aws:iam::{ACCOUNT}:root"
ADMINISTRATOR = boto3.Session(profile_name=f"concord-{HERE}")
IAM = ADMINISTRATOR.client("iam", config=CLIENT)
KMS = ADMINISTRATOR.client("kms", config=CLIENT)
DENIED = "AccessDeniedException"


def user(name, *statements):
    """A new user with a policy of its own, and its session."""
    IAM.create_user(UserName=name)
    if statements:
        IAM.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))
    return session_of(name)


def session_of(name, region=HERE):
    key = IAM.create_access_key(UserName=name)["AccessKey"]
    return boto3.Session(
        aws_access_key_id=key["AccessKeyId"],
        aws_secret_access_key=key["SecretAccessKey"],
        profile_name=f"concord-{region}",
    )


def kms_of(session):
    return session.client("kms", config=CLIENT)


def new_key(**parameters):
    return KMS.create_key(**parameters)["KeyMetadata"]


def users_and_what_they_have_are_managed():
    made = IAM.create_user(UserName="Zoe", Path="/staff/", Tags=[{"Key": "team", "Value": "payroll"}])["User"]
    assert made["Arn"] == f"arn:aws:iam::{ACCOUNT}:user/staff/Zoe" and made["UserId"].startswith("AIDA"), made
    assert IAM.get_user(UserName="zoe")["User"]["UserId"] == made["UserId"]
    refused("EntityAlreadyExists", IAM.create_user, UserName="ZOE")
    refused("ValidationError", IAM.create_user, UserName="no name")
    message = refused("NoSuchEntity", IAM.get_user, UserName="nobody")
    assert message == "The user with name nobody cannot be found.", message
    IAM.create_group(GroupName="writers")
    IAM.add_user_to_group(GroupName="writers", UserName="Zoe")
    assert [member["UserName"] for member in IAM.get_group(GroupName="writers")["Users"]] == ["Zoe"]
    assert [group["GroupName"] for group in IAM.list_groups_for_user(UserName="Zoe")["Groups"]] == ["writers"]
    refused("DeleteConflict", IAM.delete_group, GroupName="writers")
    IAM.tag_user(UserName="Zoe", Tags=[{"Key": "more", "Value": ""}])
    IAM.untag_user(UserName="Zoe", TagKeys=["team"])
    assert IAM.list_user_tags(UserName="Zoe")["Tags"] == [{"Key": "more", "Value": ""}]
    key = IAM.create_access_key(UserName="Zoe")["AccessKey"]["AccessKeyId"]
    refused("DeleteConflict", IAM.delete_user, UserName="Zoe")
    IAM.delete_access_key(UserName="Zoe", AccessKeyId=key)
    IAM.remove_user_from_group(GroupName="writers", UserName="Zoe")
    IAM.update_user(UserName="Zoe", NewUserName="Zoë".replace("ë", "ey"), NewPath="/")
    assert IAM.get_user(UserName="Zoey")["User"]["UserId"] == made["UserId"]
    IAM.delete_user(UserName="Zoey")
    IAM.delete_group(GroupName="writers")
    pages = IAM.get_paginator("list_users").paginate(PaginationConfig={"PageSize": 1})
    assert "administrator" in [user["UserName"] for page in pages for user in page["Users"]]


def managed_policies_have_versions():
    document = {"Version": "2012-10-17", "Statement": [allow("kms:Encrypt")]}
    made = IAM.create_policy(PolicyName="versions", PolicyDocument=json.dumps(document), Description="d")["Policy"]
    arn = made["Arn"]
    for number in range(2, 6):
        later = {**document, "Id": str(number)}
        IAM.create_policy_version(PolicyArn=arn, PolicyDocument=json.dumps(later), SetAsDefault=True)
    refused("LimitExceeded", IAM.create_policy_version, PolicyArn=arn, PolicyDocument=json.dumps(document))
    assert IAM.get_policy(PolicyArn=arn)["Policy"]["DefaultVersionId"] == "v5"
    assert IAM.get_policy_version(PolicyArn=arn, VersionId="v1")["PolicyVersion"]["Document"] == document
    refused("DeleteConflict", IAM.delete_policy, PolicyArn=arn)
    refused("DeleteConflict", IAM.delete_policy_version, PolicyArn=arn, VersionId="v5")
    IAM.set_default_policy_version(PolicyArn=arn, VersionId="v1")
    for number in range(2, 6):
        IAM.delete_policy_version(PolicyArn=arn, VersionId=f"v{number}")
    IAM.create_user(UserName="attached")
    IAM.attach_user_policy(UserName="attached", PolicyArn=arn)
    assert IAM.get_policy(PolicyArn=arn)["Policy"]["AttachmentCount"] == 1
    refused("DeleteConflict", IAM.delete_policy, PolicyArn=arn)
    IAM.detach_user_policy(UserName="attached", PolicyArn=arn)
    IAM.delete_user(UserName="attached")
    IAM.delete_policy(PolicyArn=arn)
    message = refused("MalformedPolicyDocument", IAM.create_policy, PolicyName="bad", PolicyDocument='{"Statement":1}')
    assert "Statement" in message, message
    everybodys = "arn:aws:iam::aws:policy/AdministratorAccess"
    assert IAM.get_policy(PolicyArn=everybodys)["Policy"]["PolicyName"] == "AdministratorAccess"


def roles_say_who_may_assume_them():
    trust = {
        "Version": "2012-10-17",
        "Statement": [
            {
                "Effect": "Allow",
                "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/administrator"},
                "Action": "sts:AssumeRole",
            }
        ],
    }
    role = IAM.create_role(RoleName="job", AssumeRolePolicyDocument=json.dumps(trust))["Role"]
    assert role["AssumeRolePolicyDocument"] == trust and role["MaxSessionDuration"] == 3600, role
    assert IAM.get_role(RoleName="job")["Role"]["AssumeRolePolicyDocument"] == trust
    IAM.put_role_policy(RoleName="job", PolicyName="p", PolicyDocument=policy(allow("kms:Decrypt")))
    assert IAM.list_role_policies(RoleName="job")["PolicyNames"] == ["p"]
    refused("DeleteConflict", IAM.delete_role, RoleName="job")
    IAM.delete_role_policy(RoleName="job", PolicyName="p")
    assert IAM.list_instance_profiles_for_role(RoleName="job")["InstanceProfiles"] == []
    IAM.delete_role(RoleName="job")


def session_with(credentials, region=HERE):
    return boto3.Session(
        aws_access_key_id=credentials["AccessKeyId"],
        aws_secret_access_key=credentials["SecretAccessKey"],
        aws_session_token=credentials["SessionToken"],
        profile_name=f"concord-{region}",
    )


def whoever_assumes_a_role_has_its_rights_within_the_sessions_own():
    key = new_key()["KeyId"]
    trust = {**allow("sts:AssumeRole"), "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/assumer"}}
    trust["Condition"] = {"StringEquals": {"sts:ExternalId": "agreed"}}
    del trust["Resource"]
    assumer = user("assumer", allow("sts:AssumeRole"))
    role = IAM.create_role(RoleName="worker", AssumeRolePolicyDocument=policy(trust))["Role"]
    IAM.put_role_policy(
        RoleName="worker", PolicyName="p", PolicyDocument=policy(allow(["kms:Encrypt", "kms:DescribeKey"]))
    )
    sts = assumer.client("sts", config=CLIENT)
    asked = {"RoleArn": role["Arn"], "RoleSessionName": "night", "ExternalId": "agreed"}
    refused("AccessDenied", sts.assume_role, **{**asked, "ExternalId": "other"})
    refused("AccessDenied", sts.assume_role, **{**asked, "RoleArn": role["Arn"] + "x"})
    refused("AccessDenied", ADMINISTRATOR.client("sts", config=CLIENT).assume_role, **asked)
    refused("ValidationError", sts.assume_role, **asked, DurationSeconds=3601)
    begun = sts.assume_role(**asked)
    assert begun["AssumedRoleUser"]["Arn"] == f"arn:aws:sts::{ACCOUNT}:assumed-role/worker/night", begun[
        "AssumedRoleUser"
    ]
    worker = session_with(begun["Credentials"])
    identity = worker.client("sts", config=CLIENT).get_caller_identity()
    assert identity["UserId"] == f"{role['RoleId']}:night", identity
    kms_of(worker).encrypt(KeyId=key, Plaintext=b"x")
    refused(DENIED, kms_of(worker).list_keys)
    bounded = sts.assume_role(**asked, Policy=policy(allow("kms:DescribeKey")))["Credentials"]
    kms_of(session_with(bounded)).describe_key(KeyId=key)
    message = refused(DENIED, kms_of(session_with(bounded)).encrypt, KeyId=key, Plaintext=b"x")
    assert "no session policy allows" in message, message
    bound = IAM.create_policy(PolicyName="bound", PolicyDocument=policy(allow("kms:Encrypt")))["Policy"]["Arn"]
    managed = kms_of(session_with(sts.assume_role(**asked, PolicyArns=[{"arn": bound}])["Credentials"]))
    managed.encrypt(KeyId=key, Plaintext=b"x")
    IAM.create_policy_version(PolicyArn=bound, PolicyDocument=policy(allow("kms:DescribeKey")), SetAsDefault=True)
    refused(DENIED, managed.encrypt, KeyId=key, Plaintext=b"x")
    managed.describe_key(KeyId=key)
    IAM.delete_policy_version(PolicyArn=bound, VersionId="v1")
    IAM.delete_policy(PolicyArn=bound)
    refused(DENIED, managed.describe_key, KeyId=key)
    mixed = {**begun["Credentials"], "SessionToken": bounded["SessionToken"]}
    refused("UnrecognizedClientException", kms_of(session_with(mixed)).describe_key, KeyId=key)
    IAM.delete_role_policy(RoleName="worker", PolicyName="p")
    refused(DENIED, kms_of(worker).encrypt, KeyId=key, Plaintext=b"x")
    IAM.delete_role(RoleName="worker")
    refused("UnrecognizedClientException", kms_of(worker).describe_key, KeyId=key)


def a_users_session_may_what_the_user_may_but_for_iam():
    key = new_key()["KeyId"]
    own = user("temporary", allow(["kms:DescribeKey", "iam:*"]))
    session = session_with(own.client("sts", config=CLIENT).get_session_token(DurationSeconds=900)["Credentials"])
    kms_of(session).describe_key(KeyId=key)
    refused(DENIED, kms_of(session).list_keys)
    refused("AccessDenied", session.client("iam", config=CLIENT).list_users)
    refused("AccessDenied", session.client("sts", config=CLIENT).get_session_token)


def a_user_may_do_what_its_policy_says_and_nothing_else():
    key = new_key()
    app = user("app-one", allow("kms:Decrypt", key["Arn"]))
    client = kms_of(app)
    identity = app.client("sts", config=CLIENT).get_caller_identity()
    assert identity["Arn"] == f"arn:aws:iam::{ACCOUNT}:user/app-one", identity
    assert identity["UserId"] == IAM.get_user(UserName="app-one")["User"]["UserId"], identity
    sealed = KMS.encrypt(KeyId=key["KeyId"], Plaintext=b"x")["CiphertextBlob"]
    assert client.decrypt(CiphertextBlob=sealed)["Plaintext"] == b"x"
    message = refused(DENIED, client.encrypt, KeyId=key["KeyId"], Plaintext=b"x")
    assert message == (
        f"User: arn:aws:iam::{ACCOUNT}:user/app-one is not authorized to perform: kms:Encrypt on resource: {key['Arn']} "
        "because no identity-based policy allows the kms:Encrypt action"
    ), message
    for call in (client.create_key, client.list_keys):
        refused(DENIED, call)
    refused("AccessDenied", app.client("iam", config=CLIENT).list_users)
    IAM.put_user_policy(UserName="app-one", PolicyName="own", PolicyDocument=policy(allow("kms:Encrypt")))
    refused(DENIED, client.decrypt, CiphertextBlob=sealed)
    IAM.delete_user_policy(UserName="app-one", PolicyName="own")
    refused(DENIED, client.encrypt, KeyId=key["KeyId"], Plaintext=b"x")


def a_call_needs_the_right_to_all_that_it_does():
    """Whoever may make users may not give them tags, nor names that others trust; whoever is kept in a region makes no replica elsewhere."""
    maker = user("maker", allow(["iam:CreateUser", "iam:UpdateUser"], f"arn:aws:iam::{ACCOUNT}:user/made*")).client(
        "iam", config=CLIENT
    )
    refused("AccessDenied", maker.create_user, UserName="made", Tags=[{"Key": "team", "Value": "admin"}])
    maker.create_user(UserName="made")
    refused("AccessDenied", maker.update_user, UserName="made", NewUserName="trusted")
    maker.update_user(UserName="made", NewUserName="made-again")
    elsewhere = {**allow("*"), "Effect": "Deny", "Condition": {"StringNotEquals": {"aws:RequestedRegion": HERE}}}
    kept = kms_of(user("kept", allow("kms:*"), elsewhere))
    key = kept.create_key(MultiRegion=True, Tags=[{"TagKey": "a", "TagValue": "b"}])["KeyMetadata"]["KeyId"]
    refused(DENIED, kept.replicate_key, KeyId=key, ReplicaRegion=THERE)


def ciphertexts_name_keys_of_any_account():
    key = new_key()
    sealed = KMS.encrypt(KeyId=key["KeyId"], Plaintext=b"x")["CiphertextBlob"]
    other = boto3.Session(profile_name=f"concord-2-{HERE}")
    theirs = kms_of(other)
    message = refused(DENIED, theirs.decrypt, CiphertextBlob=sealed)
    assert message.startswith("The ciphertext refers to"), message
    own = json.loads(KMS.get_key_policy(KeyId=key["KeyId"])["Policy"])["Statement"]
    account = other.client("sts", config=CLIENT).get_caller_identity()["Account"]
    KMS.put_key_policy(KeyId=key["KeyId"], Policy=policy(*own, {**allow("kms:Decrypt"), "Principal": {"AWS": account}}))
    assert theirs.decrypt(CiphertextBlob=sealed)["Plaintext"] == b"x"
    same = allow("kms:ReEncrypt*", Principal={"AWS": account}, Condition={"Bool": {"kms:ReEncryptOnSameKey": "true"}})
    KMS.put_key_policy(KeyId=key["KeyId"], Policy=policy(*own, same))
    theirs.re_encrypt(CiphertextBlob=sealed, DestinationKeyId=key["Arn"])
    message = refused(DENIED, kms_of(user("reader")).decrypt, CiphertextBlob=sealed)
    assert message.endswith("because no identity-based policy allows the kms:Decrypt action"), message


def a_key_policy_decides_for_its_key():
    app = kms_of(user("app-two"))
    key = new_key()["KeyId"]
    shut = policy({**allow("kms:*"), "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/app-two"}})
    message = refused("MalformedPolicyDocumentException", KMS.put_key_policy, KeyId=key, Policy=shut)
    assert message == "The new key policy will not allow you to update the key policy in the future.", message
    unknown = shut.replace("app-two", "nobody")
    message = refused("MalformedPolicyDocumentException", KMS.put_key_policy, KeyId=key, Policy=unknown)
    summary, missing = "Policy contains a statement with one or more invalid principals.", f"arn:aws:iam::{ACCOUNT}:user/nobody"
    assert message == f"{summary} {missing} does not exist.", message
    foreign = unknown.replace(ACCOUNT, "999988887777")
    assert refused("MalformedPolicyDocumentException", KMS.put_key_policy, KeyId=key, Policy=foreign) == summary
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": missing}})
    assert missing in refused("MalformedPolicyDocument", IAM.create_role, RoleName="orphan", AssumeRolePolicyDocument=trust)
    own = json.loads(KMS.get_key_policy(KeyId=key, PolicyName="default")["Policy"])["Statement"]
    use = {**allow("kms:Encrypt"), "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/app-two"}}
    given = policy(*own, use)
    KMS.put_key_policy(KeyId=key, Policy=given)
    assert KMS.get_key_policy(KeyId=key, PolicyName="default")["Policy"] == given
    app.encrypt(KeyId=key, Plaintext=b"x")
    refused(DENIED, app.describe_key, KeyId=key)
    KMS.put_key_policy(KeyId=key, Policy=shut, BypassPolicyLockoutSafetyCheck=True)
    refused(DENIED, KMS.describe_key, KeyId=key)
    app.put_key_policy(KeyId=key, Policy=given, BypassPolicyLockoutSafetyCheck=True)
    KMS.describe_key(KeyId=key)


def grants_count_from_their_answer_on_until_they_end():
    app = kms_of(user("app-three"))
    arn = f"arn:aws:iam::{ACCOUNT}:user/app-three"
    key = new_key()
    refused(DENIED, app.encrypt, KeyId=key["KeyId"], Plaintext=b"x")
    refused(
        "InvalidArnException", KMS.create_grant, KeyId=key["KeyId"], GranteePrincipal=arn + "x", Operations=["Encrypt"]
    )
    grant = KMS.create_grant(
        KeyId=key["KeyId"],
        GranteePrincipal=arn,
        RetiringPrincipal=arn,
        Operations=["Encrypt", "Decrypt"],
        Constraints={"EncryptionContextSubset": {"tenant": "one"}},
        Name="n",
    )
    one = {"EncryptionContext": {"tenant": "one", "more": "x"}}
    sealed = app.encrypt(KeyId=key["KeyId"], Plaintext=b"x", **one)["CiphertextBlob"]
    assert app.decrypt(CiphertextBlob=sealed, **one)["Plaintext"] == b"x"
    refused(DENIED, app.encrypt, KeyId=key["KeyId"], Plaintext=b"x")
    listed = KMS.list_grants(KeyId=key["KeyId"])["Grants"]
    assert [entry["GranteePrincipal"] for entry in listed] == [arn], listed
    assert KMS.list_retirable_grants(RetiringPrincipal=arn)["Grants"][0]["GrantId"] == grant["GrantId"]
    app.retire_grant(GrantToken=grant["GrantToken"])
    refused(DENIED, app.decrypt, CiphertextBlob=sealed, **one)
    again = KMS.create_grant(KeyId=key["KeyId"], GranteePrincipal=arn, Operations=["DescribeKey"])["GrantId"]
    app.describe_key(KeyId=key["KeyId"])
    KMS.revoke_grant(KeyId=key["KeyId"], GrantId=again)
    refused(DENIED, app.describe_key, KeyId=key["KeyId"])
    refused("NotFoundException", KMS.revoke_grant, KeyId=key["KeyId"], GrantId=again)


def terraform_29340_a_grantee_is_shown_as_an_id() -> None:
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
    role = IAM.create_role(RoleName="grantee", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    key = new_key()["KeyId"]
    KMS.create_grant(KeyId=key, GranteePrincipal=role, RetiringPrincipal=role, Operations=["Encrypt"])
    listed = KMS.list_grants(KeyId=key)["Grants"]
    assert [(grant["GranteePrincipal"], grant["RetiringPrincipal"]) for grant in listed] == [(role, role)], listed
    # As at AWS, only one who is gone is: the name may be somebody else's.
    IAM.delete_role(RoleName="grantee")
    assert KMS.list_grants(KeyId=key)["Grants"][0]["GranteePrincipal"].startswith("AROA")


def policies_are_simulated_by_the_code_that_decides():
    IAM.create_user(UserName="simulated")
    IAM.put_user_policy(
        UserName="simulated",
        PolicyName="p",
        PolicyDocument=policy(
            allow("kms:*", Condition={"StringEquals": {"kms:EncryptionContext:tenant": "one"}}),
            {**allow("kms:Decrypt"), "Effect": "Deny"},
        ),
    )
    results = IAM.simulate_principal_policy(
        PolicySourceArn=f"arn:aws:iam::{ACCOUNT}:user/simulated",
        ActionNames=["kms:Encrypt", "kms:Decrypt", "iam:CreateUser"],
        ContextEntries=[
            {"ContextKeyName": "kms:EncryptionContext:tenant", "ContextKeyValues": ["one"], "ContextKeyType": "string"}
        ],
    )["EvaluationResults"]
    decisions = [result["EvalDecision"] for result in results]
    assert decisions == ["allowed", "explicitDeny", "implicitDeny"], decisions
    assert results[0]["MatchedStatements"][0]["SourcePolicyId"] == "p", results


def other_regions_decide_by_the_same_policies():
    key = new_key(MultiRegion=True)["KeyId"]
    own = policy(allow("kms:*", f"arn:aws:kms:{THERE}:{ACCOUNT}:key/{key}", Principal={"AWS": ACCOUNT}))
    asked = {"KeyId": key, "ReplicaRegion": THERE}
    refused("MalformedPolicyDocumentException", KMS.replicate_key, **asked, Policy=own.replace(THERE, HERE))
    KMS.replicate_key(**asked, Policy=own)
    user("app-four", allow("kms:Encrypt"))
    there = boto3.Session(profile_name=f"concord-{THERE}")
    client = kms_of(session_of("app-four", THERE))
    until("the user", lambda: client.encrypt(KeyId=key, Plaintext=b"x"), REFUSAL)
    refused(DENIED, client.list_keys)
    elsewhere = there.client("iam", config=CLIENT)
    forwarded = elsewhere.create_user(UserName="elsewhere")["User"]["UserId"]
    assert {iam.get_user(UserName="elsewhere")["User"]["UserId"] for iam in (IAM, elsewhere)} == {forwarded}
    elsewhere.delete_user(UserName="elsewhere")
    assert elsewhere.get_user(UserName="app-four")["User"]["UserName"] == "app-four"
    IAM.delete_user_policy(UserName="app-four", PolicyName="own")

    def is_refused():
        refused(DENIED, client.encrypt, KeyId=key, Plaintext=b"x")
        return True

    until("the end of its rights", is_refused, AssertionError)


def deny(action, condition):
    return {**allow(action), "Effect": "Deny", "Condition": condition}


def open_role(name, *statements, **more):
    """A new role for all whom the account lets assume it."""
    trust = {"Effect": "Allow", "Action": "sts:*", "Principal": {"AWS": ROOT}}
    role = IAM.create_role(RoleName=name, AssumeRolePolicyDocument=policy(trust), **more)["Role"]
    IAM.put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=policy(*statements))
    return {"RoleArn": role["Arn"], "RoleSessionName": name}


def a_grant_to_an_account_leaves_it_to_that_accounts_policies():
    managed = allow(["kms:*Policy", "kms:*Grant*"], Principal={"AWS": ROOT})
    key = new_key(Policy=policy(managed))["Arn"]
    nobody, somebody = kms_of(user("anybody")), kms_of(user("let-in", allow(["kms:Encrypt", "kms:RetireGrant"])))
    refused(DENIED, somebody.encrypt, KeyId=key, Plaintext=b"x")
    grant = KMS.create_grant(KeyId=key, GranteePrincipal=ROOT, RetiringPrincipal=ROOT, Operations=["Encrypt"])
    somebody.encrypt(KeyId=key, Plaintext=b"x")
    refused(DENIED, nobody.encrypt, KeyId=key, Plaintext=b"x")
    assert grant["GrantId"] in str(KMS.list_retirable_grants(RetiringPrincipal=ROOT)["Grants"])
    refused(DENIED, nobody.retire_grant, GrantToken=grant["GrantToken"])
    somebody.retire_grant(GrantToken=grant["GrantToken"])


def a_retry_of_retire_grant_succeeds():
    key, grantee = new_key()["Arn"], kms_of(user("retrying"))
    principal = f"arn:aws:iam::{ACCOUNT}:user/retrying"
    for kms, afterwards in (KMS, "NotFoundException"), (grantee, DENIED):
        token = KMS.create_grant(KeyId=key, GranteePrincipal=principal, Operations=["RetireGrant"])["GrantToken"]
        retried(kms.retire_grant, GrantToken=token)
        assert KMS.list_grants(KeyId=key)["Grants"] == []
        refused(afterwards, kms.retire_grant, GrantToken=token)


def conditions_see_what_is_made_however_it_is_asked_for():
    shared = new_key(MultiRegion=True)["Arn"]
    limits = {"EncryptionContextSubset": {"a": "b"}}
    grant = KMS.create_grant(KeyId=shared, GranteePrincipal=ROOT, Operations=["Encrypt"], Constraints=limits)
    granted = {"KeyId": shared, "GrantId": grant["GrantId"]}
    replica, mac = {"KeyId": shared, "ReplicaRegion": THERE}, {"KeyUsage": "GENERATE_VERIFY_MAC"}
    kms = kms_of(user("restricted"))
    for action, name, value, call, parameters in [
        ("CreateKey", "KeySpec", "HMAC_256", kms.create_key, {"CustomerMasterKeySpec": "HMAC_256", **mac}),
        ("CreateKey", "CustomerMasterKeySpec", "HMAC_256", kms.create_key, {"KeySpec": "HMAC_256", **mac}),
        ("CreateKey", "CustomerMasterKeyUsage", "ENCRYPT_DECRYPT", kms.create_key, {}),
        ("CreateKey", "MultiRegionKeyType", "PRIMARY", kms.create_key, {"MultiRegion": True}),
        ("CreateKey", "MultiRegionKeyType", "REPLICA", kms.replicate_key, replica),
        ("CreateKey", "MultiRegion", "true", kms.replicate_key, replica),
        ("ListGrants", "GrantIsForAWSResource", "false", kms.list_grants, {"KeyId": shared}),
        ("RevokeGrant", "GrantIsForAWSResource", "false", kms.revoke_grant, granted),
        ("RetireGrant", "GrantConstraintType", "EncryptionContextSubset", kms.retire_grant, granted),
    ]:
        document = policy(allow("kms:*"), deny(f"kms:{action}", {"StringEquals": {f"kms:{name}": value}}))
        IAM.put_user_policy(UserName="restricted", PolicyName="own", PolicyDocument=document)
        assert "explicit deny" in refused(DENIED, call, **parameters), name


def transitive_tags_and_the_source_identity_last_through_a_chain_of_roles():
    kept = {"aws:PrincipalTag/team": "shop", "aws:SourceIdentity": "alice"}
    only_then = {"StringEquals": kept, "Null": {"aws:PrincipalTag/shift": "true"}}
    role = open_role("chained", allow("sts:*"), allow("kms:ListKeys", Condition=only_then), MaxSessionDuration=7_200)

    def sts_in(begun):
        return session_with(begun["Credentials"]).client("sts", config=CLIENT)

    refused("AccessDenied", user("nameless", allow("sts:AssumeRole")).client("sts").assume_role, **role, SourceIdentity="bob")
    # A user's session begins no chain.
    sts = sts_in(ADMINISTRATOR.client("sts", config=CLIENT).get_session_token())
    tags = [{"Key": "team", "Value": "shop"}, {"Key": "shift", "Value": "night"}]
    first = sts_in(sts.assume_role(**role, DurationSeconds=7_200, Tags=tags, TransitiveTagKeys=["Team"], SourceIdentity="alice"))
    for other in ({"DurationSeconds": 7_200}, {"SourceIdentity": "bob"}):
        refused("ValidationError", first.assume_role, **role, **other)
    third = sts_in(first.assume_role(**role)).assume_role(**role)
    assert third["SourceIdentity"] == "alice"
    kms_of(session_with(third["Credentials"])).list_keys()


def a_session_with_a_long_managed_policy_is_good_in_other_regions():
    document = policy(allow("kms:ListKeys", Sid="A" * 6_000))
    bound = IAM.create_policy(PolicyName="lengthy", PolicyDocument=document)["Policy"]["Arn"]
    role = open_role("travelling", allow("kms:*"))
    begun = ADMINISTRATOR.client("sts", config=CLIENT).assume_role(**role, PolicyArns=[{"arn": bound}])
    there = kms_of(session_with(begun["Credentials"], THERE))
    until("the role to be known there", there.list_keys, REFUSAL)
    refused(DENIED, there.list_aliases)


def what_narrows_a_request_is_heeded_or_refused():
    key, service = {"KeyId": new_key()["Arn"]}, "s3.amazonaws.com"
    grant = {**key, "GranteePrincipal": ROOT, "Operations": ["Encrypt"]}
    for call, parameters in [
        (KMS.create_grant, {**grant, "Constraints": {"SourceArn": f"arn:aws:sqs:{HERE}:{ACCOUNT}:orders"}}),
        (KMS.create_grant, {**grant, "RetiringServicePrincipal": service}),
        (KMS.list_grants, {**key, "GranteeServicePrincipal": service}),
    ]:
        refused("UnsupportedOperationException", call, **parameters)
    role = open_role("narrowed", allow("sts:*"))["RoleArn"]
    for name in ("temporary", "lasting"):
        made = IAM.create_policy(PolicyName=name, Path=f"/{name}/", PolicyDocument=policy(allow("kms:ListKeys")))
        IAM.attach_role_policy(RoleName="narrowed", PolicyArn=made["Policy"]["Arn"])
    listed = IAM.list_attached_role_policies(RoleName="narrowed", PathPrefix="/temporary/")["AttachedPolicies"]
    assert [one["PolicyName"] for one in listed] == ["temporary"], listed

    def simulated(named, **more):
        guard = policy(allow("kms:Encrypt", Principal={"AWS": named}))
        asked = {"PolicySourceArn": role, "ActionNames": ["kms:Encrypt"], "ResourcePolicy": guard}
        return IAM.simulate_principal_policy(**asked, **more)["EvaluationResults"][0]["EvalDecision"]

    another = f"arn:aws:iam::{ACCOUNT}:user/another"
    assert simulated(role) == simulated(another, CallerArn=another) == "allowed"
    assert simulated(role, PermissionsBoundaryPolicyInputList=[policy(allow("sts:*"))]) == "implicitDeny"


def other_spellings_and_former_names_give_nothing():
    guarded = deny("iam:*", {"ForAnyValue:StringEquals": {"aws:TagKeys": "team"}})
    by_name = [allow("kms:ListKeys", Condition={"StringLike": {f"aws:{name}": "*speller"}}) for name in ("username", "PrincipalArn")]
    own = user("speller", allow("iam:*agUser"), allow("iam:UpdateGroup", f"arn:aws:iam::{ACCOUNT}:group/dev-*"), guarded, *by_name)
    iam = own.client("iam", config=CLIENT)
    IAM.tag_user(UserName="speller", Tags=[{"Key": "team", "Value": "shop"}])
    iam.tag_user(UserName="speller", Tags=[{"Key": "shift", "Value": "night"}])
    refused("AccessDenied", iam.tag_user, UserName="speller", Tags=[{"Key": "TEAM", "Value": "bank"}])
    refused("AccessDenied", iam.untag_user, UserName="speller", TagKeys=["TEAM"])
    IAM.create_group(GroupName="dev-a")
    refused("AccessDenied", iam.update_group, GroupName="dev-a", NewGroupName="chiefs")
    iam.meta.events.register("before-call.iam.UpdateGroup", lambda params, **_: params["body"].update(NewUserName="dev-b"))
    refused("ValidationError", iam.update_group, GroupName="dev-a", NewGroupName="chiefs")
    kms = kms_of(session_with(own.client("sts", config=CLIENT).get_session_token()["Credentials"]))
    kms.list_keys()
    IAM.update_user(UserName="speller", NewUserName="moved-on")
    refused(DENIED, kms.list_keys)


PROMISES = [
    users_and_what_they_have_are_managed,
    managed_policies_have_versions,
    roles_say_who_may_assume_them,
    whoever_assumes_a_role_has_its_rights_within_the_sessions_own,
    a_users_session_may_what_the_user_may_but_for_iam,
    a_user_may_do_what_its_policy_says_and_nothing_else,
    a_call_needs_the_right_to_all_that_it_does,
    ciphertexts_name_keys_of_any_account,
    a_key_policy_decides_for_its_key,
    grants_count_from_their_answer_on_until_they_end,
    terraform_29340_a_grantee_is_shown_as_an_id,
    policies_are_simulated_by_the_code_that_decides,
    other_regions_decide_by_the_same_policies,
    a_grant_to_an_account_leaves_it_to_that_accounts_policies,
    a_retry_of_retire_grant_succeeds,
    conditions_see_what_is_made_however_it_is_asked_for,
    transitive_tags_and_the_source_identity_last_through_a_chain_of_roles,
    a_session_with_a_long_managed_policy_is_good_in_other_regions,
    what_narrows_a_request_is_heeded_or_refused,
    other_spellings_and_former_names_give_nothing,
]

for promise in PROMISES:
    promise()
    print(promise.__name__.replace("_", " "))
