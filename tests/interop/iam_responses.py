"""IAM's managed policies, service-linked roles, paging, simulation and errors, through boto3.

Usage: iam_responses.py REGION
The node has a service named `queue`. Runs every case, and fails at the end if any has failed.
"""

import sys
import traceback

import acting
import boto3
import botocore.auth
import botocore.awsrequest
import botocore.credentials
from aws_calls import CLIENT, allow, policy, refused, retried
from botocore.config import Config

(REGION,) = sys.argv[1:]
ACCOUNT = "arn:aws:iam::111122223333"
AWS = "arn:aws:iam::aws:policy"
SESSION = boto3.Session(profile_name=f"concord-{REGION}")
IAM = SESSION.client("iam", config=CLIENT.merge(Config(parameter_validation=False)))
KMS = SESSION.client("kms", config=CLIENT)
USE = policy(allow("kms:Encrypt"))
TRUST = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": f"{ACCOUNT}:root"}})
TAGS = [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]


def user_with(name, *, attached=None, inline=None):
    """Creates a user, and returns its IAM and KMS clients."""
    IAM.create_user(UserName=name)
    if attached:
        IAM.attach_user_policy(UserName=name, PolicyArn=attached)
    if inline:
        IAM.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=inline)
    key = IAM.create_access_key(UserName=name)["AccessKey"]
    session = boto3.Session(key["AccessKeyId"], key["SecretAccessKey"], profile_name=f"concord-{REGION}")
    return [session.client(service, config=CLIENT) for service in ("iam", "kms")]


def new_policy(name, **more):
    return IAM.create_policy(PolicyName=name, PolicyDocument=USE, **more)["Policy"]["Arn"]


def common_managed_policies_allow_what_they_do_in_aws():
    key = KMS.create_key()["KeyMetadata"]["KeyId"]
    for name in ("ReadOnlyAccess", "SecurityAudit"):
        iam, kms = user_with(name, attached=f"{AWS}/{name}")
        iam.generate_credential_report()
        iam.get_credential_report()
        kms.get_key_policy(KeyId=key)
        refused("AccessDeniedException", kms.encrypt, KeyId=key, Plaintext=b"x")
        refused("AccessDenied", iam.create_user, UserName="more")
    iam, kms = user_with("power", attached=f"{AWS}/PowerUserAccess")
    kms.encrypt(KeyId=key, Plaintext=b"x")
    iam.list_roles()
    for call in (iam.list_users, iam.generate_credential_report, iam.get_credential_report):
        refused("AccessDenied", call)
    IAM.attach_user_policy(UserName="power", PolicyArn=f"{AWS}/AWSDenyAll")
    refused("AccessDeniedException", kms.list_keys)
    user_with("reader", attached=f"{AWS}/IAMReadOnlyAccess")[0].generate_credential_report()
    listed = IAM.list_policies(Scope="AWS", PathPrefix="/job-function/")["Policies"]
    assert [one["Arn"] for one in listed] == [f"{AWS}/job-function/{name}" for name in ("SupportUser", "ViewOnlyAccess")]
    for one in IAM.list_policies(Scope="AWS")["Policies"]:
        assert IAM.get_policy_version(PolicyArn=one["Arn"], VersionId="v1")["PolicyVersion"]["Document"]["Statement"]


def aws_managed_policies_are_read_only():
    named = {"PolicyArn": f"{AWS}/AdministratorAccess"}
    refused("NoSuchEntity", IAM.get_policy_version, **named, VersionId="v2")
    assert IAM.get_policy(**named)["Policy"]["Tags"] == IAM.list_policy_tags(**named)["Tags"] == []
    assert refused("AccessDenied", IAM.delete_policy, **named) == "Cannot delete policies outside your own account."
    refused("AccessDenied", IAM.create_policy_version, **named, PolicyDocument=USE)


