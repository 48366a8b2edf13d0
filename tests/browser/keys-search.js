// The search of ListKeys: its filters, orders and pages, and what it hides. It runs within other scenarios,
// whatever other keys their accounts have.

import assert from "node:assert/strict";
import { policy } from "./harness/aws.js";
import { createKey } from "./keys-actions.js";

const ORDERS = ["Alias", "CreationDate", "KeySpec", "KeyState"].flatMap((SortBy) =>
  [false, true].map((Descending) => ({ SortBy, Descending })),
);
const idsOf = (page) => page.Keys.map((key) => key.KeyId);

/** @param {ReturnType<import("./harness/aws.js").awsClient>} aws */
export async function checkSearch(aws) {
  const search = (Search, credentials, more) => aws.kms("ListKeys", { Search, ...more }, { credentials });
  const ids = [];
  for (const letter of "abcdefghijkl") {
    const kind = letter === "l" && { KeySpec: "HMAC_256", KeyUsage: "GENERATE_VERIFY_MAC" };
    const Tags = [{ TagKey: "shelf", TagValue: letter }];
    ids.push(await createKey(aws, { Description: "Größe", Tags, ...kind }, `shelf-${letter}`));
  }
  const visible = ids.slice(0, 10);
  const hidden = ids.slice(10);

  for (const Descending of [false, true]) {
    const found = [];
    let Marker;
    do {
      const page = await search({ Text: "GRÖß", Descending }, undefined, { Limit: 5, Marker });
      assert.equal(page.Total, 12);
      found.push(...idsOf(page));
      Marker = page.NextMarker;
    } while (Marker);
    assert.deepEqual(found, Descending ? [...ids].reverse() : ids);
  }
  const lastOnly = [
    { KeySpec: "HMAC_256" },
    { KeyUsage: "GENERATE_VERIFY_MAC" },
    { TagKey: "shelf", TagValue: "l" },
  ];
  for (const filter of lastOnly)
    assert.deepEqual(idsOf(await search(filter)), [ids[11]], JSON.stringify(filter));
  for (const invalid of [{ SortBy: "Size" }, { KeyState: "enabled" }, { TagValue: "a" }, { Text: "" }]) {
    await assert.rejects(search(invalid), /ValidationException/, JSON.stringify(invalid));
  }
  const { NextMarker } = await search({}, undefined, { Limit: 1 });
  await assert.rejects(search({ Descending: true }, undefined, { Marker: NextMarker }), /InvalidMarker/);
  const plain = await aws.kms("ListKeys", { Limit: 1 });
  assert.deepEqual([plain.Total, plain.Keys[0].Details], [undefined, undefined]);

  const allow = (Action, keys) => ({
    Effect: "Allow",
    Action,
    Resource: keys?.map((id) => `arn:aws:kms:*:*:key/${id}`) ?? "*",
  });
  const ten = await aws.createUser(
    "describes-ten",
    policy(
      allow(["kms:ListKeys", "kms:ListAliases"]),
      allow("kms:DescribeKey", visible),
      allow("kms:ListResourceTags", [ids[0]]),
    ),
  );
  assert.deepEqual(idsOf(await search({ Text: "größe" }, ten)), visible);
  assert.deepEqual(idsOf(await search({ TagKey: "shelf" }, ten)), [ids[0]]);
  assert.equal((await search({ KeyState: "Enabled" }, ten)).Total, 10);
  for (const filter of lastOnly) assert.equal((await search(filter, ten)).Total, 0, JSON.stringify(filter));
  assert.deepEqual((await search({ Text: ids[11] }, ten)).Keys[0].Details, { Aliases: ["alias/shelf-l"] });

  // Changing the hidden keys changes no response, including the marker that points at one of them.
  const responses = async () => {
    const pages = [];
    for (const order of ORDERS) pages.push(await search({ Text: "shelf-", ...order }, ten, { Limit: 11 }));
    return pages;
  };
  const before = await responses();
  for (const [index, { SortBy, Descending }] of ORDERS.entries()) {
    if (SortBy !== "Alias")
      assert.equal(idsOf(before[index])[10], [...hidden].sort()[Number(Descending)], SortBy);
  }
  for (const KeyId of hidden) {
    await aws.kms("UpdateKeyDescription", { KeyId, Description: "changed" });
    await aws.kms("DisableKey", { KeyId });
  }
  assert.deepEqual(await responses(), before);

  const lister = await aws.createUser("lists-ids", policy(allow("kms:ListKeys")));
  const blind = await search({ Text: "shelf-" }, lister);
  assert.deepEqual([blind.Total, blind.AliasesHidden], [0, true]);
  assert.deepEqual((await search({ Text: ids[0] }, lister)).Keys[0].Details, {});
  await assert.rejects(search({}, await aws.createUser("lists-nothing")), /AccessDenied/);
}
