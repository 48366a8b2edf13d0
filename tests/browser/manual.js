// Opens the manual's site from its files, without a network, and checks its diagrams, its sidebar and its search.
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

async function checkSidebar(page) {
  await page.goto(pathToFileURL(frontPage).href);
  const shown = page
    .locator("#mdbook-sidebar .chapter-item > .chapter-link-wrapper > a[href]")
    .filter({ visible: true });

  const parts = ["Install", "Understand", "Use", "Operate", "Recover", "Upgrade", "Reference"];
  assert.deepEqual(await shown.allTextContents(), ["Concord KMS", "The manual", ...parts]);

  await shown.getByText("Install", { exact: true }).click();
  await shown.getByText("Install two sites").click();
  await page.waitForURL(/operations\/two-sites\.html/);
}

/** Opens the search of a book, and returns a function that gives the addresses of a query's results. */
async function openSearch(page, firstPage) {
  await page.goto(pathToFileURL(firstPage).href);
  await page.getByRole("button", { name: "Toggle Searchbar" }).click();

  return async (query) => {
    await page.getByRole("searchbox").fill(query);
    // The site searches when a key is released.
    await page.getByRole("searchbox").press("End");
    await page.locator("#mdbook-searchresults-header", { hasText: `for '${query}'` }).waitFor();

    const links = await page
      .locator("#mdbook-searchresults a")
      .evaluateAll((all) => all.map((link) => link.href));
    return links.map((link) => link.replace(/\?[^#]*/, "").replace(`${pathToFileURL(site).href}/`, ""));
  };
}

/** Returns each query with the beginning of the address that must be among its first three results. */
function expectedResults() {
  const problems = readFileSync(join(site, "docs/reference/problems.html"), "utf8");
  const codes = Array.from(problems.matchAll(/<h2 id="([a-z_]+)">/g), ([, code]) => code);
  assert.ok(codes.length > 60, `found only ${codes.length} problems`);

  return [
    ["restore", "docs/runbooks/recover.html#restore"],
    ["failover", "docs/runbooks/recover.html#failover"],
    ["site down", "docs/runbooks/recover.html#a-site-is-down"],
    ["split brain", "docs/runbooks/break-glass.html"],
    ["install two sites", "docs/operations/two-sites.html"],
    ["who can use a key", "docs/operations/key-access.html"],
    ["upgrade 0.8.0", "docs/upgrades/0.8.0.html"],
    ...codes.map((code) => [code, `docs/reference/problems.html#${code}`]),
  ];
}

async function checkSearch(page) {
  const search = await openSearch(page, frontPage);
  const misses = [];
  for (const [query, expected] of expectedResults()) {
    const results = await search(query);
    const first = results.slice(0, 3);
    if (!first.some((address) => address.startsWith(expected))) misses.push(`${query}: ${first.join(" ")}`);
    misses.push(...results.filter((address) => /CHANGELOG|internals/.test(address)));
  }
  assert.deepEqual(misses, []);

  await search("site down");
  await page.locator('#mdbook-searchresults a[href*="#a-site-is-down"]').first().click();
  await page.waitForURL(/runbooks\/recover\.html/);

  const searchInternals = await openSearch(page, join(site, "developers/index.html"));
  const found = await searchInternals("parcels");
  assert.ok(found.includes("developers/docs/internals/replication.html#parcels"), found.join(" "));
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
  await checkSidebar(page);
  await checkSearch(page);

  assert.deepEqual(problems, []);
  console.log(`The sidebar and the search work, and so do the diagrams of ${pages.length} pages.`);
} finally {
  await browser.close();
}