def service_linked_roles_are_created_protected_and_deleted():
    service = "autoscaling.amazonaws.com"
    role = IAM.create_service_linked_role(AWSServiceName=service, CustomSuffix="web", Description="d")["Role"]
    assert role["Arn"] == f"{ACCOUNT}:role/aws-service-role/{service}/AWSServiceRoleForAutoScaling_web", role
    assert role["AssumeRolePolicyDocument"]["Statement"][0]["Principal"] == {"Service": service}, role
    key = KMS.create_key()["KeyMetadata"]["KeyId"]
    KMS.create_grant(KeyId=key, GranteePrincipal=role["Arn"], Operations=["Decrypt"])
    assert "has been taken" in refused("InvalidInput", IAM.create_service_linked_role, AWSServiceName=service, CustomSuffix="web")
    refused("InvalidInput", IAM.create_service_linked_role, AWSServiceName="rds.amazonaws.com", CustomSuffix="web")
    refused("InvalidInput", IAM.create_service_linked_role, AWSServiceName="unknown.amazonaws.com")
    refused("InvalidInput", IAM.create_role, RoleName="fake", Path=role["Path"], AssumeRolePolicyDocument=TRUST)

    named = {"RoleName": role["RoleName"]}
    IAM.update_role(**named, Description="changed")
    IAM.tag_role(**named, Tags=TAGS)
    for call, more in [
        (IAM.delete_role, {}),
        (IAM.update_role, {"MaxSessionDuration": 7_200}),
        (IAM.update_assume_role_policy, {"PolicyDocument": TRUST}),
        (IAM.put_role_policy, {"PolicyName": "p", "PolicyDocument": USE}),
        (IAM.attach_role_policy, {"PolicyArn": f"{AWS}/AdministratorAccess"}),
    ]:
        refused("UnmodifiableEntity", call, **named, **more)
    refused("NoSuchEntity", IAM.get_service_linked_role_deletion_status, DeletionTaskId="task/unknown")
    task = retried(IAM.delete_service_linked_role, **named)["DeletionTaskId"]
    assert IAM.get_service_linked_role_deletion_status(DeletionTaskId=task)["Status"] == "SUCCEEDED"
    refused("NoSuchEntity", IAM.get_role, **named)
    IAM.create_role(RoleName="ordinary", AssumeRolePolicyDocument=TRUST)
    refused("InvalidInput", IAM.delete_service_linked_role, RoleName="ordinary")


def service_linked_roles_obey_the_service_name_condition():
    condition = {"StringEquals": {"iam:AWSServiceName": "mrk.kms.amazonaws.com"}}
    iam, _ = user_with("linker", inline=policy(allow("iam:CreateServiceLinkedRole", Condition=condition)))
    refused("AccessDenied", iam.create_service_linked_role, AWSServiceName="queue.amazonaws.com")
    name = iam.create_service_linked_role(AWSServiceName="mrk.kms.amazonaws.com")["Role"]["RoleName"]
    (attached,) = IAM.list_attached_role_policies(RoleName=name)["AttachedPolicies"]
    refused("InvalidInput", IAM.attach_user_policy, UserName="linker", PolicyArn=attached["PolicyArn"])
    IAM.delete_service_linked_role(RoleName=name)
    assert IAM.create_service_linked_role(AWSServiceName="queue.amazonaws.com")["Role"]["RoleName"] == "AWSServiceRoleForQueue"


def a_request_to_a_service_is_a_use_of_the_access_key():
    def new_credentials(name):
        IAM.create_user(UserName=name)
        key = IAM.create_access_key(UserName=name)["AccessKey"]
        return botocore.credentials.Credentials(key["AccessKeyId"], key["SecretAccessKey"])

    service, customer = new_credentials("queue"), new_credentials("customer")
    request = botocore.awsrequest.AWSRequest("GET", "http://queue.test/orders")
    botocore.auth.S3SigV4Auth(customer, "queue", REGION).add_auth(request)
    headers = [f"{name}: {value}" for name, value in {"Host": "queue.test", **request.headers}.items()]
    status, text = acting.ask(IAM.meta.endpoint_url, REGION, service, "\n".join(["GET /orders", *headers]))
    assert status == 200, text
    assert IAM.get_access_key_last_used(AccessKeyId=customer.access_key)["AccessKeyLastUsed"]["ServiceName"] == "queue"


