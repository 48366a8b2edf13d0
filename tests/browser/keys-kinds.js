// Every kind of key, imported material, grants, aliases, tags and custom key stores.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  createHmac,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  randomBytes,
  verify,
} from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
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
  importMaterial,
  keyAction,
  openTab,
  recordCalls,
  row,
  shownKeyId,
  submit,
  TOO_SLOW,
  visit,
} from "./keys-actions.js";

await scenario(async ({ input, page, step, check, signIn, aws }) => {
  const describe = async (KeyId) => (await aws.kms("DescribeKey", { KeyId })).KeyMetadata;
  const next = () => button(page, "Next").click();
  const result = (scope, name) => scope.getByRole("group", { name }).textContent();
  const calls = recordCalls(page);
  await signIn(page, { path: "#/keys" });

  async function download(name) {
    const [file] = await Promise.all([page.waitForEvent("download"), button(page, name).click()]);
    return readFileSync(await file.path());
  }

  /** Clicks a button and waits for a text. Like a user, it tries again after a timeout. */
  async function clickUntil(name, text, scope = page) {
    for (let attempts = 1; ; attempts++) {
      await button(scope, name).click();
      const problem = page.locator(".notice.tone-danger");
      await page.getByText(text).or(problem).first().waitFor();
      if ((await page.getByText(text).count()) > 0) return;
      assert.ok(attempts < 10, `${name} keeps timing out`);
      assert.match(await problem.textContent(), TOO_SLOW);
      for (const dismiss of await button(problem, "Dismiss").all()) await dismiss.click();
    }
  }

  await step("imports material that the browser wraps", async () => {
    const material = randomBytes(32);
    await visit(page, "#/keys/create");
    await next();
    await page.getByRole("radio", { name: "Import it" }).check();
    await next();
    await control(page, "Alias").fill("imported");
    await next();
    await next();
    await button(page, "Create key").click();
    await control(page, "Format").selectOption("hex");
    await control(page, "Key material").fill("00ff");
    await button(page, "Import key material").click();
    await see(page, /has 2 bytes, but must have exactly 32/);
    await check(page, "import-browser");
    await control(page, "Key material").fill(material.toString("hex"));
    await page.getByRole("checkbox", { name: "The key material expires" }).check();
    await control(page, "Expiry in your local time").fill(
      new Date(Date.now() + 10 * 86_400_000).toISOString().slice(0, 16),
    );
    await clickUntil("Import key material", "General configuration");
    const id = await shownKeyId(page);
    assert.equal((await describe(id)).ExpirationModel, "KEY_MATERIAL_EXPIRES");
    const { CiphertextBlob } = await aws.kms("Encrypt", { KeyId: id, Plaintext: "aGk=" });
    await assertNotStored(page, material);
    for (const encoding of ["hex", "base64"])
      assert.ok(!calls.some(({ body }) => body.includes(material.toString(encoding))));

    await visit(page, "#/keys");
    await see(page, "Expires soon");
    await check(page, "keys-expiring");
    await visit(page, `#/keys/${id}`);
    await see(page, "This key's material expires soon");
    await check(page, "key-expiring");

    await keyAction(page, "Delete key material");
    await page.getByLabel("Type delete to confirm").fill("delete");
    await check(page, "delete-material");
    await submit(page, "Delete key material");
    await see(page, "This key needs key material");
    await see(page, "was deleted on");
    await openTab(page, "Rotation");
    await check(page, "rotation-imported");
    await page.getByRole("link", { name: "Import", exact: true }).click();
    await control(page, "Key material file").setInputFiles({
      name: "key.bin",
      mimeType: "application/octet-stream",
      buffer: material,
    });
    await clickUntil("Import key material", "General configuration");
    assert.equal((await aws.kms("Decrypt", { CiphertextBlob })).Plaintext, "aGk=");
    assert.equal(await page.getByText("expires soon").count(), 0);

    await keyAction(page, "Import key material");
    await control(page, "Format").selectOption("base64");
    await control(page, "Key material").fill(randomBytes(32).toString("base64"));
    await clickUntil("Import key material", "Pending rotation");
  });

  await step("renews the material that expires, and tells expired material from none", async () => {
    const KeyId = await createKey(aws, { Origin: "EXTERNAL" });
    const [old, current] = [randomBytes(32), randomBytes(32)];
    const inDays = (days) => Math.floor(Date.now() / 60_000) * 60 + days * 86_400;
    const expires = page.getByRole("checkbox", { name: "The key material expires" });
    const enter = async (material, days) => {
      await control(page, "Format").selectOption("hex");
      await control(page, "Key material").fill(material.toString("hex"));
      assert.ok(await expires.isChecked(), "renewing would remove the expiry");
      await control(page, "Expiry in your local time").fill(
        new Date(inDays(days) * 1000).toISOString().slice(0, 16),
      );
    };
    await visit(page, `#/keys/${KeyId}`);
    await see(page, "This key needs key material");
    assert.equal(await page.getByRole("link", { name: "Import it again" }).count(), 0);

    const oldId = await importMaterial(aws, KeyId, old, {
      ValidTo: inDays(3),
      KeyMaterialDescription: "first batch",
    });
    const currentId = await importMaterial(aws, KeyId, current, { ImportType: "NEW_KEY_MATERIAL" });
    await aws.kms("RotateKeyOnDemand", { KeyId });
    await eventually(
      () => describe(KeyId),
      (key) => key.CurrentKeyMaterialId === currentId,
    );
    await visit(page, `#/keys/${KeyId}/import`);
    assert.ok(await page.getByRole("radio", { name: "The same material again" }).isChecked());
    await visit(page, `#/keys/${KeyId}/rotation`);
    await page.getByRole("link", { name: "Import new material" }).click();
    assert.ok(await page.getByRole("radio", { name: "New material" }).isChecked());

    await visit(page, `#/keys/${KeyId}`);
    await see(page, `${oldId.slice(-6)} (first batch) expires on`);
    await page.getByRole("link", { name: "Import it again" }).click();
    await enter(randomBytes(32), 100);
    await check(page, "import-again");
    await clickUntil("Import key material", "does not match the specified");
    await enter(old, 100);
    await button(page, "Import key material").click();
    await shownKeyId(page);
    assert.ok((await describe(KeyId)).ValidTo > inDays(99));

    await eventually(
      () => importMaterial(aws, KeyId, old, { ValidTo: Math.ceil(Date.now() / 1000) + 3 }),
      Boolean,
    );
    await eventually(
      () => aws.events("EventName", "DeleteExpiredKeyMaterial"),
      ({ length }) => length > 0,
    );
    await visit(page, "#/keys");
    await see(row(page, KeyId), "Needs its existing material");
    await visit(page, `#/keys/${KeyId}/rotation`);
    await see(page, "(first batch) expired on");
    await see(row(page, "first batch"), "Expired");
    await check(page, "key-expired");
    await page.getByRole("link", { name: "Import it again" }).click();
    await enter(old, 100);
    await clickUntil("Import key material", "General configuration");
    assert.equal((await describe(KeyId)).KeyState, "Enabled");
  });

  await step("imports an HMAC key, and computes MACs with it", async () => {
    const material = randomBytes(48);
    const id = await createKey(
      aws,
      { KeySpec: "HMAC_256", KeyUsage: "GENERATE_VERIFY_MAC", Origin: "EXTERNAL" },
      "tokens",
    );
    await visit(page, `#/keys/${id}/import`);
    await control(page, "Format").selectOption("base64");
    await control(page, "Key material").fill(material.toString("base64"));
    await clickUntil("Import key material", "General configuration");
    await openTab(page, "Try");
    await control(card(page, "Generate MAC"), "Message").fill("session 7");
    await button(page, "Generate MAC").click();
    assert.equal(
      await result(page, "MAC in base64"),
      createHmac("sha256", material).update("session 7").digest("base64"),
    );
    await button(page, "Verify MAC").click();
    await see(page, "The MAC is valid");
    await check(page, "try-mac");
  });

  await step("imports a private key with the printed OpenSSL commands, and signs with it", async () => {
    const pair = generateKeyPairSync("rsa", { modulusLength: 2048 });
    const id = await createKey(
      aws,
      { KeySpec: "RSA_2048", KeyUsage: "SIGN_VERIFY", Origin: "EXTERNAL" },
      "releases",
    );
    await visit(page, `#/keys/${id}/import`);
    await control(page, "Wrapping key spec").selectOption("RSA_2048");
    await clickUntil("Get wrapping key and import token", "wrapping-key.der");
    await check(page, "import-upload");
    const folder = mkdtempSync(join(tmpdir(), "concord-import-"));
    try {
      writeFileSync(join(folder, "material.bin"), pair.privateKey.export({ type: "pkcs8", format: "der" }));
      for (const name of ["wrapping-key.der", "import-token.bin"])
        writeFileSync(join(folder, name), await download(name));
      const wrapped = spawnSync("sh", ["-ec", await result(page, "OpenSSL commands")], { cwd: folder });
      assert.equal(wrapped.status, 0, String(wrapped.stderr));
      await control(page, "Wrapped key material").setInputFiles(join(folder, "wrapped.bin"));
      await control(page, "Import token").setInputFiles(join(folder, "import-token.bin"));
      await button(page, "Import key material").click();
      await openTab(page, "Public key");
    } finally {
      rmSync(folder, { recursive: true });
    }
    assert.equal(
      String(await download("Download PEM")),
      pair.publicKey.export({ type: "spki", format: "pem" }),
    );
    await check(page, "public-key");

    await openTab(page, "Try");
    await control(card(page, "Sign"), "Message").fill("release 1.0");
    await control(card(page, "Sign"), "Algorithm").selectOption("RSASSA_PKCS1_V1_5_SHA_384");
    await button(page, "Sign").click();
    const signature = Buffer.from(await result(page, "Signature in base64"), "base64");
    assert.ok(verify("sha384", Buffer.from("release 1.0"), pair.publicKey, signature));
    await button(page, "Verify").click();
    await see(page, "The signature is valid");
    await check(page, "try-sign");
    await control(card(page, "Verify"), "Message").fill("release 1.1");
    await button(page, "Verify").click();
    await see(page, "The signature is not valid");
  });

  await step("encrypts with RSA, and establishes shared secrets", async () => {
    await visit(
      page,
      `#/keys/${await createKey(aws, { KeySpec: "RSA_2048", KeyUsage: "ENCRYPT_DECRYPT" })}/try`,
    );
    await control(card(page, "Encrypt"), "Input format").selectOption("Base64");
    await control(card(page, "Encrypt"), "Algorithm").selectOption("RSAES_OAEP_SHA_256");
    await control(page, "Plaintext").fill("/wD+");
    await button(page, "Encrypt").click();
    await see(page, "Ciphertext in base64");
    await button(page, "Decrypt").click();
    assert.equal(await result(page, "Plaintext in base64"), "/wD+");

    const KeyId = await createKey(aws, { KeySpec: "ECC_NIST_P256", KeyUsage: "KEY_AGREEMENT" });
    const mine = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const key = Buffer.from((await aws.kms("GetPublicKey", { KeyId })).PublicKey, "base64");
    const expected = diffieHellman({
      privateKey: mine.privateKey,
      publicKey: createPublicKey({ key, format: "der", type: "spki" }),
    });
    await visit(page, `#/keys/${KeyId}/try`);
    await control(page, "Other party's public key").fill(
      mine.publicKey.export({ type: "spki", format: "pem" }),
    );
    await button(page, "Derive shared secret").click();
    assert.equal(await result(page, "Shared secret in base64"), expected.toString("base64"));
    await check(page, "try-agreement");

    await visit(
      page,
      `#/keys/${await createKey(aws, { KeySpec: "ML_KEM_768", KeyUsage: "ENCAPSULATE_DECAPSULATE" })}/try`,
    );
    await button(page, "Encapsulate").click();
    const secret = await result(card(page, "Encapsulate"), "Shared secret in base64");
    await button(page, "Decapsulate").click();
    assert.equal(await result(card(page, "Decapsulate"), "Shared secret in base64"), secret);
    await check(page, "try-encapsulation");
  });

  await step("creates and revokes a grant", async () => {
    const KeyId = await createKey(aws);
    const grantee = await aws.createUser("backup-job");
    const encrypt = (tenant) =>
      aws.kms(
        "Encrypt",
        { KeyId, Plaintext: "aGk=", EncryptionContext: { tenant } },
        { credentials: grantee },
      );
    await visit(page, `#/keys/${KeyId}/grants`);
    await button(page, "Create grant").click();
    await control(page, "Grantee").fill(grantee.arn);
    await page.getByRole("checkbox", { name: "Encrypt", exact: true }).check();
    await addPair(dialog(page), "Add pair", "tenant", "7");
    await check(page, "create-grant");
    await submit(page, "Create grant");
    await encrypt("7");
    await assert.rejects(encrypt("8"), /AccessDenied/);
    await check(page, "grants");
    await button(page, "Revoke").click();
    await check(page, "revoke-grant");
    await submit(page, "Revoke grant");
    await see(page, "No grants");
    await assert.rejects(encrypt("7"), /AccessDenied/);
  });

  await step("changes aliases, tags and the description", async () => {
    const Tags = [
      { TagKey: "kept", TagValue: "1" },
      { TagKey: "removed", TagValue: "2" },
    ];
    const [KeyId, other] = [await createKey(aws, { Tags }, "first"), await createKey(aws)];
    await visit(page, `#/keys/${KeyId}/aliases`);
    await button(page, "Create alias").click();
    await dialog(page).getByRole("textbox").fill("alias/second");
    assert.match(
      await equivalentCommand(dialog(page)),
      new RegExp(`create-alias --alias-name alias/second --target-key-id ${KeyId}`),
    );
    await check(page, "create-alias");
    await submit(page, "Create alias");
    await check(page, "aliases");
    await button(row(page, "alias/second"), "Move").click();
    await dialog(page).getByRole("textbox").fill(other);
    await check(page, "move-alias");
    await submit(page, "Move alias");
    assert.equal((await describe("alias/second")).KeyId, other);
    await button(row(page, "alias/first"), "Delete").click();
    await check(page, "delete-alias");
    await submit(page, "Delete alias");
    await see(page, "No aliases");

    await openTab(page, "Tags");
    await button(page, "Edit tags").click();
    await button(dialog(page), "Remove").last().click();
    await addPair(dialog(page), "Add tag", "added", "3");
    await check(page, "edit-tags");
    await submit(page, "Save tags");
    assert.deepEqual(
      (await aws.kms("ListResourceTags", { KeyId })).Tags.map((tag) => tag.TagKey),
      ["added", "kept"],
    );
    await keyAction(page, "Edit description");
    await dialog(page).getByRole("textbox").fill("Renamed");
    await check(page, "edit-description");
    await submit(page, "Save");
    assert.equal((await describe(KeyId)).Description, "Renamed");
  });

  await step("lists a service's key apart, and read-only", async () => {
    await visit(page, "#/service-keys");
    await see(page, "No service managed keys");
    const { KeyId } = await describe("alias/aws/s3");
    await visit(page, "#/keys");
    assert.equal(await row(page, KeyId).count(), 0);
    await check(page, "keys");
    await visit(page, "#/service-keys");
    await check(page, "service-keys");
    await page.getByRole("link", { name: "aws/s3" }).click();
    await card(page, "Policy document").waitFor();
    assert.equal(await page.getByRole("button", { name: /Key actions|Edit policy/ }).count(), 0);
  });

  await step("manages an external key store, and creates a key in it", async () => {
    const { proxy } = input;
    async function createStore(name) {
      await visit(page, "#/key-stores");
      await button(page, "Create key store").click();
      await page.getByRole("radio", { name: "External key store" }).check();
      await control(page, "Name").fill(name);
      await control(page, "Proxy URI endpoint").fill(proxy.uri);
      await control(page, "Proxy URI path").fill(proxy.path);
      await control(page, "Access key ID").fill(proxy.accessKeyId);
      await control(page, "Secret access key").fill(proxy.secret);
      assert.ok(!(await equivalentCommand(dialog(page))).includes(proxy.secret));
      await check(page, "create-key-store");
      await clickUntil("Create key store", "General configuration", dialog(page));
    }
    await visit(page, "#/key-stores");
    await check(page, "key-stores-empty");
    await createStore("mistake");
    await button(page, "Key store actions").click();
    await page.getByRole("menuitem", { name: "Delete" }).click();
    await page.getByLabel("Type delete to confirm").fill("delete");
    await check(page, "delete-key-store");
    await submit(page, "Delete key store");
    await see(page, "No custom key stores");

    await createStore("vault");
    await button(page, "Key store actions").click();
    await page.getByRole("menuitem", { name: "Edit" }).click();
    await control(page, "Name").fill("Frankfurt vault");
    await check(page, "edit-key-store");
    await submit(page, "Save");
    await button(page, "Connect").click();
    await check(page, "connect-key-store");
    await submit(page, "Connect");
    const listed = await eventually(
      () => aws.kms("DescribeCustomKeyStores", {}),
      (found) => found.CustomKeyStores[0].ConnectionState === "CONNECTED",
    );
    await visit(page, "#/key-stores");
    await row(page, "Frankfurt vault").getByText("Connected").waitFor();
    await check(page, "key-stores");

    await visit(page, "#/keys/create");
    await next();
    await page.getByRole("radio", { name: "Custom key store" }).check();
    await control(page, "External key ID").fill(proxy.keyId);
    await check(page, "create-in-key-store");
    for (let steps = 0; steps < 3; steps++) await next();
    await clickUntil("Create key", "General configuration");
    const id = await shownKeyId(page);
    assert.equal((await describe(id)).CustomKeyStoreId, listed.CustomKeyStores[0].CustomKeyStoreId);
    await page.getByRole("link", { name: "External key store" }).click();
    await check(page, "key-store");
    await button(page, "Disconnect").click();
    await check(page, "disconnect-key-store");
    await submit(page, "Disconnect");
    await visit(page, `#/keys/${id}`);
    await see(page, /key store is not connected/);
  });
});
