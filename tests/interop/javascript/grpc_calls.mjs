// Calls one node with grpc-js, using the published kms.proto.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const require = createRequire(`${process.env.CONCORD_NODE_MODULES}/`);
const grpc = require("@grpc/grpc-js");
const loader = require("@grpc/proto-loader");

const PATIENT_MS = 60_000;
const NODE = Number(process.env.KMSD_PID);

const proto = fileURLToPath(new URL("../../../proto/kms/v1/kms.proto", import.meta.url));
const { Kms } = grpc.loadPackageDefinition(loader.loadSync(proto)).concord.kms.v1;
const files = ["CA", "KEY", "CERTIFICATE"].map((name) => readFileSync(process.env[name]));
// A retry would hide a broken connection, and a service configuration would be looked up in DNS.
const options = { "grpc.enable_retries": 0, "grpc.service_config_disable_resolution": 1 };
const kms = new Kms(process.env.ADDRESS, grpc.credentials.createSsl(...files), options);
after(() => kms.close());

function call(name, request = {}, timeoutMs = PATIENT_MS) {
  return promisify(kms[name]).call(kms, request, { deadline: Date.now() + timeoutMs });
}

/** Makes concurrent calls, and returns the set of their status codes. */
async function codesOf(count, timeoutMs) {
  const settled = await Promise.allSettled(Array.from({ length: count }, () => call("ListKeys", {}, timeoutMs)));
  return new Set(settled.map(({ reason }) => reason?.code ?? grpc.status.OK));
}

test("a data key decrypts", async () => {
  const { keyId } = (await call("CreateKey")).keyMetadata;
  const { plaintext, ciphertextBlob } = await call("GenerateDataKey", { keyId, numberOfBytes: 32 });
  assert.equal(plaintext.length, 32);
  assert.deepEqual((await call("Decrypt", { ciphertextBlob })).plaintext, plaintext);
});

test("an error names its exception", async () => {
  const error = await call("DescribeKey", { keyId: "alias/absent" }).catch((error) => error);
  assert.equal(error.code, grpc.status.NOT_FOUND);
  assert.ok(error.metadata.get("grpc-status-details-bin")[0].includes("NotFoundException"));
});

test("an oversized message is RESOURCE_EXHAUSTED", async () => {
  const oversized = call("Encrypt", { plaintext: Buffer.alloc(300_000) });
  await assert.rejects(oversized, { code: grpc.status.RESOURCE_EXHAUSTED });
});

test("expired calls do not fail the others", async () => {
  await call("ListKeys");
  process.kill(NODE, "SIGSTOP");
  const patient = codesOf(10, PATIENT_MS);
  await codesOf(50, 200);
  const hasty = await codesOf(50, 200);
  process.kill(NODE, "SIGCONT");
  assert.deepEqual(hasty, new Set([grpc.status.DEADLINE_EXCEEDED]));
  assert.deepEqual(await patient, new Set([grpc.status.OK]));
});