def every_listing_pages():
    IAM.create_user(UserName="paged", Tags=TAGS)
    IAM.create_role(RoleName="paged", AssumeRolePolicyDocument=TRUST, Tags=TAGS)
    arn = new_policy("paged", Tags=TAGS)
    provider = IAM.create_open_id_connect_provider(Url="https://localhost/paged", Tags=TAGS)["OpenIDConnectProviderArn"]
    IAM.create_policy_version(PolicyArn=arn, PolicyDocument=USE)
    IAM.attach_user_policy(UserName="paged", PolicyArn=arn)
    IAM.attach_role_policy(RoleName="paged", PolicyArn=arn)
    actions = {"ActionNames": ["kms:Encrypt", "kms:Decrypt"]}
    for call, parameters in [
        (IAM.list_user_tags, {"UserName": "paged"}),
        (IAM.list_role_tags, {"RoleName": "paged"}),
        (IAM.list_policy_tags, {"PolicyArn": arn}),
        (IAM.list_open_id_connect_provider_tags, {"OpenIDConnectProviderArn": provider}),
        (IAM.list_policy_versions, {"PolicyArn": arn}),
        (IAM.list_entities_for_policy, {"PolicyArn": arn}),
        (IAM.simulate_custom_policy, {"PolicyInputList": [USE], **actions}),
        (IAM.simulate_principal_policy, {"PolicySourceArn": f"{ACCOUNT}:user/paged", **actions}),
    ]:
        first = call(**parameters, MaxItems=1)
        second = call(**parameters, MaxItems=1, Marker=first["Marker"])
        assert first["IsTruncated"] and not second["IsTruncated"] and "Marker" not in second, call
        assert len(entries(first)) == 1, call
        assert sorted(entries(first) + entries(second)) == sorted(entries(call(**parameters))), call
        refused("InvalidInput", call, **parameters, Marker="nonsense")
    refused("InvalidInput", IAM.list_account_aliases, Marker="nonsense")


def entries(page):
    return [str(entry) for value in page.values() if isinstance(value, list) for entry in value]


def parameters_without_an_effect_are_rejected():
    simulated = {"PolicyInputList": [USE], "ActionNames": ["kms:Encrypt"]}
    message = refused("ValidationError", IAM.simulate_custom_policy, **simulated, ResourceHandlingOption="EC2-VPC-EBS")
    assert "ResourceHandlingOption" in message, message
    refused("InvalidInput", IAM.simulate_custom_policy, **simulated, PermissionsBoundaryPolicyInputList=[USE, USE])
    entry = {"ContextKeyName": "aws:username", "ContextKeyValues": ["a"], "ContextKeyType": "text"}
    refused("ValidationError", IAM.simulate_custom_policy, **simulated, ContextEntries=[entry])
    refused("ValidationError", IAM.get_account_authorization_details, Filter=["Users"])
    refused("ValidationError", IAM.list_users, PathPrefix="staff/")
    refused("ValidationError", IAM.list_virtual_mfa_devices, AssignmentStatus="Lost")
    for name in ("PermissionBoundary", "PermissionsBoundary.member.1", "RoleName"):
        iam = SESSION.client("iam", config=CLIENT)
        iam.meta.events.register("before-call.iam.CreateUser", lambda params, name=name, **_: params["body"].update({name: "x"}))
        assert name in refused("ValidationError", iam.create_user, UserName="unbounded")


def groups_are_simulated():
    group = IAM.create_group(GroupName="writers", Path="/teams/")["Group"]["Arn"]
    IAM.put_group_policy(GroupName="writers", PolicyName="use", PolicyDocument=USE)
    asked = {"ActionNames": ["kms:Encrypt", "kms:Decrypt"]}
    results = IAM.simulate_principal_policy(PolicySourceArn=group, **asked)["EvaluationResults"]
    assert [result["EvalDecision"] for result in results] == ["allowed", "implicitDeny"], results
    assert results[0]["MatchedStatements"][0]["SourcePolicyId"] == "use", results
    assert IAM.get_context_keys_for_principal_policy(PolicySourceArn=group)["ContextKeyNames"] == []
    message = refused("NoSuchEntity", IAM.simulate_principal_policy, PolicySourceArn=group + "x", **asked)
    assert message == "The group with name writersx cannot be found.", message


def simulation_explains_its_results():
    def simulate(document, **more):
        asked = {"PolicyInputList": [document], "ActionNames": ["kms:Encrypt"], "ResourceArns": ["arn:aws:s3:::shop"]}
        return IAM.simulate_custom_policy(**asked, **more)["EvaluationResults"][0]

    assert simulate(USE)["ResourceSpecificResults"][0]["EvalResourceDecision"] == "allowed"
    assert simulate(USE, ResourceOwner="arn:aws:iam::444455556666:root")["EvalDecision"] == "implicitDeny"
    conditional = policy(allow("kms:Encrypt", Condition={"StringEquals": {"aws:username": "a"}}))
    assert simulate(conditional)["MissingContextValues"] == ["aws:username"]
    for boundary, allowed in [(USE, True), (policy(allow("kms:Decrypt")), False)]:
        result = simulate(conditional, PermissionsBoundaryPolicyInputList=[boundary])
        assert result["PermissionsBoundaryDecisionDetail"] == {"AllowedByPermissionsBoundary": allowed}, result


