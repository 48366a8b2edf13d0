// Evaluates requests with iam-simulate. Reads one JSON query per line, and prints Allowed, ExplicitlyDenied or
// ImplicitlyDenied for each.
//
// Usage: answer.mjs NODE_MODULES
//
// This calls the package's engine directly. Of its two public entry points, one drops session policies and the
// other drops the condition keys that AWS does not list for an action.

import { createRequire } from "node:module";
import { resolve } from "node:path";
import { createInterface } from "node:readline";

/** @type {(name: string, file: string) => any} */
const load = (name, file) => createRequire(import.meta.url)(resolve(process.argv[2], "@cloud-copilot", name, "dist/cjs", file));
const { loadPolicy } = load("iam-policy", "index.js");
const { authorize } = load("iam-simulate", "core_engine/CoreSimulatorEngine.js");
const { AwsRequestImpl } = load("iam-simulate", "request/request.js");
const { RequestContextImpl } = load("iam-simulate", "requestContext.js");
const { DiscoveryContextKeyConstraints } = load("iam-simulate", "context_keys/discoveryContextKeyConstraints.js");

/** @type {(policy: object) => object} */
const read = (policy) => loadPolicy(policy, { name: "policy" });

for await (const line of createInterface({ input: process.stdin })) {
  const { caller, action, resource, owner, facts, key, identity, boundary, session } = JSON.parse(line);
  const byDefault = { Statement: { Effect: "Allow", Principal: { AWS: owner }, Action: "kms:*", Resource: "*" } };
  const { result } = authorize({
    request: new AwsRequestImpl(caller, { resource, accountId: owner }, action, new RequestContextImpl(facts)),
    resourcePolicy: read(key ?? byDefault),
    identityPolicies: identity.map(read),
    permissionBoundaries: boundary ? [read(boundary)] : undefined,
    // iam-simulate accepts only one session policy, so merge the statements of all.
    sessionPolicy: session.length ? read({ Statement: session.flatMap((policy) => policy.Statement) }) : undefined,
    serviceControlPolicies: [],
    resourceControlPolicies: [],
    simulationParameters: { simulationMode: "Strict", discoveryContextKeyConstraints: new DiscoveryContextKeyConstraints([]) },
  });
  console.log(result);
}
