// What the scenarios for the key pages do again and again.

import assert from "node:assert/strict";
import { publicEncrypt } from "node:crypto";
import { settled, storedText, tabTo } from "./harness.js";

/** Finds a button by its whole name, in a page or a part of one. */
export const button = (scope, name) => scope.getByRole("button", { name, exact: true });

/** Finds a control by its label, which may end with "(optional)". */
export const control = (scope, label) => scope.getByLabel(new RegExp(`^${label}( \\(optional\\))?$`));

/** Finds a card by its heading. */
export const card = (page, name) => page.getByRole("region", { name, exact: true });

/** Finds the rows that contain a text. */
export const row = (scope, hasText) => scope.getByRole("row").filter({ hasText });

export const dialog = (page) => page.getByRole("dialog");

/** Shows a page of the console without a reload. */
export async function visit(page, address) {
  await page.evaluate(async (hash) => {
    const { navigate } = await import(new URL("shared/router.js", location.href));
    navigate(hash);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }, address);
  await settled(page);
}

export async function openTab(page, name) {
  await page.getByRole("tab", { name, exact: true }).click();
  await settled(page);
}

export async function keyAction(page, name) {
  await button(page, "Key actions").click();
  await page.getByRole("menuitem", { name, exact: true }).click();
}

/**
 * Waits until the dialog has left the page, and the page has refreshed. A dialog loses its role as soon as it closes,
 * but the refresh starts only with the later `close` event, which also removes the element.
 */
async function dialogRemoved(page) {
  await page.locator("dialog").waitFor({ state: "detached" });
  await settled(page);
}

/** Submits the open dialog, and waits until it has closed. */
export async function submit(page, name) {
  await button(dialog(page), name).click();
  await dialogRemoved(page);
}

/** Adds a row to the only editor of pairs in `scope`. */
export async function addPair(scope, addLabel, key, value) {
  await button(scope, addLabel).click();
  const inputs = scope.locator(".pair").last().getByRole("textbox");
  await inputs.first().fill(key);
  await inputs.last().fill(value);
}

/** Opens the equivalent command in `scope`, and returns it on one line. */
export async function equivalentCommand(scope) {
  const details = scope.locator("details").filter({ hasText: "Equivalent command" }).first();
  await details.locator("summary").click();
  return (await details.locator("pre").textContent()).replaceAll(" \\\n  ", " ");
}

/** Returns the id of the key whose page is shown. */
export async function shownKeyId(page) {
  await card(page, "General configuration").waitFor();
  return new URL(page.url()).hash.split("/")[2];
}

/** Returns the result of `read` once `accept` accepts it. */
export async function eventually(read, accept) {
  const deadline = Date.now() + 60_000;
  for (;;) {
    const value = await read().catch((error) => error);
    if (!(value instanceof Error) && accept(value)) return value;
    assert.ok(Date.now() < deadline, `still ${value instanceof Error ? value : JSON.stringify(value)}`);
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

/** Returns a list to which every API call of the page is appended. */
export function recordCalls(page) {
  const calls = [];
  page.on("request", (request) => {
    const headers = request.headers();
    if (!headers["x-amz-target"]) return;
    const operation = headers["x-amz-target"].split(".").at(-1);
    calls.push({ operation, id: headers["amz-sdk-invocation-id"], body: request.postData() });
  });
  return calls;
}

/** Clicks `start`, and runs `meanwhile` while the page's call of `operation` is on its way to the server. */
export async function duringCall(operation, start, meanwhile) {
  const page = start.page();
  const api = (url) => url.pathname === "/";
  const names = (request) => [
    request.headers()["x-amz-target"]?.split(".").at(-1),
    new URLSearchParams(request.postData()).get("Action"),
  ];
  let hold;
  const held = new Promise((resolve) => {
    hold = resolve;
  });
  await page.route(api, (route) => {
    if (!hold || !names(route.request()).includes(operation)) return route.continue();
    hold(route);
    hold = undefined;
  });
  await start.click();
  const route = await held;
  await meanwhile();
  await route.continue();
}

/** Asserts that no secret is in the page's address or storage, as text, in base64 or in hexadecimal. */
export async function assertNotStored(page, ...secrets) {
  const stored = `${page.url()} ${await storedText(page)}`;
  assert.match(stored, /ASIA/, "the session's temporary access key shows that storage was read");
  for (const secret of secrets) {
    for (const encoding of ["utf8", "base64", "hex"]) {
      assert.ok(
        !stored.includes(Buffer.from(secret).toString(encoding)),
        `a secret is stored in ${encoding}`,
      );
    }
  }
}

/** The errors of a call that missed its deadline, as generating an RSA key can on a busy machine. */
export const TOO_SLOW = /Dependency ?timeout|Throttling|did not respond in time/i;

/** Creates a key through the API, and returns its id. */
export async function createKey(aws, input = {}, alias = undefined) {
  let created;
  for (let attempts = 1; !created; attempts++) {
    created = await aws.kms("CreateKey", input).catch((error) => {
      if (attempts === 10 || !TOO_SLOW.test(error.message)) throw error;
    });
  }
  const { KeyId } = created.KeyMetadata;
  if (alias) await aws.kms("CreateAlias", { AliasName: `alias/${alias}`, TargetKeyId: KeyId });
  return KeyId;
}

/** Imports symmetric material through the API, and returns its id. */
export async function importMaterial(aws, KeyId, material, options = {}) {
  const wrapping = { WrappingAlgorithm: "RSAES_OAEP_SHA_256", WrappingKeySpec: "RSA_2048" };
  const { ImportToken, PublicKey } = await eventually(
    () => aws.kms("GetParametersForImport", { KeyId, ...wrapping }),
    Boolean,
  );
  const key = { key: Buffer.from(PublicKey, "base64"), format: "der", type: "spki", oaepHash: "sha256" };
  const imported = await aws.kms("ImportKeyMaterial", {
    KeyId,
    ImportToken,
    EncryptedKeyMaterial: publicEncrypt(key, material).toString("base64"),
    ExpirationModel: options.ValidTo ? "KEY_MATERIAL_EXPIRES" : "KEY_MATERIAL_DOES_NOT_EXPIRE",
    ...options,
  });
  return imported.KeyMaterialId;
}

/** Reaches a control by keyboard, and presses a key on it. */
export async function press(target, key = "Enter") {
  await target.waitFor();
  await settled(target.page());
  await tabTo(target.page(), target, { mayReverse: true });
  await target.page().keyboard.press(key);
}

/** Reaches a field by keyboard, and replaces its text. */
export async function typeInto(target, text) {
  await press(target, "End");
  await target.fill(text);
}

/** Like `submit`, without the mouse. */
export async function submitByKeyboard(page, name) {
  await press(button(dialog(page), name));
  await dialogRemoved(page);
}

/** Reads the environment variables that the page shows for a new access key. */
export async function shownSettings(page) {
  const text = await page.getByRole("group", { name: "settings", exact: true }).textContent();
  const settings = Object.fromEntries(
    [...text.matchAll(/^export (\w+)=(.*)$/gm)].map((line) => line.slice(1)),
  );
  const credentials = {
    accessKeyId: settings.AWS_ACCESS_KEY_ID,
    secretAccessKey: settings.AWS_SECRET_ACCESS_KEY,
  };
  return { settings, credentials };
}
