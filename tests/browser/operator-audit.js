// An auditor finds out who did what and traces a leaked access key, and an operator revokes it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { policy, xmlValue } from "./harness/aws.js";
import { cardOf, go, openConsole } from "./harness/terminal.js";
import { scenario, see } from "./harness.js";

const EVERYTHING = policy({ Effect: "Allow", Action: "*", Resource: "*" });

/** Returns the credentials in a response of IAM or STS. */
function credentialsIn(xml) {
  return {
    accessKeyId: xmlValue(xml, "AccessKeyId"),
    secretAccessKey: xmlValue(xml, "SecretAccessKey"),
    sessionToken: xmlValue(xml, "SessionToken"),
  };
}

async function exported(page, format) {
  await page.getByRole("button", { name: "Export" }).click();
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("menuitem", { name: format }).click(),
  ]);
  return readFileSync(await download.path(), "utf8");
}

await scenario(async (tools) => {
  const { input, page, newPage, step, check, signIn, aws } = tools;
  const { account } = input.cluster;

  // The leaked key of app assumes a role under the name of the user alice, and creates a key for her.
  const alice = await aws.createUser("alice", EVERYTHING);
  const leaked = await aws.createUser("app", EVERYTHING);
  const trust = policy({ Effect: "Allow", Principal: { AWS: account }, Action: "sts:AssumeRole" });
  await aws.iam("CreateRole", { RoleName: "deploy", AssumeRolePolicyDocument: JSON.stringify(trust) });
  await aws.iam("PutRolePolicy", {
    RoleName: "deploy",
    PolicyName: "all",
    PolicyDocument: JSON.stringify(EVERYTHING),
  });
  const role = { RoleArn: `arn:aws:iam::${account}:role/deploy`, RoleSessionName: "alice" };
  const session = credentialsIn(await aws.sts("AssumeRole", role, { credentials: leaked }));
  const second = credentialsIn(
    await aws.iam("CreateAccessKey", { UserName: "alice" }, { credentials: session }),
  );
  for (const credentials of [alice, session])
    await aws.kms("GenerateRandom", { NumberOfBytes: 1 }, { credentials });

  const trace = async (tab) => {
    await go(tab, "Leaked key", "Leaked access key");
    await tab.getByLabel("Access key ID").fill(leaked.accessKeyId);
    await tab.getByRole("button", { name: "Trace" }).click();
    return tab.getByRole("row").filter({ hasText: `access key ${second.accessKeyId}` });
  };

  await step("the account console finds a session by its role", async () => {
    const tab = await newPage();
    await signIn(tab, { path: "#/audit?attribute=Username&value=deploy" });
    await see(tab.getByRole("row").filter({ hasText: "GenerateRandom" }), "deploy/alice");
    await tab.context().close();
  });

  await step("an auditor sees a session apart from the user, and can only trace", async () => {
    const tab = await newPage();
    const { terminal } = await openConsole(tools, tab, input.auditorConfig);
    await go(tab, "Search", "Audit search");
    await tab.getByLabel("Operation").fill("GenerateRandom");
    await tab.getByLabel("List").selectOption("caller");
    await tab.getByLabel("Operation").press("Enter");
    await see(cardOf(tab, "Callers"), /^2 callers$/);
    await check(tab, "operator-callers");
    const { Callers } = JSON.parse(await exported(tab, /JSON/));
    assert.deepEqual(
      Callers.map((caller) => caller.Who),
      [`${account}/alice`, `${account}/deploy/alice`],
    );

    await tab.getByLabel("List").selectOption("");
    await tab.getByRole("textbox", { name: "Caller" }).fill("deploy");
    await tab.getByLabel("Operation").press("Enter");
    await see(cardOf(tab, "Records"), /^1 record$/);
    await see(cardOf(tab, "Records").getByRole("table"), "deploy/alice");

    await see(await trace(tab), "Active");
    assert.match(
      await exported(tab, /CSV/),
      new RegExp(`"session","${session.accessKeyId}".*GenerateRandom=1`),
    );
    assert.equal(await tab.getByRole("button", { name: /^Revoke/ }).count(), 0);
    await tab.context().close();
    terminal.close();
  });

  await step("the terminal says that disabling leaves the sessions", async () => {
    const tab = await newPage();
    const { terminal, link } = await openConsole(tools, tab);
    await tab.goto(link.replace(/#.*/, "#/accounts/access-keys"));
    await tab.getByRole("button", { name: `Disable ${leaked.accessKeyId}` }).click();
    await terminal.decline("Disable an access key", "stay valid for up to 36 hours");
    await tab.context().close();
    terminal.close();
  });

  await step("an operator revokes the key and its descendants", async () => {
    const { terminal } = await openConsole(tools, page);
    const row = await trace(page);
    await see(row, "Active");
    await check(page, "operator-leak");
    await page.getByRole("button", { name: "Revoke this key" }).click();
    await page.getByLabel("Reason").fill("INC-1");
    await page.getByLabel("Also revoke").check();
    await page.getByRole("dialog").getByRole("button", { name: "Revoke", exact: true }).click();
    await terminal.confirm("Revoke a leaked access key and its descendants", leaked.accessKeyId);
    await see(row, "Blocked");

    for (const credentials of [leaked, session, second]) {
      await assert.rejects(aws.kms("ListKeys", {}, { credentials }), /AccessDenied|UnrecognizedClient/);
    }
    await aws.kms("ListKeys", {}, { credentials: alice });
  });
});
