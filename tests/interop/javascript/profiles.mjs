// Clients of a cluster's profiles. The SDK takes the endpoint of a profile only if AWS_PROFILE names it, not if its own
// `profile` setting does.

import { readFileSync } from "node:fs";
import { KMS } from "@aws-sdk/client-kms";

const CONFIG = readFileSync(process.env.AWS_CONFIG_FILE, "utf8");

function endpointOf(profile) {
  const [, section] = CONFIG.split(`[profile ${profile}]\n`);
  return section.match(/^endpoint_url = (.*)$/m)[1];
}

/**
 * What a client of any service needs for a region, with the profile of an account: "" or "-2".
 * @type {(region: string, account?: string) => object}
 */
export function settingsOf(region, account = "") {
  const profile = `concord${account}-${region}`;
  return { profile, region, endpoint: endpointOf(profile), maxAttempts: 1 };
}

/** A client of KMS with them. */
export function kms(region, account = "", settings = {}) {
  return new KMS({ ...settingsOf(region, account), ...settings });
}
