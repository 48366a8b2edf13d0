// The unmodified JavaScript SDK manages users, roles, policies, keys and grants, and each step shows in what somebody may do.
// AWS_CONFIG_FILE and AWS_SHARED_CREDENTIALS_FILE name a cluster's profiles.
//
// Usage: client_iam_calls.mjs REGION
// Prints one line for each promise that was kept, and ends with an exception at the first that was not.

import assert from "node:assert/strict";
import * as models from "@aws-sdk/client-iam";
import { MalformedPolicyDocumentException } from "@aws-sdk/client-kms";
import { STS } from "@aws-sdk/client-sts";
import { kms, settingsOf } from "./profiles.mjs";

const [HERE] = process.argv.slice(2);
const DENIED = { name: "AccessDeniedException" };
const ENDED = { name: "UnrecognizedClientException" };
const iam = new models.IAM(settingsOf(HERE));
const owner = kms(HERE);
const KeyId = (await owner.createKey({})).KeyMetadata.Arn;

/** @typedef {{AccessKeyId: string, SecretAccessKey: string, SessionToken?: string}} Credentials */

/** @type {(...statements: object[]) => string} */
const policy = (...Statement) => JSON.stringify({ Version: "2012-10-17", Statement }, null, 1);

/** @type {(action: string, more?: object) => object} */
const allow = (Action, more = {}) => ({ Effect: "Allow", Action, Resource: KeyId, ...more });

/** @type {(given: Credentials) => object} */
const signedBy = (given) => ({
  credentials: { accessKeyId: given.AccessKeyId, secretAccessKey: given.SecretAccessKey, sessionToken: given.SessionToken },
});

/** @type {(who: Credentials, more?: object) => Promise<object>} */
const encrypt = (who, more = {}) => kms(HERE, "", signedBy(who)).encrypt({ KeyId, Plaintext: new Uint8Array(1), ...more });

/** @type {(name: string) => Promise<Credentials & {UserName: string, Arn: string}>} */
async function newUser(UserName) {
  const { User } = await iam.createUser({ UserName, Path: "/javascript/" });
  const user = { ...(await iam.createAccessKey({ UserName })).AccessKey, Arn: User.Arn };
  await assert.rejects(encrypt(user), DENIED);
  return user;
}

async function aUserLivesItsLife() {
  const user = await newUser("js-user");
  const { UserName, AccessKeyId } = user;
  assert.ok(Math.abs((await iam.getUser({ UserName })).User.CreateDate - Date.now()) < 60_000);
  await assert.rejects(iam.createUser({ UserName }), models.EntityAlreadyExistsException);
  const [own, PolicyDocument] = [{ UserName, PolicyName: "own" }, policy(allow("kms:Encrypt"))];
  await iam.putUserPolicy({ ...own, PolicyDocument });
  assert.equal(decodeURIComponent((await iam.getUserPolicy(own)).PolicyDocument), PolicyDocument);
  await encrypt(user);
  await assert.rejects(iam.deleteUser({ UserName }), models.DeleteConflictException);
  await iam.deleteUserPolicy(own);
  await assert.rejects(encrypt(user), DENIED);
  await iam.deleteAccessKey({ UserName, AccessKeyId });
  await assert.rejects(encrypt(user), ENDED);
  await iam.deleteUser({ UserName });
  await assert.rejects(iam.getUser({ UserName }), models.NoSuchEntityException);
}

async function aGroupsManagedPolicyCountsInItsDefaultVersion() {
  const [user, GroupName] = [await newUser("js-member"), "js-group"];
  const made = await iam.createPolicy({ PolicyName: "js-policy", PolicyDocument: policy(allow("kms:Encrypt")) });
  const PolicyArn = made.Policy.Arn;
  await iam.createGroup({ GroupName });
  await iam.attachGroupPolicy({ GroupName, PolicyArn });
  await iam.addUserToGroup({ GroupName, UserName: user.UserName });
  await encrypt(user);
  await iam.createPolicyVersion({ PolicyArn, PolicyDocument: policy(allow("kms:Decrypt")), SetAsDefault: true });
  await assert.rejects(encrypt(user), DENIED);
  await iam.deletePolicyVersion({ PolicyArn, VersionId: "v1" });
  await iam.detachGroupPolicy({ GroupName, PolicyArn });
  await iam.deletePolicy({ PolicyArn });
  await assert.rejects(iam.getPolicy({ PolicyArn }), models.NoSuchEntityException);
}

