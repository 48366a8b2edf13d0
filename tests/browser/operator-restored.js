// After a restore, a lost revocation fails `kmsctl status`. Every page shows that, and none is green until an
// operator has settled the item.

import assert from "node:assert/strict";
import { cardOf, go, openConsole, until } from "./harness/terminal.js";
import { scenario, see, settled } from "./harness.js";

const [LOST, SUCCESSOR] = ["us-east-1", "eu-west-1"];

/** Returns the text of each notice that the browser draws in green. */
function greenNotices(page) {
  return page.evaluate(() => {
    const sample = document.body.appendChild(document.createElement("div"));
    sample.style.color = "var(--ok)";
    sample.style.backgroundColor = "var(--ok-soft)";
    const { color, backgroundColor } = getComputedStyle(sample);
    sample.remove();
    const isGreen = (notice) =>
      getComputedStyle(notice).backgroundColor === backgroundColor ||
      getComputedStyle(notice.querySelector(".icon")).color === color;
    return [...document.querySelectorAll(".notice")].filter(isGreen).map((notice) => notice.textContent);
  });
}

await scenario(async (tools) => {
  const { page, step, check } = tools;
  const { terminal } = await openConsole(tools, page);
  const verification = cardOf(page, "Verify");
  const ready = `You can point the applications at ${LOST} again`;
  const banner = page.getByRole("region", { name: "Failing checks" });
  const assertFailing = async (label) => {
    await settled(page);
    await see(banner, `Lost revocations (${LOST})`);
    await see(page.locator(".health"), /\d+ failing/);
    assert.deepEqual(await greenNotices(page), [], `${label} is green`);
  };

  await step("a lost revocation keeps the verification from passing", async () => {
    await go(page, "Failback");
    await see(page, `${LOST} has returned`);
    await see(verification, "Lost revocations");
    assert.equal(await verification.getByText(ready).count(), 0);
    await check(page, "operator-failback-restored");
  });

  await step("every page shows that the status fails, and none is green", async () => {
    const links = await page.getByRole("navigation", { name: "Main" }).getByRole("link").all();
    assert.ok(links.length > 0);
    for (const link of links) {
      const label = await link.textContent();
      await link.click();
      await link.and(page.locator('[aria-current="page"]')).waitFor();
      await assertFailing(label);
      assert.doesNotMatch(await page.getByRole("heading", { level: 1 }).textContent(), /could not be loaded/);
    }
  });

  await step("a check that passes is not green either, and the banner leads to the plan", async () => {
    await go(page, "Verification", "Audit verification");
    await page.getByLabel("Region", { exact: true }).selectOption(SUCCESSOR);
    await page.getByRole("button", { name: "Verify" }).click();
    await see(page, `The audit trails of ${SUCCESSOR} are intact`);
    await assertFailing("The audit verification");
    await banner.getByRole("link", { name: "See the recovery plan" }).click();
    await cardOf(page, "Recovery plan").waitFor();
  });

  await step("the verification passes and the green returns once the item is settled", async () => {
    await go(page, "Failback");
    // An operator must check this item by hand, so it cannot be applied.
    const items = page.getByRole("table", { name: "Revocations to decide" });
    await items.waitFor();
    assert.equal(await items.getByRole("button", { name: /^Apply/ }).count(), 0);
    await items.getByRole("button", { name: /^Discard/ }).click();
    await terminal.confirm("Discard a lost revocation", `context ${LOST}`);
    await see(verification, ready);
    await banner.locator(".notice").waitFor({ state: "detached" });
    await until(
      () => "the region's return to be green",
      async () => (await greenNotices(page)).some((text) => text.includes(`${LOST} has returned`)),
    );
  });
});
