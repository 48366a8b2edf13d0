// Calls the cluster from a scenario, to prepare data and to check results. It shares no code with the console.

import { createHash, createHmac } from "node:crypto";

const sha256 = (text) => createHash("sha256").update(text).digest("hex");
const hmac = (key, text) => createHmac("sha256", key).update(text).digest();

/** Returns the text of the first XML element with this name. */
export function xmlValue(xml, name) {
  return new RegExp(`<${name}>(.*?)</${name}>`, "s").exec(xml)?.[1];
}

/** Returns a client whose calls take the options `region`, `credentials` and `userAgent`. */
export function awsClient(cluster) {
  async function post(
    service,
    given,
    body,
    { region = cluster.home, credentials = cluster.admin, userAgent },
  ) {
    const url = new URL(cluster.regions[region].endpoint);
    const stamp = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
    const headers = { ...given, "x-amz-date": stamp };
    if (credentials.sessionToken) headers["x-amz-security-token"] = credentials.sessionToken;
    const signed = { ...headers, host: url.host };
    const names = Object.keys(signed).sort();
    const lines = names.map((name) => `${name}:${signed[name]}`);
    const canonical = ["POST", "/", "", ...lines, "", names.join(";"), sha256(body)].join("\n");
    const scope = [stamp.slice(0, 8), region, service, "aws4_request"];
    const key = scope.reduce(hmac, `AWS4${credentials.secretAccessKey}`);
    const signature = hmac(key, ["AWS4-HMAC-SHA256", stamp, scope.join("/"), sha256(canonical)].join("\n"));
    headers.authorization =
      `AWS4-HMAC-SHA256 Credential=${credentials.accessKeyId}/${scope.join("/")}, ` +
      `SignedHeaders=${names.join(";")}, Signature=${signature.toString("hex")}`;
    headers["amz-sdk-invocation-id"] = crypto.randomUUID();
    headers["user-agent"] = userAgent ?? "scenario";
    const response = await fetch(url, { method: "POST", headers, body });
    const text = await response.text();
    if (!response.ok) throw new Error(`${service} responded with ${response.status}: ${text}`);
    return text;
  }

  const json =
    (service, target) =>
    async (operation, input = {}, options = {}) => {
      const headers = {
        "content-type": "application/x-amz-json-1.1",
        "x-amz-target": `${target}.${operation}`,
      };
      return JSON.parse((await post(service, headers, JSON.stringify(input), options)) || "{}");
    };
  const query =
    (service, Version) =>
    (Action, input = {}, options = {}) => {
      const body = String(new URLSearchParams({ Action, Version, ...input }));
      return post(service, { "content-type": "application/x-www-form-urlencoded" }, body, options);
    };
  const iam = query("iam", "2010-05-08");
  const cloudtrail = json("cloudtrail", "com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101");

  return {
    kms: json("kms", "TrentService"),
    iam,
    sts: query("sts", "2011-06-15"),

    /** Returns the newest 50 audit records with a lookup attribute, such as `Username`. */
    async events(AttributeKey, AttributeValue, options) {
      const found = await cloudtrail(
        "LookupEvents",
        { LookupAttributes: [{ AttributeKey, AttributeValue }] },
        options,
      );
      return found.Events.map((event) => JSON.parse(event.CloudTrailEvent));
    },

    /** Creates a user whose inline policy is named `own`, and returns its ARN and access key. */
    async createUser(UserName, policy) {
      const arn = xmlValue(await iam("CreateUser", { UserName }), "Arn");
      if (policy)
        await iam("PutUserPolicy", { UserName, PolicyName: "own", PolicyDocument: JSON.stringify(policy) });
      const key = await iam("CreateAccessKey", { UserName });
      return {
        arn,
        accessKeyId: xmlValue(key, "AccessKeyId"),
        secretAccessKey: xmlValue(key, "SecretAccessKey"),
      };
    },
  };
}

/** Returns a policy document with these statements. */
export function policy(...Statement) {
  return { Version: "2012-10-17", Statement };
}
