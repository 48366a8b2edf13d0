// The key pages for a user without a mouse, for a user with few permissions, and with hostile text.

import assert from "node:assert/strict";
import { policy } from "./harness/aws.js";
import { HOSTILE, scenario, see, settled } from "./harness.js";
import {
  addPair,
  button,
  card,
  control,
  createKey,
  dialog,
  duringCall,
  equivalentCommand,
  eventually,
  openTab,
  recordCalls,
  row,
  shownKeyId,
  submit,
  visit,
} from "./keys-actions.js";

await scenario(async ({ input, page, newPage, step, check, signIn, aws, problems }) => {
  const { account } = input.cluster;
  const describe = async (KeyId) => (await aws.kms("DescribeKey", { KeyId })).KeyMetadata;
  await signIn(page, { path: "#/keys" });

  /** Presses a key until the focus is on `target`. */
  async function reach(target, key = "Tab") {
    const element = await target.elementHandle();
    await settled(page);
    for (let presses = 0; !(await element.evaluate((each) => each === document.activeElement)); presses++) {
      assert.ok(presses < 100, `${key} does not reach ${target}`);
      await page.keyboard.press(key);
    }
  }
  async function activate(target, key) {
    await reach(target, key);
    await page.keyboard.press("Enter");
  }
  async function type(target, text) {
    await reach(target);
    await page.keyboard.insertText(text);
  }
  async function selectTab(name) {
    await reach(page.getByRole("tab", { selected: true }));
    await activate(page.getByRole("tab", { name, exact: true }), "ArrowRight");
  }

  await step("does the main tasks by keyboard alone", async () => {
    await activate(page.getByRole("link", { name: "Create key", exact: true }));
    await activate(button(page, "Next"));
    await reach(page.getByRole("radio", { name: "Single-Region key" }));
    await page.keyboard.press("ArrowDown");
    await activate(button(page, "Next"));
    await type(control(page, "Alias"), "by-keyboard");
    await page.keyboard.press("Enter");
    await card(page, "Permissions").waitFor();
    await activate(button(page, "Next"));
    await activate(button(page, "Create key"));
    const id = await shownKeyId(page);
    assert.equal((await describe("alias/by-keyboard")).MultiRegion, true);

    await activate(button(page, "Edit policy"));
    await page.keyboard.press("ArrowRight");
    await page.keyboard.insertText('"Id": "typed",');
    await activate(button(page, "Review changes"));
    await activate(button(page, "Save policy"));
    await see(page, "The key policy was saved.");
    assert.match((await aws.kms("GetKeyPolicy", { KeyId: id })).Policy, /typed/);

    await selectTab("Try");
    await type(control(page, "Plaintext"), "no mouse");
    await activate(button(page, "Encrypt"));
    await see(page, "Ciphertext in base64");
    await activate(button(page, "Decrypt"));
    await card(page, "Decrypt").getByText("no mouse").waitFor();

    await activate(button(page, "Key actions"), "Shift+Tab");
    await activate(page.getByRole("menuitem", { name: "Schedule key deletion" }), "ArrowDown");
    await type(page.getByLabel(/alias or ID to confirm/), "by-keyboard");
    await page.keyboard.press("Enter");
    await activate(button(page, "Cancel key deletion"));
    await activate(button(page, "Keep the key"));
    await see(page, "This key is disabled");

    await activate(page.getByRole("navigation", { name: "Breadcrumb" }).getByRole("link"), "Shift+Tab");
    await type(page.getByRole("searchbox"), "keyboard");
    await page.keyboard.press("Enter");
    await settled(page);
    await activate(page.getByRole("link", { name: "by-keyboard" }));
    assert.equal(await shownKeyId(page), id);
  });

  await step("keeps markup and long names as text", async () => {
    const long = "very-long-name/".repeat(16);
    const root = { AWS: `arn:aws:iam::${account}:root` };
    const Statement = [
      { Sid: HOSTILE, Effect: "Allow", Principal: root, Action: "kms:*", Resource: "*" },
      {
        Effect: "Deny",
        Principal: "*",
        Action: "kms:Sign",
        Resource: "*",
        Condition: { StringEquals: { "aws:UserAgent": HOSTILE } },
      },
    ];
    const Description = `${HOSTILE} ${"W".repeat(600)}`;
    const Tags = [{ TagKey: "K".repeat(128), TagValue: "V".repeat(256) }];
    const Policy = JSON.stringify({ Version: "2012-10-17", Statement });
    const KeyId = await createKey(aws, { Description, Policy, Tags, MultiRegion: true }, long);
    const Constraints = { EncryptionContextSubset: { tenant: HOSTILE } };
    await aws.kms("CreateGrant", { KeyId, GranteePrincipal: root.AWS, Operations: ["Decrypt"], Constraints });
    const { CiphertextBlob } = await aws.kms("Encrypt", {
      KeyId,
      Plaintext: Buffer.from(HOSTILE).toString("base64"),
    });

    async function isText(scope, name) {
      await scope.getByText(HOSTILE).first().waitFor();
      assert.equal(
        await page.locator("main, dialog").locator("img, script, iframe, b, [onerror], [onload]").count(),
        0,
      );
      if (name) await check(page, name);
    }
    await visit(page, "#/keys");
    await isText(row(page, KeyId), "keys-hostile");
    await visit(page, `#/keys?${new URLSearchParams({ search: HOSTILE })}`);
    await isText(page, "keys-no-match");
    await visit(page, `#/keys/${KeyId}`);
    await isText(card(page, "General configuration"));
    await isText(card(page, "Key policy"), "key-hostile");
    for (const tab of ["Grants", "Regions"]) {
      await openTab(page, tab);
      await isText(page.getByRole("tabpanel"), `${tab.toLowerCase()}-hostile`);
    }
    await visit(page, `#/keys/${KeyId}/try?${new URLSearchParams({ ciphertext: CiphertextBlob })}`);
    await button(page, "Decrypt").click();
    await isText(card(page, "Decrypt"));

    // Tags and aliases cannot contain markup, but commands and errors repeat what was typed.
    await openTab(page, "Tags");
    await check(page, "tags-long");
    await button(page, "Edit tags").click();
    await addPair(dialog(page), "Add tag", "note", HOSTILE);
    assert.ok((await equivalentCommand(dialog(page))).includes("<script>alert(2)</script>"));
    await button(page, "Save tags").click();
    await see(page, /A tag may contain only/);
    await check(page, "dialog-error");
    await submit(page, "Cancel");
    await visit(page, `#/keys/${KeyId}/setup?${new URLSearchParams({ alias: HOSTILE })}`);
    await isText(page.getByRole("list", { name: "Progress" }));
    await visit(page, `#/keys/${KeyId}/delete`);
    await check(page, "delete-long-name");
  });

  await step("marks only the denied parts for a user with few permissions", async () => {
    const [visible, usable] = [await createKey(aws, {}, "visible"), await createKey(aws, {}, "usable")];
    const allow = (Action, id) => ({
      Effect: "Allow",
      Action,
      Resource: id ? `arn:aws:kms:*:${account}:key/${id}` : "*",
    });
    const Statement = [
      allow(["kms:ListKeys", "kms:ListAliases"]),
      allow(["kms:DescribeKey", "kms:ListResourceTags", "kms:TagResource"], visible),
      allow(["kms:Encrypt"], usable),
    ];
    const credentials = await aws.createUser("intern", { Version: "2012-10-17", Statement });
    const intern = await newPage();
    const calls = recordCalls(intern);
    await signIn(intern, { credentials, path: "#/keys" });
    await row(intern, "visible").getByText("Enabled").waitFor();
    assert.match(
      await row(intern, "usable").getByRole("link", { name: "Access denied" }).getAttribute("href"),
      /^#\/denied/,
    );
    await check(intern, "keys-restricted");

    await intern.getByRole("link", { name: "visible" }).click();
    await card(intern, "General configuration").getByText("SYMMETRIC_DEFAULT").waitFor();
    await intern.getByRole("tabpanel").getByRole("link", { name: "Why was this denied?" }).waitFor();
    await check(intern, "key-restricted");
    await openTab(intern, "Tags");
    await see(intern, "No tags");
    await openTab(intern, "Usage");
    await check(intern, "usage-restricted");
    await visit(intern, `#/keys/${visible}/delete`);
    await intern.getByLabel(/alias or ID to confirm/).fill(visible);
    await button(intern, "Schedule deletion").click();
    await intern.getByRole("link", { name: "Why was this denied?" }).waitFor();
    await check(intern, "delete-restricted");

    await visit(intern, `#/keys/${usable}/try`);
    await card(intern, "General configuration").getByText("Access denied").waitFor();
    await control(intern, "Plaintext").fill("allowed");
    await button(intern, "Encrypt").click();
    await see(intern, "Ciphertext in base64");
    await check(intern, "try-restricted");
    await intern.close();

    const records = new Map(
      (await aws.events("Username", "intern")).map((record) => [record.requestID, record]),
    );
    assert.ok(calls.length > 15);
    for (const { id, operation } of calls) {
      assert.deepEqual(
        [records.get(id)?.eventName, records.get(id)?.userIdentity.arn],
        [operation, credentials.arn],
      );
    }
  });

  await step("finds a key by its alias for a user who may list nothing", async () => {
    const id = await createKey(aws, {}, "unlisted");
    const Statement = [{ Effect: "Allow", Action: "kms:DescribeKey", Resource: "*" }];
    const reader = await newPage();
    await signIn(reader, {
      credentials: await aws.createUser("reader", { Version: "2012-10-17", Statement }),
    });
    await see(reader, "Why was this denied?");
    await reader.getByRole("searchbox").fill("unlisted");
    await button(reader, "Search").click();
    await row(reader, id).getByText("Enabled").waitFor();
    await check(reader, "keys-unlisted");
    await reader.close();
  });

  await step("saves a policy that locks its author out only on request", async () => {
    const KeyId = await createKey(aws);
    await visit(page, `#/keys/${KeyId}`);
    await button(page, "Edit policy").click();
    const editor = page.getByRole("textbox", { name: "Policy document" });
    await editor.fill((await editor.inputValue()).replace("kms:*", "kms:DescribeKey"));
    await button(page, "Review changes").click();
    await button(page, "Save policy").click();
    await page.getByRole("checkbox", { name: /^Skip the lockout check/ }).check();
    await submit(page, "Save policy");
    await row(page, "kms:DescribeKey").waitFor();
    await assert.rejects(aws.kms("GetKeyPolicy", { KeyId }), /AccessDenied/);
  });

  await step("lists every caller of a key, with its operations", async () => {
    const KeyId = await createKey(aws);
    const rights = policy({ Effect: "Allow", Action: "kms:*", Resource: "*" });
    const use = async (name) => {
      const credentials = await aws.createUser(name, rights);
      await aws.kms("Encrypt", { KeyId, Plaintext: "aGk=" }, { credentials });
      return aws.kms("Encrypt", { KeyId, Plaintext: "aGk=" }, { credentials });
    };
    const [{ CiphertextBlob }] = await Promise.all(Array.from({ length: 12 }, (_, n) => use(`writer-${n}`)));
    await aws.kms(
      "Decrypt",
      { CiphertextBlob },
      { credentials: await aws.createUser("only-reader", rights) },
    );
    await visit(page, `#/keys/${KeyId}/usage`);
    // The key's creator is a caller too.
    await see(card(page, "Callers"), "14 callers");
    await see(row(card(page, "Callers"), "only-reader"), "Decrypt");
    await see(card(page, "Latest calls"), "The newest 8 of 26 records");
    await check(page, "usage-callers");

    await Promise.all(Array.from({ length: 13 }, (_, n) => use(`late-writer-${n}`)));
    await openTab(page, "Usage");
    await see(card(page, "Callers"), "27 callers");
    await button(card(page, "Callers"), "Next").click();
    await see(row(card(page, "Callers"), "only-reader"), "Decrypt");
  });

  await step("stops a canceled task, and reports what it had done", async () => {
    const KeyId = await createKey(aws);
    const cancel = (heading) => async () => {
      await page.getByRole("link", { name: "Cancel" }).click();
      await page.getByRole("heading", { name: heading }).waitFor();
    };
    const outcomes = { CreateUser: "Waiting", CreateAccessKey: "has been deleted again" };
    for (const [operation, outcome] of Object.entries(outcomes)) {
      const UserName = `canceled-in-${operation}`;
      await visit(page, `#/keys/${KeyId}/application`);
      await control(page, "Name of the application's user").fill(UserName);
      await duringCall(operation, button(page, "Give access"), cancel(KeyId));
      await see(dialog(page), outcome);
      await see(dialog(page), UserName);
      assert.doesNotMatch(await aws.iam("ListAccessKeys", { UserName }), /AKIA/);
      await check(page, "application-canceled");
      await submit(page, "Close");
    }

    await visit(page, "#/identities/users/canceled-in-CreateAccessKey");
    await button(page, "Delete user").click();
    await page.getByLabel(/to confirm/).fill("canceled-in-CreateAccessKey");
    await duringCall("DeleteUserPolicy", button(dialog(page), "Delete user"), async () => {
      await button(page, "Cancel").click();
      await page.locator("dialog").waitFor({ state: "detached" });
    });
    await see(page, "Not done: Delete the user");
    await aws.iam("GetUser", { UserName: "canceled-in-CreateAccessKey" });

    await visit(page, "#/keys/create");
    for (const title of ["Purpose", "Origin and regions", "Alias and tags", "Permissions"])
      await button(card(page, title), "Next").click();
    await duringCall("CreateKey", button(page, "Create key"), cancel("Customer managed keys"));
    await see(page, "had already been created when you left");
  });

  await step("finds a Deny that names another key", async () => {
    const [own, other] = [await describe(await createKey(aws)), await describe(await createKey(aws))];
    const root = { AWS: `arn:aws:iam::${account}:root` };
    const denying = (Resource) =>
      JSON.stringify(
        policy(
          { Effect: "Allow", Principal: root, Action: "kms:*", Resource: "*" },
          { Effect: "Deny", Principal: "*", Action: "kms:Decrypt", Resource },
        ),
      );
    const finding = `"${other.Arn}" never matches`;
    await visit(page, `#/keys/${own.KeyId}`);
    await button(page, "Edit policy").click();
    const review = async (Resource) => {
      await page.getByRole("textbox", { name: "Policy document" }).fill(denying(Resource));
      await button(page, "Review changes").click();
    };
    await review([own.Arn, `arn:aws:kms:*:${account}:key/*`, `${own.Arn.slice(0, -1)}?`]);
    await see(dialog(page), "No invalid or ineffective statements");
    await submit(page, "Cancel");
    await review(other.Arn);
    await see(dialog(page), finding);
    await submit(page, "Save policy");
    await see(page.getByRole("tabpanel"), finding);
    await check(page, "policy-other-key");

    await visit(page, "#/keys/create");
    for (const title of ["Purpose", "Origin and regions", "Alias and tags", "Permissions"])
      await button(card(page, title), "Next").click();
    await control(page, "Key policy").fill(denying(other.Arn));
    await see(page, finding);
  });

  await step(
    "keeps the wizard's choices when the key spec changes, or names those that it drops",
    async () => {
      const radio = (name) => page.getByRole("radio", { name });
      const changeSpec = async (purpose, spec) => {
        await button(page, "Previous").click();
        await radio(purpose).check();
        await control(page, "Key spec").selectOption(spec);
        await button(page, "Next").click();
      };
      await visit(page, "#/keys/create");
      await button(page, "Next").click();
      await radio("Multi-Region key").check();
      await page.getByRole("checkbox", { name: /^Rotate the key material/ }).check();
      await changeSpec("Sign and verify", "ECC_NIST_P256");
      await see(page, "automatic rotation is off");
      await radio("Import it").check();
      await changeSpec("Sign and verify", "ECC_NIST_P384");
      for (const name of ["Import it", "Multi-Region key"]) assert.ok(await radio(name).isChecked(), name);
      await changeSpec("Sign and verify", "ML_DSA_44");
      await see(page, "ML_DSA_44 keys cannot be imported");
      assert.ok(await radio("Import it").isDisabled());
      await check(page, "create-dropped-choice");
      for (const title of ["Origin and regions", "Alias and tags", "Permissions"])
        await button(card(page, title), "Next").click();
      for (const fact of ["Generated", "Multi-Region"])
        await see(card(page, "Review").getByRole("definition"), fact);
    },
  );

  await step("keeps an edited policy until it is saved or canceled", async () => {
    const KeyId = await createKey(aws);
    const editor = page.getByRole("textbox", { name: "Policy document" });
    await visit(page, `#/keys/${KeyId}`);
    await button(page, "Edit policy").click();
    const original = await editor.inputValue();
    const draft = original.replace("key-default-1", "my-draft");
    await editor.fill(draft);
    await openTab(page, "Grants");
    await aws.kms("PutKeyPolicy", { KeyId, Policy: original.replace("key-default-1", "theirs") });
    await openTab(page, "Key policy");
    assert.equal(await editor.inputValue(), draft);
    await page.evaluate(() => void setTimeout(() => location.reload()));
    await eventually(
      async () => problems,
      ({ length }) => length > 0,
    );
    assert.match(problems.pop(), /^unexpected beforeunload/);
    await visit(page, "#/keys");
    await visit(page, `#/keys/${KeyId}`);
    await see(page, "Your unsaved changes were kept");
    await check(page, "policy-draft");
    await button(page, "Review changes").click();
    await button(page, "Save policy").click();
    await see(page, "changed while you were editing");
    await submit(page, "Cancel");
    await button(page, "Cancel").click();
    await see(card(page, "Policy document"), "theirs");

    await aws.createUser("drafter", policy({ Effect: "Allow", Action: "kms:Sign", Resource: "*" }));
    await visit(page, "#/identities/users/drafter");
    await button(page, "Edit").click();
    await editor.fill("{ unfinished");
    await page.keyboard.press("Escape");
    await page.locator("dialog").waitFor({ state: "detached" });
    await button(page, "Edit").click();
    assert.equal(await editor.inputValue(), "{ unfinished");
    await submit(page, "Cancel");
    await page.reload();
    await settled(page);
  });

  await step("searches the policies of many keys in batches, and finds a role's sessions", async () => {
    const root = { AWS: `arn:aws:iam::${account}:root` };
    const trust = policy({ Effect: "Allow", Principal: root, Action: "sts:AssumeRole" });
    await aws.iam("CreateRole", { RoleName: "nightly", AssumeRolePolicyDocument: JSON.stringify(trust) });
    const manage = { Effect: "Allow", Principal: root, Action: "kms:*", Resource: "*" };
    const deny = { Effect: "Deny", Action: "kms:Decrypt", Resource: "*" };
    const NotPrincipal = { AWS: `arn:aws:sts::${account}:assumed-role/nightly/job` };
    const KeyId = await createKey(aws, { Policy: JSON.stringify(policy(manage, { ...deny, NotPrincipal })) });
    for (let round = 0; round < 10; round++)
      await Promise.all(Array.from({ length: 20 }, () => createKey(aws)));

    await visit(page, "#/identities/roles/nightly");
    // The page was reloaded, so IAM needs the secret again.
    await button(page, "Enter secret access key").click();
    await control(dialog(page), "Secret access key").fill(input.cluster.admin.secretAccessKey);
    await submit(page, "Continue");
    await button(page, "Delete role").click();
    await button(page, "Check more keys").click();
    await button(page, "Check more keys").waitFor({ state: "detached" });
    await see(dialog(page), KeyId);
    // An earlier step has locked everyone out of one key.
    await see(dialog(page), "1 could not be read");
    await page.getByLabel(/to confirm/).fill("nightly");
    await submit(page, "Delete role");

    await visit(page, `#/keys/${KeyId}`);
    await button(page, "Edit policy").click();
    await button(page, "Remove deleted principals").click();
    await button(page, "Review changes").click();
    await submit(page, "Save policy");
    const saved = JSON.parse((await aws.kms("GetKeyPolicy", { KeyId })).Policy);
    assert.deepEqual(saved, policy(manage, { ...deny, Principal: "*" }));
  });

  await step("formats and compares policies without changing their values", async () => {
    const found = await page.evaluate(async () => {
      const modules = ["account/keys/policy-text.js", "shared/policy-diff.js"];
      const loaded = await Promise.all(modules.map((path) => import(new URL(path, location.href))));
      const text = Object.assign({}, ...loaded);
      const numbers = (count, from) =>
        JSON.stringify(Array.from({ length: count }, (_, index) => from + index));
      const changes = (a, b) => text.diffPolicies(a, b).filter(({ change }) => change !== "kept");
      return {
        formatted: text.formatPolicy('{"a":[],"b":"\\u0100 , {\\"","c":12345678901234567890}'),
        appended: changes("[1, 2]", "[1,2,3]"),
        large: changes(numbers(3000, 0), numbers(3000, 5000)).length,
        fitted: text.fitPolicy(`{ "a b": ${" ".repeat(40_000)} 1 }`),
      };
    });
    assert.deepEqual(found, {
      formatted: '{\n  "a": [],\n  "b": "\\u0100 , {\\"",\n  "c": 12345678901234567890\n}',
      appended: [{ change: "added", text: "  3" }],
      large: 6002,
      fitted: '{"a b":1}',
    });
  });
});
