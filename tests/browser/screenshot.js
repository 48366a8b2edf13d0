// Takes the README's picture of a `kmsd dev` with example keys. scripts/screenshot runs it.
// usage: node screenshot.js KMSD PNG

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { awsClient } from "./harness/aws.js";
import { enterCredentials, launchChromium, settled } from "./harness.js";

const [kmsd, path] = process.argv.slice(2);
const REGIONS = ["us-east-1", "eu-west-1", "ap-southeast-1"];
const PORT_BASE = "27500";
const ASSETS = fileURLToPath(new URL("../../crates/console/assets", import.meta.url));

/** Each key's alias, its CreateKey request, the regions of its replicas, and a call that changes its state. */
const KEYS = [
  ["orders-database", { MultiRegion: true }, REGIONS.slice(1)],
  ["customer-documents", { MultiRegion: true }, REGIONS.slice(1, 2)],
  ["kubernetes-secrets", {}],
  ["release-signing", { KeySpec: "ECC_NIST_P256", KeyUsage: "SIGN_VERIFY" }],
  ["firmware-signing", { KeySpec: "ML_DSA_65", KeyUsage: "SIGN_VERIFY" }],
  ["session-tokens", { KeySpec: "HMAC_256", KeyUsage: "GENERATE_VERIFY_MAC" }, [], "DisableKey"],
  ["legacy-billing", {}, [], "ScheduleKeyDeletion"],
];

/** Returns the cluster that `kmsd dev` describes once it is ready. */
async function describe(dev) {
  let banner = "";
  for await (const line of createInterface({ input: dev.stdout })) {
    banner += `${line}\n`;
    if (line.startsWith("Ready.")) break;
  }
  const word = (prefix) => new RegExp(`${prefix}(\\S+)`).exec(banner)[1];
  return {
    home: REGIONS[0],
    console: word("Web console: "),
    regions: { [REGIONS[0]]: { endpoint: word("AWS_ENDPOINT_URL_KMS=") } },
    admin: { accessKeyId: word("AWS_ACCESS_KEY_ID="), secretAccessKey: word("AWS_SECRET_ACCESS_KEY=") },
  };
}

const options = ["--regions", REGIONS.join(), "--port-base", PORT_BASE, "--console-folder", ASSETS];
const dev = spawn(kmsd, ["dev", ...options], { stdio: ["ignore", "pipe", "inherit"] });
const exited = once(dev, "exit");
try {
  const cluster = await describe(dev);
  const { kms } = awsClient(cluster);
  for (const [alias, request, replicas = [], change] of KEYS) {
    const { KeyId } = (await kms("CreateKey", request)).KeyMetadata;
    await kms("CreateAlias", { AliasName: `alias/${alias}`, TargetKeyId: KeyId });
    for (const ReplicaRegion of replicas) await kms("ReplicateKey", { KeyId, ReplicaRegion });
    if (change) await kms(change, { KeyId });
  }
  const browser = await launchChromium();
  const page = await browser.newPage({ viewport: { width: 1360, height: 760 } });
  await page.goto(cluster.console);
  await enterCredentials(page, cluster.admin);
  await page.getByText(KEYS[0][0]).waitFor();
  await settled(page);
  await page.mouse.move(0, 0);
  await page.screenshot({ path });
  await browser.close();
  console.log(`Wrote ${path}`);
} finally {
  dev.kill();
  await exited;
}
