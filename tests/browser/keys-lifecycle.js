// A multi-Region key from its creation to its deletion, in two regions.

import assert from "node:assert/strict";
import { scenario, see } from "./harness.js";
import {
  addPair,
  assertNotStored,
  button,
  card,
  control,
  createKey,
  dialog,
  equivalentCommand,
  eventually,
  keyAction,
  openTab,
  recordCalls,
  row,
  shownKeyId,
  submit,
  visit,
} from "./keys-actions.js";

const [US, EU] = ["us-east-1", "eu-west-1"];
const PLAINTEXT = "Card 4111 1111 1111 1111, größer";

await scenario(async ({ input, page, newPage, step, check, signIn, ask, aws }) => {
  const describe = async (KeyId, region) => (await aws.kms("DescribeKey", { KeyId }, { region })).KeyMetadata;
  const policyOf = async (KeyId, region) =>
    JSON.parse((await aws.kms("GetKeyPolicy", { KeyId }, { region })).Policy);
  const next = () => button(page, "Next").click();
  const application = await aws.createUser("orders-app");
  const calls = recordCalls(page);
  let id;

  await step("shows empty lists", async () => {
    await signIn(page, { path: "#/keys" });
    await see(page, "No keys yet");
    await check(page, "keys-empty");
    await visit(page, "#/keys/00000000-0000-4000-8000-000000000000");
    await see(page, "Key not found");
    await check(page, "key-not-found");
  });

  await step("creates a multi-Region key", async () => {
    await visit(page, "#/keys/create");
    await check(page, "create-purpose");
    await next();
    await page.getByRole("radio", { name: "Multi-Region key" }).check();
    await page.getByRole("checkbox", { name: /^Rotate the key material/ }).check();
    await check(page, "create-origin");
    await next();
    await control(page, "Alias").fill("orders");
    await control(page, "Description").fill("Encrypts the order database");
    await addPair(page, "Add tag", "team", "payments");
    await check(page, "create-labels");
    await next();
    await page
      .getByRole("group", { name: "Key users" })
      .getByRole("checkbox", { name: /orders-app/ })
      .check();
    await check(page, "create-permissions");
    await next();
    assert.match(
      await equivalentCommand(page),
      /aws kms create-key .*--multi-region .*\naws kms create-alias /,
    );
    await check(page, "create-review");
    await button(page, "Create key").click();
    id = await shownKeyId(page);
    await check(page, "key-policy");

    const key = await describe("alias/orders");
    assert.deepEqual(
      [key.KeyId, key.MultiRegion, key.Description],
      [id, true, "Encrypts the order database"],
    );
    assert.equal((await aws.kms("GetKeyRotationStatus", { KeyId: id })).KeyRotationEnabled, true);
    assert.equal((await policyOf(id)).Statement[1].Principal.AWS, application.arn);
  });

  await step("replicates the key with its alias, tags and policy", async () => {
    await openTab(page, "Regions");
    await see(page, "This key has no replica");
    await button(page, "Create replica").click();
    await check(page, "replicate");
    const changed = { ...(await policyOf(id)), Id: "after-the-tab-was-opened" };
    await aws.kms("PutKeyPolicy", { KeyId: id, Policy: JSON.stringify(changed) });
    await submit(page, "Create replica");
    await eventually(
      () => describe("alias/orders", EU),
      (key) => key.KeyId === id && key.Enabled,
    );
    assert.deepEqual(await policyOf(id, EU), await policyOf(id, US));
    await visit(page, `#/keys/${id}/regions`);
    assert.equal(await row(page, "Tags").getByText("team = payments").count(), 2);
    assert.equal(await page.getByText("Differs").count(), 0);
  });

  await step("encrypts in one region and decrypts in the other", async () => {
    await openTab(page, "Try");
    const encrypt = card(page, "Encrypt");
    await control(encrypt, "Plaintext").fill(PLAINTEXT);
    await addPair(encrypt, "Add pair", "order", "1 & 2");
    await button(encrypt, "Encrypt").click();
    const link = await encrypt.getByRole("link", { name: `Decrypt in ${EU}` }).getAttribute("href");
    assert.ok(link.startsWith(input.cluster.regions[EU].console));
    assert.match(await equivalentCommand(encrypt), /aws kms encrypt .*--plaintext fileb:\/\/plaintext.bin/);
    await button(page, "Decrypt").click();
    await card(page, "Decrypt").getByText(PLAINTEXT).waitFor();
    await check(page, "try-encrypt");

    const other = await newPage();
    await signIn(other, { region: EU, path: new URL(link).hash });
    await button(other, "Decrypt").click();
    await card(other, "Decrypt").getByText(PLAINTEXT).waitFor();
    await card(other, "Decrypt").getByLabel("Value").fill("3");
    await button(other, "Decrypt").click();
    await see(other, "The ciphertext does not decrypt");
    for (const each of [page, other])
      await assertNotStored(each, PLAINTEXT, input.cluster.admin.secretAccessKey);
    await other.close();
  });

  await step("edits the policy, after refusing bad JSON, a lockout and a stale base", async () => {
    await openTab(page, "Key policy");
    await button(page, "Edit policy").click();
    const editor = page.getByRole("textbox", { name: "Policy document" });
    const original = JSON.parse(await editor.inputValue());
    const review = async (statement) => {
      await editor.fill(
        JSON.stringify({ ...original, Statement: [...original.Statement, statement] }, null, 2),
      );
      await button(page, "Review changes").click();
    };
    await editor.fill("{ nonsense");
    await button(page, "Review changes").click();
    await see(page, /not valid JSON/);
    await check(page, "policy-editor-error");

    await review({
      Effect: "Deny",
      Principal: "*",
      Action: ["kms:PutKeyPolicy", "kms:Decypt"],
      Resource: "*",
    });
    await dialog(page)
      .locator(".finding")
      .getByText(/kms:Decypt/i)
      .waitFor();
    await button(page, "Save policy").click();
    await see(page, "This policy would lock you out");
    await check(page, "policy-lockout");
    await submit(page, "Cancel");
    assert.deepEqual(await policyOf(id), original);

    await review({ Sid: "Freeze", Effect: "Deny", Principal: "*", Action: "kms:Decrypt", Resource: "*" });
    await see(page, "7 lines added, 0 lines removed");
    await check(page, "policy-review");
    await aws.kms("PutKeyPolicy", { KeyId: id, Policy: JSON.stringify({ ...original, Id: "concurrent" }) });
    await button(page, "Save policy").click();
    await see(page, /changed while you were editing/);
    await dialog(page).locator(".removed", { hasText: "concurrent" }).waitFor();
    await submit(page, "Save policy");
    await row(page, "Freeze").waitFor();
    assert.equal((await policyOf(id)).Statement.at(-1).Sid, "Freeze");
  });

  await step("is denied, and sees why", async () => {
    await openTab(page, "Try");
    await control(page, "Plaintext").fill(PLAINTEXT);
    await button(page, "Encrypt").click();
    await see(page, "Ciphertext in base64");
    await button(page, "Decrypt").click();
    await see(page, "Access denied");
    await check(page, "try-denied");
    await page.getByRole("link", { name: "Why was this denied?" }).click();
    await card(page, "Then")
      .getByText(/Statement 3 of the key policy/)
      .waitFor();
    await page.locator("mark", { hasText: "Freeze" }).waitFor();
  });

  await step("checks a user's access", async () => {
    await visit(page, `#/keys/${id}/access`);
    await control(page, "Principal").fill(application.arn);
    await button(page, "Check access").click();
    await row(page, "kms:Encrypt")
      .getByText(/Statement 2 of the key policy allows/)
      .waitFor();
    await row(page, "Denied").locator("mark", { hasText: "Freeze" }).waitFor();
    await check(page, "check-access");
  });

  await step("charts the key's use", async () => {
    await openTab(page, "Usage");
    await see(page, "Cryptographic: 3");
    await row(card(page, "Operations"), "Decrypt").getByRole("cell", { name: "2", exact: true }).waitFor();
    await check(page, "usage");
  });

  await step("marks the differences between copies, and moves the primary", async () => {
    await openTab(page, "Regions");
    await row(page, "Key policy").getByText("Differs").waitFor();
    assert.equal(await page.getByText("Differs").count(), 1);
    await check(page, "regions");
    await button(page, "Compare").click();
    await dialog(page).locator(".removed", { hasText: "Freeze" }).waitFor();
    await check(page, "regions-policy-diff");
    await submit(page, "Close");
    await button(page, "Change primary region").click();
    await check(page, "change-primary");
    await submit(page, "Change primary region");
    for (const region of [US, EU]) {
      await eventually(
        () => describe(id, region),
        (key) => key.MultiRegionConfiguration.PrimaryKey.Region === EU && key.KeyState === "Enabled",
      );
    }
  });

  await step("changes the rotation from a replica's page", async () => {
    await visit(page, `#/keys/${id}/rotation`);
    await see(page, `Multi-Region replica of ${EU}`);
    await button(page, "Edit rotation").click();
    await control(page, "Rotation period in days").fill("90");
    await check(page, "edit-rotation");
    await submit(page, "Save");
    await button(page, "Rotate now").click();
    await check(page, "rotate-now");
    await submit(page, "Rotate key");
    await eventually(
      () => aws.kms("ListKeyRotations", { KeyId: id }),
      ({ Rotations }) => Rotations.length === 1,
    );
    await visit(page, `#/keys/${id}/rotation`);
    await see(page, "90 days");
    await row(page, "On demand").getByText("Current").waitFor();
    await check(page, "rotation");
  });

  await step("disables the key, and schedules and cancels its deletion", async () => {
    await keyAction(page, "Schedule key deletion");
    await card(page, "What depends on this key")
      .getByRole("definition")
      .nth(1)
      .getByText(/Decrypt/)
      .waitFor();
    await check(page, "delete");
    await button(page, "Disable key").click();
    await check(page, "disable");
    await submit(page, "Disable key");
    const typed = page.getByLabel(/alias or ID to confirm/);
    await control(page, "Waiting period in days").fill("7");
    await typed.fill("order");
    await button(page, "Schedule deletion").click();
    await see(page, /Nothing was changed/);
    assert.equal((await describe(id)).KeyState, "Disabled");
    await typed.fill("orders");
    await button(page, "Schedule deletion").click();
    await see(page, "This key is scheduled for deletion");
    const { KeyState, DeletionDate } = await describe(id);
    assert.deepEqual(
      [KeyState, Math.round((DeletionDate - Date.now() / 1000) / 86_400)],
      ["PendingDeletion", 7],
    );
    await see(page, /No caller in this region has been refused/);
    await assert.rejects(aws.kms("GenerateDataKey", { KeyId: id, KeySpec: "AES_256" }), /pending deletion/);
    await button(page, "Refresh").click();
    await see(page, "Callers still need this key");
    await see(page, /It refused GenerateDataKey for/);
    await check(page, "key-pending-deletion");
    await button(page, "Cancel key deletion").click();
    await check(page, "cancel-deletion");
    await submit(page, "Keep the key");
    await button(page, "Enable key").click();
    await check(page, "enable");
    await submit(page, "Enable key");
    assert.equal((await describe(id)).KeyState, "Enabled");
  });

  await step(
    "resumes the wizard with the same key after a lost response, an error and a reload",
    async () => {
      await createKey(aws, {}, "taken");
      const countKeys = async () => (await aws.kms("ListKeys", {})).Keys.length;
      const before = await countKeys();
      await visit(page, "#/keys/create");
      await next();
      await page.getByRole("radio", { name: "Multi-Region key" }).check();
      await page.getByRole("checkbox", { name: EU }).check();
      await next();
      await control(page, "Alias").fill("taken");
      await next();
      await next();

      // The node creates the key, but its responses do not arrive.
      const api = (url) => url.pathname === "/";
      await page.route(api, async (route) => {
        await route.fetch();
        await route.abort();
      });
      await button(page, "Create key").click();
      await see(page, /did not respond/);
      await page.unroute(api);
      await button(page, "Create key").click();
      await see(page, "Already exists");
      await check(page, "create-resume");

      await page.reload();
      calls.length = 0;
      await control(page, "Alias").fill("free");
      assert.ok(
        calls.every(({ operation }) => /^(Describe|Get|List)/.test(operation)),
        "an address alone changes nothing",
      );
      await button(page, "Continue").click();
      const created = await shownKeyId(page);
      assert.equal((await describe("alias/free", EU)).KeyId, created);
      assert.equal(await countKeys(), before + 1);
    },
  );

  await step("shows this region's copy while the primary's region is down", async () => {
    await ask({ kill: EU });
    await visit(page, `#/keys/${id}/regions`);
    const cells = row(page, "Aliases").getByRole("cell");
    assert.match(await cells.nth(1).textContent(), /timeout/i);
    assert.equal(await cells.nth(2).textContent(), "alias/orders");
    await check(page, "regions-down");
  });

  await step("shows the new state when only this region's copy could be changed", async () => {
    await openTab(page, "Tags");
    for (const verb of ["Disable", "Enable"]) {
      await keyAction(page, verb);
      await dialog(page).getByRole("checkbox", { name: EU }).check();
      await button(dialog(page), `${verb} key`).click();
      const progress = `Done: ${verb} the key in ${US}. Not done: ${verb} the key in ${EU}.`;
      await see(dialog(page), progress);
      await see(page.locator(".page-title"), `${verb}d`);
      await check(page, "state-partly-changed");
      await submit(page, "Cancel");
      await see(page.locator(".toasts"), progress);
      assert.equal((await describe(id)).KeyState, `${verb}d`);
    }
  });
});
