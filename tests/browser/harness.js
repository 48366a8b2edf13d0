// Runs a scenario in Chromium, or in the Firefox that `input.firefox` names. tests/tests/console/browser.rs starts
// the cluster and then the scenario's script.
//
// A scenario fails on any page error, violation of the content security policy, alert, or request to an origin
// that its input does not mention.
//
//   CONCORD_BROWSER_INPUT   a file with the input, to run a script by hand
//   CONCORD_STEPS           a regular expression that selects steps by name
//   CONCORD_SCREENSHOTS     a folder in which `check` saves each screen: light, dark and narrow

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { awsClient } from "./harness/aws.js";
import { check, settled } from "./harness/check.js";
import { tool } from "./harness/tools.js";

export { check, settled, tool };

/** Markup that raises an alert or requests an image if a page treats it as anything but text. */
export const HOSTILE = `<img src=x onerror="alert(1)"><script>alert(2)</script>"'&amp;`;

/** Allows for other tests and a compiler on two processors. */
const ACTION_MS_MAX = Number(process.env.CONCORD_BROWSER_TIMEOUT_MS ?? 60_000);

const CHROMIUM_ARGUMENTS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  "--no-proxy-server",
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",
];

export function launchChromium() {
  const { chromium } = tool("playwright-core");
  return chromium.launch({ executablePath: process.env.CONCORD_CHROMIUM, args: CHROMIUM_ARGUMENTS });
}

/** Starts an unmodified Firefox, which Playwright drives by WebDriver BiDi. It resolves no name but localhost. */
function launchFirefox(executablePath) {
  const firefoxUserPrefs = {
    "network.dns.disabled": true,
    "network.proxy.type": 0,
    "network.trr.mode": 5,
    "network.captive-portal-service.enabled": false,
    "network.connectivity-service.enabled": false,
    "datareporting.policy.dataSubmissionEnabled": false,
  };
  // The current Playwright requires emulation.setMediaFeaturesOverride, which Firefox ESR lacks.
  return tool("playwright-firefox-esr").firefox.launch({
    channel: "moz-firefox",
    executablePath,
    firefoxUserPrefs,
  });
}

/** Waits until `text` is visible in a page or locator. */
export async function see(where, text) {
  await where.getByText(text).filter({ visible: true }).first().waitFor();
}

/** Presses Tab, or Shift+Tab if it `mayReverse`, until `target` has the focus. It fails if that never happens. */
export async function tabTo(page, target, { mayReverse = false } = {}) {
  await target.waitFor();
  for (let presses = 0; presses < 200; presses += 1) {
    const key = await target.evaluate((element) => {
      const position = document.activeElement.compareDocumentPosition(element);
      return position && (position & Node.DOCUMENT_POSITION_PRECEDING ? "Shift+Tab" : "Tab");
    });
    if (!key) return;
    await page.keyboard.press(mayReverse ? key : "Tab");
  }
  assert.fail(`Tab does not reach ${target}`);
}

/** Returns everything that a page's origin has stored, as text. A key that scripts could export appears as such. */
export function storedText(page) {
  return page.evaluate(async () => {
    const result = (request) =>
      new Promise((resolve) => request.addEventListener("success", () => resolve(request.result)));
    const stored = [{ ...localStorage }, { ...sessionStorage }, document.cookie, await caches.keys()];
    for (const { name } of await indexedDB.databases()) {
      const database = await result(indexedDB.open(name));
      for (const store of database.objectStoreNames) {
        stored.push(await result(database.transaction(store).objectStore(store).getAll()));
      }
      database.close();
    }
    return JSON.stringify(stored, (_, value) => {
      if (value instanceof CryptoKey) return value.extractable ? "EXTRACTABLE KEY" : "sealed key";
      return value instanceof Map ? [...value] : value;
    });
  });
}

/** Fills in and submits the sign-in form that `page` shows. */
export async function enterCredentials(page, credentials, role) {
  if (credentials.sessionToken) {
    await page.getByRole("tab", { name: "Temporary credentials" }).click();
    await page.getByLabel("Session token").fill(credentials.sessionToken);
  }
  await page.getByRole("textbox", { name: "Access key ID" }).fill(credentials.accessKeyId);
  await page.getByLabel("Secret access key", { exact: true }).fill(credentials.secretAccessKey);
  if (role) await page.getByLabel("Role (optional)").fill(role);
  await page.getByRole("button", { name: "Sign in", exact: true }).click();
}