def responses_have_the_members_of_aws():
    model = IAM.meta.service_model.shape_for("summaryKeyType")
    assert set(IAM.get_account_summary()["SummaryMap"]) == set(model.enum)
    IAM.create_role(RoleName="plain", AssumeRolePolicyDocument=TRUST)
    assert IAM.get_role(RoleName="plain")["Role"]["RoleLastUsed"] == {}
    details = IAM.get_account_authorization_details()
    assert all("Tags" in entry for entry in details["UserDetailList"] + details["RoleDetailList"]), details


def tags_of_policies_are_case_sensitive():
    named = {"PolicyArn": new_policy("cased", Tags=[{"Key": "A", "Value": "upper"}])}
    IAM.tag_policy(**named, Tags=[{"Key": "a", "Value": "lower"}])
    assert len(IAM.list_policy_tags(**named)["Tags"]) == 2
    IAM.untag_policy(**named, TagKeys=["a"])
    assert IAM.list_policy_tags(**named)["Tags"] == [{"Key": "A", "Value": "upper"}]


def errors_are_those_of_aws():
    arn, user = new_policy("errors"), {"UserName": "errors"}
    missing = arn + "-missing"
    user_with("errors")
    IAM.create_access_key(**user)
    for _ in range(4):
        IAM.create_policy_version(PolicyArn=arn, PolicyDocument=USE)
    for code, text, call, parameters in [
        ("NoSuchEntity", f"Policy {missing} was not found.", IAM.delete_policy, {"PolicyArn": missing}),
        ("NoSuchEntity", f"Policy {arn} version v9 does not", IAM.get_policy_version, {"PolicyArn": arn, "VersionId": "v9"}),
        ("NoSuchEntity", "The user with name nobody", IAM.list_mfa_devices, {"UserName": "nobody"}),
        ("ValidationError", "'versionId'", IAM.get_policy_version, {"PolicyArn": arn, "VersionId": "v01"}),
        ("ValidationError", "is not valid", IAM.attach_user_policy, {**user, "PolicyArn": "only-the-name-of-a-policy"}),
        ("InvalidInput", "is not valid", IAM.put_user_permissions_boundary, {**user, "PermissionsBoundary": f"{ACCOUNT}:x/y"}),
        ("EntityAlreadyExists", "A policy called errors", new_policy, {"name": "errors", "Path": "/other/"}),
        ("LimitExceeded", "up to 5 versions", IAM.create_policy_version, {"PolicyArn": arn, "PolicyDocument": USE}),
        ("LimitExceeded", "AccessKeysPerUser: 2", IAM.create_access_key, user),
        ("AccessDenied", "access key AKIA", IAM.get_access_key_last_used, {"AccessKeyId": "AKIAIOSFODNN7EXAMPLE"}),
        ("ValidationError", "'description'", new_policy, {"name": "wordy", "Description": "x" * 1_001}),
        ("ValidationError", "'tags.1.member.key'", IAM.tag_user, {**user, "Tags": [{"Key": "a!", "Value": ""}]}),
        ("ValidationError", "'tags.1.member.value'", IAM.tag_user, {**user, "Tags": [{"Key": "a", "Value": "x" * 257}]}),
        ("ValidationError", "'tagKeys'", IAM.untag_user, {**user, "TagKeys": [str(number) for number in range(51)]}),
        ("InvalidInput", "Duplicate tag keys found.", IAM.tag_user, {**user, "Tags": TAGS + TAGS}),
    ]:
        message = refused(code, call, **parameters)
        assert text in message, message


CASES = [
    common_managed_policies_allow_what_they_do_in_aws,
    aws_managed_policies_are_read_only,
    service_linked_roles_are_created_protected_and_deleted,
    service_linked_roles_obey_the_service_name_condition,
    a_request_to_a_service_is_a_use_of_the_access_key,
    every_listing_pages,
    parameters_without_an_effect_are_rejected,
    groups_are_simulated,
    simulation_explains_its_results,
    responses_have_the_members_of_aws,
    tags_of_policies_are_case_sensitive,
    errors_are_those_of_aws,
]

failed = []
for case in CASES:
    try:
        case()
    except Exception:
        traceback.print_exc(limit=2)
        failed.append(case.__name__)
sys.exit(f"failed: {failed}" if failed else 0)
