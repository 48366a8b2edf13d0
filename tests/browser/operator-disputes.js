// A returned region had replaced two policies. The Failback page shows both as differences, and settles one.

import assert from "node:assert/strict";
import { cardOf, go, openConsole } from "./harness/terminal.js";
import { scenario, see } from "./harness.js";

const [LOST, SUCCESSOR] = ["us-east-1", "eu-west-1"];

await scenario(async (tools) => {
  const { input, page, step, check, ask } = tools;
  const { terminal } = await openConsole(tools, page);
  const kmsctl = (...words) => ask({ kmsctl: words });
  const dispute = (name) => page.getByRole("group", { name: `inline-policy:${name} of ${input.user}` });
  const policy = async (name) =>
    JSON.stringify(
      await kmsctl("-c", SUCCESSOR, "iam", "GetUserPolicy", "UserName=app", `PolicyName=${name}`),
    );

  await step("each disputed policy is shown as a difference", async () => {
    await go(page, "Failback");
    await see(page, "2 disputed settings");
    await see(dispute("first").locator(".added"), '"Deny"');
    await see(dispute("first").locator(".removed"), '"Allow"');
    await see(cardOf(page, "Verify"), "Settings disputed");
    await check(page, "operator-disputes");
  });

  await step("a button settles one in the region that manages it", async () => {
    await dispute("first").getByRole("button", { name: "Take the returned value" }).click();
    await terminal.confirm("Take the returned value", `context ${SUCCESSOR}`, "inline-policy:first");
    await see(page, "1 disputed setting");
    assert.match(await policy("first"), /Deny/);
  });

  await step("the command works in the returned region too", async () => {
    await kmsctl("-c", LOST, "disaster", "discard", input.user, "--setting=inline-policy:second", "--yes");
    assert.match(await policy("second"), /Allow/);
    await see(cardOf(page, "Verify"), `You can point the applications at ${LOST} again`);
    await dispute("second").waitFor({ state: "detached" });
  });
});