/** Returns the scenario's input, and a function that sends a request to the Rust test and returns its reply. */
async function connect() {
  const file = process.env.CONCORD_BROWSER_INPUT;
  if (file) {
    const ask = () => assert.fail("this step needs the Rust test");
    return { input: JSON.parse(readFileSync(file, "utf8")), ask };
  }
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const next = async () => JSON.parse((await lines.next()).value);
  const ask = (request) => {
    console.log(`ASK ${JSON.stringify(request)}`);
    return next();
  };
  return { input: await next(), ask };
}

/** Records in `problems` what must never happen in a browser context. */
async function watch(context, origins, problems) {
  context.on("weberror", (error) => problems.push(`page error: ${error.error().stack}`));
  context.on("dialog", (dialog) => {
    problems.push(`unexpected ${dialog.type()}: ${dialog.message()}`);
    return dialog.dismiss();
  });
  context.on("request", (request) => {
    const url = new URL(request.url());
    if (!origins.has(url.origin)) problems.push(`request to another origin: ${url}`);
  });
  await context.exposeFunction("reportViolation", (text) => problems.push(`policy violation: ${text}`));
  await context.addInitScript(() => {
    addEventListener("securitypolicyviolation", (event) => {
      window.reportViolation(`${event.violatedDirective} ${event.blockedURI} in ${event.sourceFile}`);
    });
  });
}

async function saveScreenshots(browser) {
  const folder = mkdtempSync(join(tmpdir(), "concord-browser-"));
  for (const [index, page] of browser
    .contexts()
    .flatMap((context) => context.pages())
    .entries()) {
    const path = join(folder, `page-${index}.png`);
    await page.screenshot({ path, fullPage: true, timeout: 10_000 }).catch(() => {});
    console.log(`${page.url()} is shown in ${path}`);
  }
}

/** Runs `body` and exits. */
export async function scenario(body) {
  const { input, ask } = await connect();
  const origins = new Set(JSON.stringify(input).match(/https?:\/\/[\w.-]+:\d+/g));
  const allowOrigin = (url) => origins.add(new URL(url).origin);
  /** A step that provokes a problem on purpose must remove it from this list. */
  const problems = [];
  const browser = await (input.firefox ? launchFirefox(input.firefox) : launchChromium());

  /** Opens a page with storage of its own, as another person's browser would. */
  const newPage = async (options = {}) => {
    const context = await browser.newContext({
      viewport: { width: 1280, height: 800 },
      locale: "en-US",
      timezoneId: "UTC",
      permissions: input.firefox ? [] : ["clipboard-read", "clipboard-write"],
      // The browser does not know the CA of a test cluster.
      ignoreHTTPSErrors: !!input.ca,
      ...options,
    });
    context.setDefaultTimeout(ACTION_MS_MAX);
    await watch(context, origins, problems);
    return context.newPage();
  };

  const step = async (name, work) => {
    if (!new RegExp(process.env.CONCORD_STEPS ?? "").test(name)) return;
    const started = Date.now();
    console.log(`step: ${name}`);
    await work();
    assert.deepEqual(problems, []);
    console.log(`  passed in ${((Date.now() - started) / 1000).toFixed(1)} s`);
  };

  const signIn = async (page, { region, credentials = input.cluster.admin, role, path = "" } = {}) => {
    await page.goto(`${input.cluster.regions[region ?? input.cluster.home].console}${path}`);
    await enterCredentials(page, credentials, role);
    await page.getByRole("navigation", { name: "Main", includeHidden: true }).waitFor({ state: "attached" });
  };

  const aws = awsClient(input.cluster);
  try {
    await body({
      input,
      page: await newPage(),
      newPage,
      step,
      check,
      signIn,
      ask,
      aws,
      allowOrigin,
      problems,
    });
    assert.deepEqual(problems, []);
  } catch (error) {
    console.log(error, problems);
    await saveScreenshots(browser);
    process.exitCode = 1;
  }
  await browser.close();
  process.exit();
}
