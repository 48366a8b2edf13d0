// An auditor lists who can use a key, and a key's owner sees which condition a simulated call does not meet.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { policy } from "./harness/aws.js";
import { go, openConsole } from "./harness/terminal.js";
import { HOSTILE, scenario, see } from "./harness.js";

await scenario(async (tools) => {
  const { input, page, newPage, step, check, ask, signIn, aws } = tools;
  const user = `arn:aws:iam::${input.cluster.account}:user/billing`;
  const { KeyId, Arn } = (await aws.kms("CreateKey")).KeyMetadata;
  await aws.kms("CreateAlias", { AliasName: "alias/invoices", TargetKeyId: KeyId });
  await aws.iam("CreateUser", { UserName: "billing" });
  await aws.iam("CreateAccessKey", { UserName: "billing" });
  const Condition = { StringEquals: { "kms:EncryptionContext:team": HOSTILE } };
  const PolicyDocument = JSON.stringify(
    policy({ Effect: "Allow", Action: "kms:Decrypt", Resource: Arn, Condition }),
  );
  await aws.iam("PutUserPolicy", { UserName: "billing", PolicyName: "invoices", PolicyDocument });

  const row = page.getByRole("row").filter({ hasText: user });
  const submit = () => page.getByRole("button", { name: "List access" }).click();
  const exported = async (format) => {
    await page.getByRole("button", { name: "Export" }).click();
    const download = page.waitForEvent("download");
    await page.getByRole("menuitem", { name: format }).click();
    return readFileSync(await (await download).path(), "utf8");
  };

  await step("the simulation names the unmet condition", async () => {
    const tab = await newPage();
    await signIn(tab, { path: `#/keys/${KeyId}/access` });
    await tab.getByLabel("Principal", { exact: true }).fill(user);
    await tab.getByRole("button", { name: "Check access" }).click();
    await see(
      tab,
      "Statement 1 of policy invoices of user billing allows it only if kms:EncryptionContext:team",
    );
    await tab.context().close();
  });

  await step("a viewer cannot open the report", async () => {
    const tab = await newPage();
    const { terminal, link } = await openConsole(tools, tab, input.configs.viewer);
    await tab.goto(link.replace(/#.*/, "#/access"));
    await see(tab, "Your certificate has the role viewer");
    await tab.context().close();
    terminal.close();
  });

  await step("an auditor lists a key's users and exports them", async () => {
    await openConsole(tools, page, input.configs.auditor);
    await go(page, "Key access");
    await page.getByLabel("Key", { exact: true }).fill("alias/invoices");
    await submit();
    await see(row, "statement 1 of policy invoices of user billing");
    await see(row, "<script>alert(2)</script>");
    await check(page, "operator-key-access");

    const csv = await exported("CSV");
    assert.ok(csv.includes(`"${Arn}","${user}","user","decrypt","kms:Decrypt"`), csv);
    const { Access, Gaps } = JSON.parse(await exported("JSON"));
    assert.deepEqual(Access.find((each) => each.Principal === user).Actions, ["kms:Decrypt"]);
    assert.deepEqual(Gaps, []);
  });

  await step("a principal's keys are listed, and a site that is down is named", async () => {
    const down = await ask({ stopOtherSite: true });
    await page.getByLabel("Key", { exact: true }).fill("");
    await page.getByLabel("Principal", { exact: true }).fill(user);
    await submit();
    await see(page, `${down} has not answered`);
    await see(row, Arn);
  });
});
