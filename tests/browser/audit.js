// The account console's event history, its explanation of denials, and its identity pages.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { policy } from "./harness/aws.js";
import { HOSTILE, scenario, see, settled, tabTo } from "./harness.js";

const FORMULAS = ["=1+1", "+SUM(A1)", "-2+3", "@SUM(A1)", 'agent;=1+1",=2'];
const LONG_NAME = "a-role-whose-name-is-as-long-as-IAM-allows-0123456789-0123456789";

/** Returns the cells of CSV in which every cell is quoted. */
function cellsOf(csv) {
  return [...csv.matchAll(/"((?:[^"]|"")*)"/g)].map(([, cell]) => cell.replaceAll('""', '"'));
}

await scenario(async ({ input, page, newPage, step, check, signIn, ask, aws }) => {
  const { account, home, regions } = input.cluster;
  const url = regions[home].console;
  const allow = (...Action) => ({ Effect: "Allow", Action, Resource: "*" });
  const hostile = { StringNotEquals: { "aws:UserAgent": `${HOSTILE}!` } };
  const bob = await aws.createUser("bob", policy(allow("kms:Encrypt", "iam:GetUser", "iam:ListAccessKeys")));
  const guard = policy(allow("kms:ListKeys"), {
    Sid: "NoRoles",
    Effect: "Deny",
    Action: "iam:ListRoles",
    Resource: "*",
    Condition: hostile,
  });
  const guardArn = `arn:aws:iam::${account}:policy/guard`;
  await aws.iam("CreatePolicy", {
    PolicyName: "guard",
    PolicyDocument: JSON.stringify(guard),
    Description: HOSTILE,
  });
  await aws.iam("CreateGroup", { GroupName: "staff" });
  await aws.iam("AttachGroupPolicy", { GroupName: "staff", PolicyArn: guardArn });
  await aws.iam("AddUserToGroup", { GroupName: "staff", UserName: "bob" });
  const trust = policy({ Effect: "Allow", Principal: { AWS: bob.arn }, Action: "sts:AssumeRole" });
  await aws.iam("CreateRole", {
    RoleName: LONG_NAME,
    AssumeRolePolicyDocument: JSON.stringify(trust),
    Description: HOSTILE,
  });

  const everyone = { ...allow("kms:*"), Sid: "Account", Principal: { AWS: `arn:aws:iam::${account}:root` } };
  const notBob = {
    Sid: "NotInProduction",
    Effect: "Deny",
    Principal: { AWS: bob.arn },
    Action: "kms:Encrypt",
    Resource: "*",
    Condition: { StringEquals: { "kms:EncryptionContext:stage": "production" } },
  };
  const created = await aws.kms("CreateKey", {
    Description: HOSTILE,
    Policy: JSON.stringify(policy(everyone, notBob)),
  });
  const { KeyId } = created.KeyMetadata;
  for (let count = 0; count < 30; count += 1) await aws.kms("DescribeKey", { KeyId });
  for (const userAgent of [...FORMULAS, HOSTILE])
    await aws.kms("GenerateRandom", { NumberOfBytes: 1 }, { userAgent });
  const request = { KeyId, Plaintext: "aGk=", EncryptionContext: { stage: "production" } };
  await assert.rejects(aws.kms("Encrypt", request, { credentials: bob }), /AccessDenied/);

  const rows = page.getByRole("table", { name: "Events" }).locator("tbody tr");
  const open = async (where, path) => {
    await where.goto(`${url}${path}`);
    await where.evaluate(() => new Promise(requestAnimationFrame));
    await settled(where);
  };
  const exported = async (format) => {
    await page.getByRole("button", { name: "Export" }).click();
    const download = page.waitForEvent("download");
    await page.getByRole("menuitem", { name: format }).click();
    return readFileSync(await (await download).path(), "utf8");
  };
  await signIn(page, { path: "#/audit" });

  await step("events are searched and paged by keyboard", async () => {
    await check(page, "events");
    await tabTo(page, page.getByLabel("Filter by"));
    await page.keyboard.type("Event name");
    await page.keyboard.press("Tab");
    await page.keyboard.type("DescribeKey\n");
    await settled(page);
    assert.match(page.url(), /attribute=EventName&value=DescribeKey/);
    assert.equal(await rows.count(), 25);
    await tabTo(page, page.getByRole("button", { name: "Next" }));
    await page.keyboard.press("Enter");
    await see(page, "Page 2");
    assert.equal(await rows.count(), 5);
    await page.getByText("Equivalent command").click();
    await see(page, /aws cloudtrail lookup-events.*DescribeKey/s);
  });

  await step("an export has all pages", async () => {
    const records = (await exported("JSON lines")).trim().split("\n").map(JSON.parse);
    assert.equal(new Set(records.map((record) => record.eventID)).size, 30);
  });

  await step("time ranges apply, and empty and failed searches say so", async () => {
    await page.getByLabel("Time range").selectOption("Custom range");
    await page.getByLabel("To", { exact: true }).fill("2020-01-01T00:00");
    await page.getByRole("button", { name: "Search" }).click();
    await see(page, "No events match");
    await check(page, "events-empty");
    await page.getByLabel("From", { exact: true }).fill("2021-01-01T00:00");
    await page.getByRole("button", { name: "Search" }).click();
    await see(page, "StartTime must not be later than EndTime.");
    await check(page, "events-error");
  });

  await step("an alias finds the events of its key", async () => {
    await aws.kms("CreateAlias", { AliasName: "alias/searched", TargetKeyId: KeyId });
    await open(page, "#/audit?attribute=ResourceName&value=alias/searched");
    assert.equal(await rows.count(), 25);
    await see(page, "the key that it points to now");
    await aws.kms("DeleteAlias", { AliasName: "alias/searched" });
  });

  await step("markup in a record stays text, and the export has no formulas", async () => {
    await open(page, "#/audit?attribute=EventName&value=GenerateRandom");
    await rows.first().getByRole("button").click();
    await see(page.getByRole("dialog"), HOSTILE);
    assert.equal(await page.locator("main img, dialog img, body script").count(), 0);
    await check(page, "record");
    await page.keyboard.press("Escape");
    const cells = cellsOf(await exported("CSV"));
    for (const agent of ["'=1+1", "'+SUM(A1)", "'-2+3", "'@SUM(A1)", `agent;'=1+1",=2`, HOSTILE]) {
      assert.ok(cells.includes(agent), `${agent} is not in ${cells}`);
    }
    for (const cell of cells) assert.doesNotMatch(cell, /^\s*[=+@-]/);
  });

  await step(
    "a denial shows the deciding statement of the key policy, even after it has changed",
    async () => {
      await open(page, "#/audit?denied=1");
      assert.equal(await rows.count(), 1);
      await rows.getByRole("button", { name: "Encrypt" }).click();
      await page.getByRole("link", { name: "Why was this denied?" }).click();
      const [then, now] = ["Then", "Now"].map((name) => page.getByRole("region", { name, exact: true }));
      for (const card of [then, now]) await see(card, "Statement 2 of the key policy explicitly denies it.");
      assert.equal(JSON.parse(await page.locator("mark").textContent()).Sid, "NotInProduction");
      await check(page, "denied");

      const address = new URL(page.url()).hash;
      await aws.kms("PutKeyPolicy", { KeyId, Policy: JSON.stringify(policy(everyone)) });
      await open(page, "#/identities/groups");
      await open(page, address);
      await see(then, "Statement 2 of the key policy explicitly denies it.");
      await see(now, "Allowed");
      await see(page, "This is the earlier policy, from the audit trail.");
      assert.equal(JSON.parse(await page.locator("mark").textContent()).Sid, "NotInProduction");
      await check(page, "denied-changed");
    },
  );

  await step("a user with few permissions sees only the denied parts marked, and is audited", async () => {
    const limited = await newPage();
    await signIn(limited, { credentials: bob, path: "#/identities/users/bob" });
    await see(limited.getByRole("region", { name: "Summary" }), bob.arn);
    await see(limited.getByRole("region", { name: "Permissions" }), "Access denied");
    await see(limited.getByRole("region", { name: "Access keys" }), bob.accessKeyId);
    await check(limited, "user-restricted");
    await limited.getByRole("link", { name: "Roles" }).click();
    await see(limited, "iam:ListRoles");
    await limited.getByRole("link", { name: "Why was this denied?" }).click();
    await see(limited, "You may not read the audit record");
    await see(limited, "is not authorized to perform: iam:ListRoles");
    await check(limited, "denied-restricted");
    const outcomes = (await aws.events("Username", "bob")).map(
      (record) => `${record.eventName} ${record.errorCode}`,
    );
    for (const outcome of ["GetUser undefined", "ListAccessKeys undefined", "ListRoles AccessDenied"]) {
      assert.ok(outcomes.includes(outcome), `${outcome} is not in ${outcomes}`);
    }

    // The user sends the address to an administrator.
    await open(page, new URL(limited.url()).hash);
    await see(page, 'Statement 2 of the IAM policy "guard" explicitly denies it.');
    assert.equal(JSON.parse(await page.locator("mark").textContent()).Sid, "NoRoles");
    await limited.context().close();
  });

  await step("identities are shown, with markup as text", async () => {
    for (const kind of ["users", "roles", "policies"]) {
      await open(page, `#/identities/${kind}`);
      await check(page, kind);
    }
    await page.getByLabel("Hide AWS managed policies").check();
    await page.getByRole("link", { name: "AdministratorAccess" }).waitFor({ state: "detached" });
    await page.getByRole("link", { name: "guard" }).click();
    await see(page.getByRole("region", { name: "Summary" }), HOSTILE);
    await see(page.getByRole("region", { name: "Document" }), "<img src=x");
    await check(page, "policy");
    await page.getByRole("link", { name: "staff" }).click();
    await page.getByRole("link", { name: "bob" }).waitFor();
    await check(page, "group");
    await page.getByRole("link", { name: "bob" }).click();
    await see(page, "Through staff");
    await check(page, "user");
    await page.getByRole("button", { name: "own", exact: true }).click();
    await see(page.getByRole("dialog"), "kms:Encrypt");
    await check(page, "user-policy");
    await open(page, `#/identities/roles/${LONG_NAME}`);
    await see(page, HOSTILE);
    await check(page, "role");
    assert.equal(await page.locator("main img, body script").count(), 0);
    await open(page, "#/identities/users/nobody");
    await see(page, "No such entity");
    await check(page, "user-missing");
  });

  await step("an equivalent command passes hostile text literally", async () => {
    const Description = `$(exit 1) 'quoted'\u001b[2J`;
    const input = { KeyId: "file://secret", Description };
    const command = await page.evaluate(
      async (input) =>
        (await import("/console/account/command.js")).awsCommand("UpdateKeyDescription", input),
      input,
    );
    const printed = execFileSync("sh", ["-c", command.replace(/^aws/, "printf '%s\\n'")], {
      encoding: "utf8",
    });
    const expected = ["--description", Description, "--cli-input-json", '{"KeyId":"file://secret"}'];
    assert.deepEqual(printed.split("\n").slice(2, 6), expected);
  });

  await step("a node that was not searched is named, also in an export", async () => {
    const node = await ask("kill a follower");
    await open(page, "#/audit");
    await see(page, `node ${node} of ${home} was not searched`);
    await check(page, "events-incomplete");
    await exported("CSV");
    await see(page, "The export is incomplete");
  });
});
