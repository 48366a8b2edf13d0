// Calls KMS, STS and IAM with version 2 of the AWS SDK for JavaScript, which does not sign Content-Type.
//
// Usage: sdk_v2_calls.mjs REGION
// Prints one line for each check that passes.

import assert from "node:assert/strict";
import { settingsOf } from "./profiles.mjs";

process.env.AWS_SDK_JS_SUPPRESS_MAINTENANCE_MODE_MESSAGE = "1";
process.noDeprecation = true;
const { default: AWS } = await import("aws-sdk");

const { profile, region, endpoint } = settingsOf(process.argv[2]);
const credentials = new AWS.SharedIniFileCredentials({ profile, filename: process.env.AWS_SHARED_CREDENTIALS_FILE });
AWS.config.update({ credentials, region, maxRetries: 0 });

const kms = new AWS.KMS({ endpoint });
const { KeyId, AWSAccountId } = (await kms.createKey().promise()).KeyMetadata;
const { CiphertextBlob, Plaintext } = await kms.generateDataKey({ KeyId, KeySpec: "AES_256" }).promise();
assert.deepEqual((await kms.decrypt({ CiphertextBlob }).promise()).Plaintext, Plaintext);
await kms.disableKey({ KeyId }).promise();
await assert.rejects(kms.decrypt({ CiphertextBlob }).promise(), { code: "DisabledException" });
console.log("KMS");

assert.equal((await new AWS.STS({ endpoint }).getCallerIdentity().promise()).Account, AWSAccountId);
console.log("STS");

const iam = new AWS.IAM({ endpoint });
const user = { UserName: "sdk-v2" };
assert.equal((await iam.createUser(user).promise()).User.UserName, user.UserName);
await iam.deleteUser(user).promise();
await assert.rejects(iam.getUser(user).promise(), { code: "NoSuchEntity" });
console.log("IAM");
