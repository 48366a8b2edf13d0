// An account with 10,000 keys, of which 1,100 have an alias: the calls that the key pages need.

import assert from "node:assert/strict";
import { scenario, see, settled } from "./harness.js";
import { button, recordCalls, row, visit } from "./keys-actions.js";
import { checkSearch } from "./keys-search.js";

await scenario(async ({ input, page, step, check, signIn, aws }) => {
  const calls = recordCalls(page);
  const rows = () => page.locator("tbody tr").allTextContents();
  const search = async (text) => {
    await page.getByRole("searchbox").fill(text);
    calls.length = 0;
    await button(page, "Search").click();
    await settled(page);
  };
  /** Returns the number of calls of each operation since the last count. */
  const countCalls = () => {
    const counts = {};
    for (const { operation } of calls.splice(0)) counts[operation] = (counts[operation] ?? 0) + 1;
    return counts;
  };

  await step("shows each page with a bounded number of calls", async () => {
    await signIn(page, { path: "#/keys" });
    await see(page, "Page 1");
    const first = await rows();
    assert.equal(first.length, 25);
    console.log(`FIGURE the first page of the list makes ${calls.length} call`);
    assert.deepEqual(countCalls(), { ListKeys: 1 });
    await check(page, "keys-many");
    assert.deepEqual(countCalls(), {}, "the list does not poll");
    await button(page, "Next").click();
    await see(page, "Page 2");
    assert.ok((await rows()).every((text) => !first.includes(text)));
    assert.deepEqual(countCalls(), { ListKeys: 1 });
    await see(page, "10,000 keys");
    await button(page, "Alias and key ID").click();
    await see(page.locator("tbody tr").first(), input.lastAlias.replace("alias/", ""));
    assert.deepEqual(countCalls(), { ListKeys: 1 });
    await page.getByLabel("State", { exact: true }).selectOption("Enabled");
    await settled(page);
    await see(page, "10,000 keys");
    assert.deepEqual(countCalls(), { ListKeys: 1 });
  });

  await step("finds a key by part of its alias or id, and by its ARN", async () => {
    const { KeyId, Arn } = (await aws.kms("DescribeKey", { KeyId: input.lastAlias })).KeyMetadata;
    for (const text of [input.lastAlias.slice(-8), KeyId.slice(4, 18), Arn]) {
      await search(text);
      await row(page, KeyId).getByText(input.lastAlias.replace("alias/", "")).waitFor();
      assert.equal((await rows()).length, 1);
      assert.ok(calls.length === 1, `${calls.length} calls for ${text}`);
    }
    await search("tenant");
    assert.equal((await rows()).length, 25);
    assert.deepEqual(countCalls(), { ListKeys: 1 });
    await see(page, "1,100 keys");
  });

  await step("reads a bounded number of a busy key's records", async () => {
    const { KeyId } = (await aws.kms("DescribeKey", { KeyId: input.lastAlias })).KeyMetadata;
    const encrypt = () => aws.kms("Encrypt", { KeyId, Plaintext: "aGk=" });
    for (let round = 0; round < 26; round++) await Promise.all(Array.from({ length: 20 }, encrypt));
    await visit(page, `#/keys/${KeyId}/usage`);
    await see(page, /the newest 500 records/);
    assert.equal(countCalls().LookupEvents, 10);
    await check(page, "usage-busy");
    await button(page, "Read older records").click();
    await see(page, "Cryptographic: 520");
  });

  await step("searches only what the caller may read", () => checkSearch(aws));
});
