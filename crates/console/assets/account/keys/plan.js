// A sequence of calls that continues where it failed, and the steps for aliases, rotation and replicas.

/** @import { Tag } from "../../../types/kms.js" */
import { fill, h } from "../../shared/dom.js";
import { badge, loading } from "../../shared/ui.js";
import { call, describeKey, hasCode, progressText, stopIfCanceled } from "./calls.js";

/** How long a step waits for a new replica to appear in its region. */
const REPLICA_WAIT_MS = 10_000;
const REPLICA_RETRY_MS = 500;

/**
 * One call. Sending it again is harmless if an earlier attempt was applied.
 * @typedef {{ label: string, command: string, send: () => Promise<unknown> }} Step
 */

/**
 * @param {string} keyId
 * @param {string} alias
 * @param {string} [region] The region of a replica that was just created.
 * @returns {Step}
 */
export function aliasStep(keyId, alias, region) {
  const create = call("CreateAlias", { AliasName: alias, TargetKeyId: keyId }, region);
  const send = async () => {
    const deadline = Date.now() + REPLICA_WAIT_MS;
    for (;;) {
      try {
        return await create.send();
      } catch (error) {
        if (hasCode(error, "AlreadyExistsException")) {
          const target = await describeKey(alias, { region }).catch(() => undefined);
          if (target?.KeyId === keyId) return;
        }
        if (!region || !hasCode(error, "NotFoundException") || Date.now() > deadline) throw error;
        await new Promise((resolve) => setTimeout(resolve, REPLICA_RETRY_MS));
      }
    }
  };
  return { label: `Create ${alias}${region ? ` in ${region}` : ""}`, command: create.command, send };
}

/**
 * @param {string} KeyId
 * @returns {Step}
 */
export function rotationStep(KeyId) {
  return { label: "Turn on automatic rotation", ...call("EnableKeyRotation", { KeyId }) };
}

/**
 * The properties that a replica gets from its primary only by being given them.
 * @typedef {{ Description?: string, Policy?: string, Tags?: Tag[] }} ReplicaProperties
 */

/**
 * @param {string} KeyId
 * @param {string} ReplicaRegion
 * @param {ReplicaProperties} properties
 * @param {string} [primaryRegion]
 * @returns {Step}
 */
export function replicaStep(KeyId, ReplicaRegion, { Description, Policy, Tags }, primaryRegion) {
  const input = {
    KeyId,
    ReplicaRegion,
    Description: Description || undefined,
    Tags: Tags?.length ? Tags : undefined,
  };
  return {
    label: `Create a replica in ${ReplicaRegion}`,
    command: call("ReplicateKey", { ...input, Policy: Policy && "file://policy.json" }, primaryRegion)
      .command,
    send: async () => {
      try {
        await call("ReplicateKey", { ...input, Policy }, primaryRegion).send();
      } catch (error) {
        if (!hasCode(error, "AlreadyExistsException")) throw error;
      }
    },
  };
}

/** Runs steps in order and shows their progress. A step is identified by its label. */
export class Plan {
  element = h("ol", { class: "plan", "aria-label": "Progress" });

  /** @type {Map<string, "running" | "done" | "failed" | "skipped">} */
  #states = new Map();

  /** @param {() => Step[]} steps Returns the steps for the form's current values. */
  constructor(steps) {
    this.steps = steps;
  }

  /**
   * Sends the steps that have not succeeded or been skipped, and throws the first error.
   * @param {AbortSignal} [signal] Stops the plan before its next step.
   */
  async run(signal) {
    for (const step of this.remaining()) {
      const done = this.steps().filter(({ label }) => this.#states.get(label) === "done");
      stopIfCanceled(signal, progressText(done, this.remaining()));
      this.#set(step, "running");
      try {
        await step.send();
      } catch (error) {
        this.#set(step, "failed");
        throw error;
      }
      this.#set(step, "done");
    }
  }

  remaining() {
    return this.steps().filter(({ label }) => !["done", "skipped"].includes(this.#states.get(label) ?? ""));
  }

  skipFailed() {
    for (const step of this.steps())
      if (this.#states.get(step.label) === "failed") this.#set(step, "skipped");
  }

  render() {
    const views = {
      waiting: () => badge("Waiting", "neutral"),
      running: () => loading("Running"),
      done: () => badge("Done", "ok"),
      failed: () => badge("Failed", "danger"),
      skipped: () => badge("Skipped", "warning"),
    };
    fill(
      this.element,
      this.steps().map(({ label }) =>
        h("li", {}, h("span", { class: "break" }, label), views[this.#states.get(label) ?? "waiting"]()),
      ),
    );
  }

  /**
   * @param {Step} step
   * @param {"running" | "done" | "failed" | "skipped"} state
   */
  #set(step, state) {
    this.#states.set(step.label, state);
    this.render();
  }
}
