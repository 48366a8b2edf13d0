// After a restore, the last step of the Failback page agrees with `kmsctl status`.

import assert from "node:assert/strict";
import { cardOf, go, openConsole } from "./harness/terminal.js";
import { scenario, see } from "./harness.js";

const LOST = "us-east-1";

await scenario(async (tools) => {
  const { page, step, check } = tools;
  const { terminal } = await openConsole(tools, page);
  const verification = cardOf(page, "Verify");
  const ready = `You can point the applications at ${LOST} again`;

  await step("a lost revocation keeps the verification from passing", async () => {
    await go(page, "Failback");
    await see(page, `${LOST} has returned`);
    await see(verification, "Lost revocations");
    assert.equal(await verification.getByText(ready).count(), 0);
    await check(page, "operator-failback-restored");
  });

  await step("it passes once the item is settled", async () => {
    // An operator must check this item by hand, so it cannot be applied.
    const items = page.getByRole("table", { name: "Revocations to decide" });
    await items.waitFor();
    assert.equal(await items.getByRole("button", { name: /^Apply/ }).count(), 0);
    await items.getByRole("button", { name: /^Discard/ }).click();
    await terminal.confirm("Discard a lost revocation", `context ${LOST}`);
    await see(verification, ready);
  });
});
