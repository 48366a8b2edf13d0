// Checks a screen's accessibility and layout.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { tool } from "./tools.js";

const AXE = readFileSync(tool.resolve("axe-core/axe.min.js"), "utf8");
const NARROW = { width: 360, height: 740 };

/** Waits until the page shows a heading and nothing is loading. */
export async function settled(page) {
  await page.locator("h1").first().waitFor({ state: "attached" });
  await page.locator('[aria-busy="true"], .loading').first().waitFor({ state: "detached" });
}

async function assertAccessible(page, name, options) {
  const found = await page.evaluate((options) => window.axe.run(document, options), {
    ...options,
    preload: false,
    resultTypes: ["violations"],
  });
  const describe = (violation) =>
    violation.nodes.map((node) => `${violation.id}: ${node.html.slice(0, 200)}\n${node.failureSummary}`);
  const violations = found.violations.flatMap(describe);
  assert.ok(
    violations.length === 0,
    `axe found violations on ${name}:\n${violations.slice(0, 8).join("\n")}`,
  );
}

async function screenshot(page, name) {
  const folder = process.env.CONCORD_SCREENSHOTS;
  if (!folder) return;
  const fullPage = (await page.locator("dialog[open]").count()) === 0;
  if (fullPage) await page.evaluate(() => scrollTo(0, 0));
  await page.screenshot({ path: join(folder, `${name}.png`), fullPage, caret: "initial" });
}

/**
 * Fails if axe finds a violation. In the long tier, and with screenshots, it also checks the dark theme, and
 * that a narrow window need not scroll sideways.
 */
export async function check(page, name) {
  await settled(page);
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(AXE);
  await screenshot(page, name);
  await assertAccessible(page, name, {});
  if (process.env.CONCORD_LONG !== "yes" && !process.env.CONCORD_SCREENSHOTS) return;

  // Firefox ESR cannot emulate a colour scheme.
  if (page.context().browser().browserType().name() === "chromium") {
    await page.emulateMedia({ colorScheme: "dark" });
    await screenshot(page, `${name}-dark`);
    await assertAccessible(page, `${name} in the dark theme`, {
      runOnly: ["color-contrast", "link-in-text-block"],
    });
    await page.emulateMedia({ colorScheme: "light" });
  }

  const size = page.viewportSize();
  await page.setViewportSize(NARROW);
  await screenshot(page, `${name}-narrow`);
  const excess = await page.evaluate(() => {
    const boxes = [document.documentElement, ...document.querySelectorAll("dialog[open]")];
    return Math.max(...boxes.map((box) => box.scrollWidth - box.clientWidth));
  });
  assert.equal(excess, 0, `${name} is ${excess} pixels too wide for a narrow window`);
  await page.setViewportSize(size);
}
