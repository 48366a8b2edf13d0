// Opens the manual's site from its files, without a network, and checks its diagrams and its search.
// usage: node manual.js FRONT_PAGE

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { launchChromium } from "./harness.js";

const frontPage = process.argv[2];
const site = dirname(frontPage);

/** Returns the paths of the pages that contain a diagram. */
function pagesWithDiagrams() {
  return readdirSync(site, { recursive: true })
    .filter((name) => name.endsWith(".html"))
    .map((name) => join(site, name))
    .filter((path) => readFileSync(path, "utf8").includes('<pre class="mermaid">'));
}

async function checkDiagrams(page, path) {
  await page.goto(pathToFileURL(path).href);

  for (const diagram of await page.locator("pre.mermaid").all()) {
    const picture = diagram.locator("svg[aria-roledescription]");
    const kind = await picture.getAttribute("aria-roledescription");
    assert.notEqual(kind, "error", `a diagram in ${path} has a syntax error`);
  }
}

async function checkSearch(page) {
  await page.goto(pathToFileURL(frontPage).href);
  await page.getByRole("button", { name: "Toggle Searchbar" }).click();
  await page.getByRole("searchbox").pressSequentially("split brain");

  await page.locator('#mdbook-searchresults a[href*="runbooks/break-glass.html"]').first().click();
  await page.waitForURL(/runbooks\/break-glass\.html/);
}

const browser = await launchChromium();
try {
  const page = await browser.newPage({ offline: true });
  page.setDefaultTimeout(120_000);

  const problems = [];
  page.on("pageerror", (error) => problems.push(`${page.url()}: ${error.message}`));
  page.on("request", (request) => {
    if (!/^(file|data):/.test(request.url())) problems.push(`${page.url()} requested ${request.url()}`);
  });

  const pages = pagesWithDiagrams();
  assert.ok(pages.length > 0, "no page has a diagram");
  for (const path of pages) await checkDiagrams(page, path);
  await checkSearch(page);

  assert.deepEqual(problems, []);
  console.log(`The search works, and so do the diagrams of ${pages.length} pages.`);
} finally {
  await browser.close();
}