async function aRoleIsAssumedUntilItIsDeleted() {
  const [user, RoleName] = [await newUser("js-assumer"), "js-role"];
  const trust = policy({ Effect: "Allow", Principal: { AWS: user.Arn }, Action: "sts:AssumeRole" });
  const { Role } = await iam.createRole({ RoleName, AssumeRolePolicyDocument: trust });
  await iam.putRolePolicy({ RoleName, PolicyName: "own", PolicyDocument: policy(allow("kms:Encrypt")) });
  const asked = { RoleArn: Role.Arn, RoleSessionName: "night" };
  await assert.rejects(new STS(settingsOf(HERE)).assumeRole(asked), { name: "AccessDenied" });
  const { Credentials } = await new STS({ ...settingsOf(HERE), ...signedBy(user) }).assumeRole(asked);
  await encrypt(Credentials);
  await iam.deleteRolePolicy({ RoleName, PolicyName: "own" });
  await iam.deleteRole({ RoleName });
  await assert.rejects(encrypt(Credentials), ENDED);
}

async function aKeyPolicyLetsInWhomItNames() {
  const user = await newUser("js-named");
  const named = allow("kms:Encrypt", { Principal: { AWS: user.Arn } });
  await assert.rejects(owner.putKeyPolicy({ KeyId, Policy: policy(named) }), MalformedPolicyDocumentException);
  const Policy = policy(...JSON.parse((await owner.getKeyPolicy({ KeyId })).Policy).Statement, named);
  await owner.putKeyPolicy({ KeyId, Policy });
  assert.equal((await owner.getKeyPolicy({ KeyId })).Policy, Policy);
  await encrypt(user);
}

async function aGrantCountsUntilItIsRetiredOrRevoked() {
  const [user, EncryptionContext] = [await newUser("js-grantee"), { tenant: "one" }];
  const Constraints = { EncryptionContextSubset: EncryptionContext };
  const asked = { KeyId, GranteePrincipal: user.Arn, RetiringPrincipal: user.Arn, Operations: ["Encrypt"], Constraints };
  const retire = ({ GrantToken }) => kms(HERE, "", signedBy(user)).retireGrant({ GrantToken });
  const revoke = ({ GrantId }) => owner.revokeGrant({ KeyId, GrantId });
  for (const end of [retire, revoke]) {
    const grant = await owner.createGrant(asked);
    const listed = (await owner.listGrants({ KeyId })).Grants.map((it) => [it.GrantId, it.GranteePrincipal, it.Constraints]);
    assert.deepEqual(listed, [[grant.GrantId, user.Arn, Constraints]]);
    await encrypt(user, { EncryptionContext });
    await assert.rejects(encrypt(user), DENIED);
    await end(grant);
    await assert.rejects(encrypt(user, { EncryptionContext }), DENIED);
  }
}

async function usersComeInPages() {
  const pages = [];
  for await (const { Users } of models.paginateListUsers({ client: iam, pageSize: 3 }, { PathPrefix: "/javascript/" })) {
    pages.push(Users.map((user) => user.UserName));
  }
  assert.deepEqual(pages, [["js-assumer", "js-grantee", "js-member"], ["js-named"]]);
}

const PROMISES = [
  aUserLivesItsLife,
  aGroupsManagedPolicyCountsInItsDefaultVersion,
  aRoleIsAssumedUntilItIsDeleted,
  aKeyPolicyLetsInWhomItNames,
  aGrantCountsUntilItIsRetiredOrRevoked,
  usersComeInPages,
];

for (const promise of PROMISES) {
  await promise();
  console.log(promise.name);
}
