// The JavaScript counterpart of one_endpoint_application.py, with the same arguments, commands and output.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { setTimeout as pause } from "node:timers/promises";
import { buildClient, KmsKeyringNode } from "@aws-crypto/client-node";
import { KMS } from "@aws-sdk/client-kms";

/** @typedef {() => Promise<Call | void>} Call A call, which may return another that decrypts its result. */

const [ARN, ...PROFILES] = process.argv.slice(2);
const [PREFIX, KEY_ID] = ARN.split("key/");
const MESSAGE = Buffer.from("attack at dawn");
const PAUSE_MS = 300;
const sdk = buildClient();

/** @returns {{calls: number, longest_s: number, unavailable: string[], wrong: string[]}} */
const emptyReport = () => ({ calls: 0, longest_s: 0, unavailable: [], wrong: [] });
let report = emptyReport();
/** @type {Call[]} */
let saved = [];

class Client {
  isRetired = false;
  steps = [0, 0];

  /** @param {string} profile */
  constructor(profile) {
    this.profile = profile;
    this.kms = new KMS({ profile });
    this.keyring = new KmsKeyringNode({ generatorKeyId: ARN, clientProvider: () => this.kms });
    // Two tasks share the client's pool of connections.
    this.work(0, [() => this.encryptMessage(), () => this.encrypt(KEY_ID), () => this.encrypt("alias/orders")]);
    this.work(1, [() => this.describe(), () => this.encrypt(ARN), () => this.encrypt(`${PREFIX}alias/orders`)]);
  }

  /**
   * @param {number} task
   * @param {Call[]} calls
   */
  async work(task, calls) {
    while (!this.isRetired) {
      const decrypt = await this.measure(calls[this.steps[task] % calls.length]);
      if (decrypt) {
        await this.measure(decrypt);
        saved.push(() => this.measure(decrypt));
      }
      this.steps[task] += 1;
      await pause(PAUSE_MS);
    }
  }

  /** @param {Call} call */
  async measure(call) {
    const started = performance.now();
    try {
      return await call();
    } catch (error) {
      const isWrong = error instanceof assert.AssertionError || error.$fault === "client";
      (isWrong ? report.wrong : report.unavailable).push(`JavaScript, ${this.profile}: ${error}`);
    } finally {
      report.calls += 1;
      report.longest_s = Math.max(report.longest_s, (performance.now() - started) / 1000);
    }
  }

  async describe() {
    assert.equal((await this.kms.describeKey({ KeyId: "alias/orders" })).KeyMetadata.Arn, ARN);
  }

  /**
   * @param {string} reference
   * @returns {Promise<Call>}
   */
  async encrypt(reference) {
    const { KeyId, CiphertextBlob } = await this.kms.encrypt({ KeyId: reference, Plaintext: MESSAGE });
    assert.equal(KeyId, ARN);
    return async () => {
      const decrypted = await this.kms.decrypt({ KeyId: reference, CiphertextBlob });
      assert.deepEqual([decrypted.KeyId, Buffer.from(decrypted.Plaintext)], [ARN, MESSAGE]);
    };
  }

  /** @returns {Promise<Call>} */
  async encryptMessage() {
    const { result } = await sdk.encrypt(this.keyring, MESSAGE);
    return async () => assert.deepEqual((await sdk.decrypt(this.keyring, result)).plaintext, MESSAGE);
  }

  /** Waits for each task's current step, and then for its three different steps. */
  async awaitEveryCall() {
    const goals = this.steps.map((steps) => steps + 4);
    while (goals.some((goal, task) => this.steps[task] < goal)) await pause(50);
  }
}

const original = PROFILES.map((profile) => new Client(profile));
/** @type {Client[]} */
let renewed = [];
for await (const command of createInterface({ input: process.stdin })) {
  if (command === "renew") {
    for (const client of renewed) client.isRetired = true;
    renewed = PROFILES.map((profile) => new Client(profile));
  } else if (command === "decrypt") {
    assert.ok(saved.length > 0, "nothing was encrypted");
    const queue = [...saved];
    while (queue.length > 0) await Promise.all(queue.splice(0, 8).map((decrypt) => decrypt()));
  } else if (command === "forget") {
    saved = [];
  }
  await Promise.all([...original, ...renewed].map((client) => client.awaitEveryCall()));
  console.log(JSON.stringify(report));
  report = emptyReport();
}
process.exit();
