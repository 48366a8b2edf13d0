// The page that schedules a key's deletion, after showing what still depends on the key.

/** @import { Child } from "../../shared/dom.js" */
/** @import { Page } from "../../shared/router.js" */
/** @import { Key } from "./calls.js" */
import { h } from "../../shared/dom.js";
import { count } from "../../shared/format.js";
import { field, form, input } from "../../shared/forms.js";
import { href, navigate, refresh } from "../../shared/router.js";
import { badge, button, card, errorView, linkButton, load, notice, page, toast } from "../../shared/ui.js";
import { kms, session } from "../api.js";
import { call, commandsOf, loadKey } from "./calls.js";
import { isPendingDeletion, partnersOf, regionsOf, shortAlias } from "./model.js";
import { chips, crumbsBelow, readLastUse, regionLink } from "./parts.js";
import { disableKey } from "./state-changes.js";

/** A key that was used within this many days is probably still needed. */
const RECENT_DAYS = 30;
const GRANTS_COUNTED_MAX = 100;

/**
 * @param {boolean} needsReview
 * @param {Child} detail
 */
function finding(needsReview, detail) {
  const verdict = needsReview ? badge("Review", "warning") : badge("Clear", "ok");
  return h("div", { class: "finding" }, verdict, h("div", {}, detail));
}

/**
 * @param {Key} key
 * @param {string} region
 */
async function lastUseFinding({ KeyId }, region) {
  const { at = 0, isComplete, view } = await readLastUse(KeyId, region);
  const isRecent = Date.now() / 1000 - at < RECENT_DAYS * 86_400;
  return finding(isRecent || !isComplete, view);
}

/** @param {Key} key */
async function grantsFinding({ KeyId }) {
  const { Grants, Truncated } = await kms("ListGrants", { KeyId, Limit: GRANTS_COUNTED_MAX });
  if (Grants.length === 0) return finding(false, "None");
  const text = `${Truncated ? "More than " : ""}${count(Grants.length, "grant")}`;
  return finding(true, h("a", { href: href(["keys", KeyId, "grants"]) }, text));
}

/** @param {Key} key */
function dependencies(key) {
  const here = session().region;
  const others = regionsOf(key.metadata).filter((region) => region !== here);
  const partners = partnersOf(key.metadata).join(", ");
  const { value: aliases, error } = key.aliases;
  /** @type {(find: () => Promise<Child>) => Child} */
  const cell = (find) => load(find, { compact: true });
  /** @type {{ label: string, result: Child }[]} */
  const rows = [
    ...[here, ...others].map((region) => ({
      label: `Last use in ${region}`,
      result: cell(() => lastUseFinding(key, region)),
    })),
    { label: "Grants", result: cell(() => grantsFinding(key)) },
    {
      label: "Aliases",
      result: aliases
        ? finding(aliases.length > 0, aliases.length > 0 ? chips(aliases) : "None")
        : errorView(error, { compact: true }),
    },
    {
      label: "Copies in other regions",
      result: key.error
        ? errorView(key.error, { compact: true })
        : finding(
            others.length > 0 || partners !== "",
            others.length > 0
              ? h(
                  "div",
                  { class: "row" },
                  others.map((region) => regionLink(region, href(["keys", key.id]))),
                )
              : partners
                ? `Deleted with this key in ${partners}.`
                : "None",
          ),
    },
  ];
  return h(
    "dl",
    { class: "dependencies" },
    rows.map(({ label, result }) => h("div", {}, h("dt", {}, label), h("dd", {}, result))),
  );
}

/** @param {Key} key */
function scheduleForm(key) {
  const keyAddress = href(["keys", key.KeyId]);
  const days = input({ type: "number", min: 7, max: 30, value: "30", required: true });
  const typed = input({ required: true });
  const names = [key.id, ...(key.aliases.value ?? []).flatMap((alias) => [alias, shortAlias(alias)])];
  const shortest = names.reduce((best, name) => (name.length < best.length ? name : best));
  const schedule = () =>
    call("ScheduleKeyDeletion", { KeyId: key.KeyId, PendingWindowInDays: Number(days.value) });
  const onSubmit = async () => {
    if (!names.includes(typed.value.trim())) {
      typed.focus();
      throw new Error(`“${typed.value}” is not this key's alias or ID. Nothing was changed.`);
    }
    await schedule().send();
    toast("The key is scheduled for deletion.");
    navigate(keyAddress);
  };
  const waitsForReplicas =
    key.metadata?.MultiRegionConfiguration?.MultiRegionKeyType === "PRIMARY" &&
    regionsOf(key.metadata).length > 1;
  return form(
    { submit: "Schedule deletion", danger: true, onSubmit, secondary: linkButton("Cancel", keyAddress) },
    waitsForReplicas &&
      notice(
        "info",
        "This primary key has replicas",
        "It becomes unusable now, but its waiting period starts only when you have deleted every replica.",
      ),
    field("Waiting period in days", days, {
      hint: "From 7 to 30. The key cannot be used during this time, and you can cancel the deletion.",
    }),
    field("Type the key's alias or ID to confirm", typed, {
      hint: ["Such as ", h("code", {}, shortest)],
    }),
    commandsOf(() => [schedule()]),
  );
}

/** @type {Page} */
export async function deletePage({ params, signal }) {
  const key = await loadKey(params.id ?? "", signal);
  const header = { title: "Schedule key deletion", crumbs: crumbsBelow(key) };
  if (key.metadata && isPendingDeletion(key.metadata)) {
    const link = h("a", { href: href(["keys", key.KeyId]) }, "View the key");
    return page(header, notice("info", "This key is already scheduled for deletion", link));
  }
  const disable = async () => {
    if (await disableKey(key)) refresh();
  };
  return page(
    header,
    notice(
      "danger",
      "Deleting a key cannot be undone",
      "Once its last copy is deleted, data that was encrypted under this key can never be decrypted.",
    ),
    card({ title: "What depends on this key", flush: true }, dependencies(key)),
    key.metadata?.KeyState === "Enabled" &&
      notice(
        "info",
        "Disable the key first",
        h(
          "div",
          { class: "row spread" },
          h(
            "span",
            {},
            "That shows what would break, without a deadline. The Usage tab lists the calls that fail.",
          ),
          button("Disable key", disable),
        ),
      ),
    card({ title: "Schedule the deletion" }, scheduleForm(key)),
  );
}
