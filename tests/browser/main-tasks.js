// A new administrator's main tasks, by keyboard, in the console of a region that is not the account's home and
// in that of the home. Chromium and Firefox both run this scenario.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { policy } from "./harness/aws.js";
import { HOSTILE, scenario, see, settled } from "./harness.js";
import {
  assertNotStored,
  button,
  card,
  control,
  createKey,
  dialog,
  eventually,
  press,
  row,
  shownKeyId,
  shownSettings,
  submitByKeyboard,
  typeInto,
  visit,
} from "./keys-actions.js";
import { checkSearch } from "./keys-search.js";

const [US, EU] = ["us-east-1", "eu-west-1"];

await scenario(async ({ input, page, newPage, step, check, signIn, aws }) => {
  const root = { AWS: `arn:aws:iam::${input.cluster.account}:root` };
  const delegation = { Effect: "Allow", Principal: root, Action: "kms:*", Resource: "*" };
  const describe = async (KeyId, region) => (await aws.kms("DescribeKey", { KeyId }, { region })).KeyMetadata;
  const otherKey = await createKey(aws, { Description: HOSTILE }, "another");
  let id;

  /** Fills in the wizard of the European console, up to the alias. */
  async function startWizard(where, alias) {
    await button(where, "Next").click();
    await where.getByRole("radio", { name: "Multi-Region key" }).check();
    await where.getByRole("checkbox", { name: US }).check();
    await button(where, "Next").click();
    await control(where, "Alias").fill(alias);
    await button(where, "Next").click();
  }

  await step("creates a multi-Region key outside the home region", async () => {
    await eventually(() => aws.kms("ListKeys", {}, { region: EU }), Boolean);
    await signIn(page, { region: EU, path: "#/keys/create" });
    await startWizard(page, "orders");
    await card(page, "Permissions").waitFor();
    await button(page, "Next").click();
    await button(page, "Create key").click();
    id = await shownKeyId(page);
    await eventually(
      () => describe("alias/orders", US),
      (key) => key.KeyId === id && key.Enabled,
    );
  });

  await step("tells a role's session where to go before it creates anything", async () => {
    const trust = policy({ Effect: "Allow", Principal: root, Action: "sts:AssumeRole" });
    await aws.iam("CreateRole", { RoleName: "owners", AssumeRolePolicyDocument: JSON.stringify(trust) });
    await eventually(() => aws.iam("GetRole", { RoleName: "owners" }, { region: EU }), Boolean);
    const other = await newPage();
    await signIn(other, { region: EU, role: "owners", path: "#/keys/create" });
    await startWizard(other, "invoices");
    await see(other.getByRole("alert"), input.cluster.regions[US].console);
    await check(other, "create-outside-home");
    await other.close();
  });

  await step("sorts and filters the keys", async () => {
    await signIn(page);
    const names = () => page.locator(".key-name a").allTextContents();
    await see(page, "2 keys");
    assert.deepEqual(await names(), ["another", "orders"]);
    await press(button(page, "Alias and key ID"));
    await page.locator('[aria-sort="descending"]').waitFor();
    assert.deepEqual(await names(), ["orders", "another"]);
    await check(page, "keys-sorted");
    await page.setViewportSize({ width: 390, height: 800 });
    const right = (locator) => locator.evaluate((element) => element.getBoundingClientRect().right);
    assert.ok(
      (await right(row(page, id).getByText("Enabled"))) <= (await right(page.locator(".table"))),
      "the state is cut off",
    );
    await page.setViewportSize({ width: 1280, height: 800 });
    await typeInto(page.getByRole("searchbox"), "ONERROR");
    await page.keyboard.press("Enter");
    await see(page, "1 key");
    await see(row(page, otherKey), HOSTILE);
    await control(page, "State").selectOption("Disabled");
    await see(page, "No matching keys");
  });

  await step("gives an application access to one key", async () => {
    await visit(page, `#/keys/${id}`);
    await press(page.getByRole("link", { name: "Give an application access" }));
    await typeInto(control(page, "Name of the application's user"), "orders-app");
    await check(page, "application");
    await press(button(page, "Give access"));
    for (const region of [US, EU])
      await see(page, `The policies allow orders-app to use this key in ${region}`);
    const policy = await aws.iam("GetUserPolicy", { UserName: "orders-app", PolicyName: `use-key-${id}` });
    assert.match(decodeURIComponent(policy), /arn:aws:kms:\*:/, "later replicas are not covered");
    await check(page, "application-settings");
    const { settings, credentials } = await shownSettings(page);
    assert.equal(new URL(settings.AWS_ENDPOINT_URL_KMS).origin, new URL(page.url()).origin);
    const isolation = {
      AWS_EC2_METADATA_DISABLED: "true",
      AWS_CONFIG_FILE: "/dev/null",
      AWS_SHARED_CREDENTIALS_FILE: "/dev/null",
    };
    execFileSync(input.python, [fileURLToPath(new URL("application.py", import.meta.url)), otherKey], {
      env: { ...settings, ...isolation },
    });
    await eventually(
      () => aws.kms("Encrypt", { KeyId: id, Plaintext: "aGk=" }, { region: EU, credentials }),
      Boolean,
    );
    await assertNotStored(page, credentials.secretAccessKey);
    await press(page.getByRole("link", { name: "View the user" }));
    await see(card(page, "Access keys"), credentials.accessKeyId);
    await page.evaluate(() => history.back());
    await button(page, "Give access").waitFor();
    assert.ok(!(await page.content()).includes(credentials.secretAccessKey), "the secret is shown again");
  });

  await step("applies one copy's policy, aliases and tags to the other", async () => {
    const credentials = await aws.createUser("leaver");
    const encrypt = (region) => aws.kms("Encrypt", { KeyId: id, Plaintext: "aGk=" }, { region, credentials });
    const use = {
      Sid: HOSTILE,
      Effect: "Allow",
      Principal: { AWS: credentials.arn },
      Action: "kms:Encrypt",
      Resource: (await describe(id, US)).Arn,
    };
    await aws.kms("PutKeyPolicy", { KeyId: id, Policy: JSON.stringify(policy(delegation, use)) });
    await aws.kms("CreateAlias", { AliasName: "alias/sales", TargetKeyId: id });
    await aws.kms("CreateAlias", { AliasName: "alias/regional", TargetKeyId: id }, { region: EU });
    await aws.kms("TagResource", { KeyId: id, Tags: [{ TagKey: "team", TagValue: "shop" }] });
    await eventually(() => aws.sts("GetCallerIdentity", {}, { region: EU, credentials }), Boolean);
    await visit(page, `#/keys/${id}/regions`);
    await see(page, `kmsctl --context ${EU} replication link ${(await describe(id, EU)).Arn}`);
    await check(page, "regions-differ");
    await press(button(page, "Apply to all regions"));
    await see(dialog(page), "<img src=x");
    await check(page, "regions-apply");
    const changeCopy = (Id) =>
      aws.kms(
        "PutKeyPolicy",
        { KeyId: id, Policy: JSON.stringify({ ...policy(delegation, use), Id }) },
        { region: EU },
      );
    await changeCopy("first");
    await press(button(page, "Apply changes"));
    await see(dialog(page), `The policy in ${EU} was changed while this dialog was open`);
    await submitByKeyboard(page, "Cancel");
    await press(button(page, "Apply to all regions"));
    await see(dialog(page).locator(".removed"), "first");
    await submitByKeyboard(page, "Apply changes");
    await encrypt(EU);
    for (const alias of ["alias/sales", "alias/regional"])
      assert.equal((await describe(alias, EU)).KeyId, id);
    assert.equal((await aws.kms("ListResourceTags", { KeyId: id }, { region: EU })).Tags[0].TagValue, "shop");
    await see(row(page, "Key policy"), "Same as the primary's");

    await visit(page, `#/keys/${id}/policy`);
    await button(page, "Edit policy").click();
    await page.getByRole("textbox", { name: "Policy document" }).fill(JSON.stringify(policy(delegation)));
    await button(page, "Review changes").click();
    await see(page, "can still use its other copies");
    await see(page, "It has the policy that you are replacing");
    await press(page.getByRole("checkbox", { name: `Also replace the policy in ${EU}` }), "Space");
    await check(page, "policy-review-regions");
    await changeCopy("second");
    await press(button(page, "Save policy"));
    await see(dialog(page), `The policy in ${EU} was changed while this dialog was open`);
    await see(dialog(page), "It has a different policy, which would be lost");
    await submitByKeyboard(page, "Save policy");
    for (const region of [US, EU]) await assert.rejects(encrypt(region), /AccessDenied/);
  });

  await step("disables and enables every copy", async () => {
    for (const verb of ["Disable", "Enable"]) {
      await settled(page);
      await button(page, "Key actions").click();
      await page.getByRole("menuitem", { name: verb, exact: true }).click();
      await press(dialog(page).getByRole("checkbox", { name: EU }), "Space");
      await submitByKeyboard(page, `${verb} key`);
      for (const region of [US, EU]) assert.equal((await describe(id, region)).KeyState, `${verb}d`);
    }
  });

  await step("searches only what the caller may read", () => checkSearch(aws));
});
