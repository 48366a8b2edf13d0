// "Why was this denied?": what the audit record says held then, beside a simulation of what holds now.

/** @import { AuditRecord } from "../../shared/audit.js" */
/** @import { Context } from "../../shared/router.js" */
/** @import { Statement, Subject } from "./reasons.js" */
import { callerOf, isDenied, showRecord } from "../../shared/audit.js";
import { h } from "../../shared/dom.js";
import { ApiError } from "../../shared/errors.js";
import { href } from "../../shared/router.js";
import { button, card, empty, facts, linkButton, load, notice, page, time } from "../../shared/ui.js";
import { consoleUrl, lookupEvents, refusals, session } from "../api.js";
import { policyView } from "../identities/policy-view.js";
import { RECORD_LINKS } from "./links.js";
import { currentPolicyView, isInKeyPolicy, isKeyArn, statementIn } from "./reasons.js";
import { unsearchedNotice } from "./search.js";
import { simulate, verdictView } from "./simulation.js";

/** How far a record's time may be from the time that the browser noted. It covers the tolerance in clock.js. */
const WINDOW_MS = 60_000;
const SEARCH_CALLS_MAX = 20;
const AS_IT_IS_NOW =
  "This is the current policy. Statements are identified by position, which an edit can change.";

/** @param {Context} context */
export function deniedPage({ query, signal }) {
  const refusal = refusals.get(query.get("request") ?? "");
  const refusalNotice = (/** @type {string | undefined} */ text) =>
    text && notice("danger", "Access denied", h("p", {}, text));
  const explanation = async () => {
    const region = query.get("region") ?? session().region;
    if (region !== session().region) return elsewhere(region);
    try {
      const { record, unsearched } = await findRecord(query, signal);
      if (record) return [!refusal && refusalNotice(record.errorMessage), recordView(record)];
      const none = empty({
        title: "No denial was found",
        text: "Its record may be older than the trail's retention.",
      });
      return [unsearchedNotice(unsearched), card({}, none)];
    } catch (error) {
      if (!(error instanceof ApiError && error.denied)) throw error;
      const text =
        "That needs the permission cloudtrail:LookupEvents. Send this page's address to someone who has it.";
      return notice(
        "info",
        "You may not read the audit record, which names the deciding statement",
        h("p", {}, text),
      );
    }
  };
  return page(
    { title: "Why was this denied?", crumbs: [["Event history", href(["audit"])]] },
    refusalNotice(refusal),
    load(explanation),
  );
}

/** @param {string} region */
function elsewhere(region) {
  const url = consoleUrl(region, location.hash);
  if (!url) throw new Error("The record is in a region that this console does not know.");
  const action = linkButton(`Open in ${region}`, url, { kind: "primary", icon: "external" });
  const text = "Each region keeps its own audit trail.";
  return card({}, empty({ icon: "globe", title: `The record is in ${region}`, text, action }));
}

/**
 * Returns the newest record that `accept` accepts, within a bounded number of calls.
 * @param {Parameters<typeof lookupEvents>[0]} search
 * @param {(record: AuditRecord) => boolean} accept
 */
async function findNewest(search, accept) {
  /** @type {string | undefined} */
  let next;
  for (let calls = 1; ; calls += 1) {
    const found = await lookupEvents({ ...search, next });
    const record = found.records.find(accept);
    next = found.next;
    const isComplete = !next && found.unsearched.length === 0;
    if (record || !next || calls === SEARCH_CALLS_MAX)
      return { record, isComplete, unsearched: found.unsearched };
  }
}

/**
 * Finds a denial by its event id, or by its request id among the calls that one access key made at that time.
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 */
async function findRecord(query, signal) {
  const event = query.get("event");
  if (event) return findNewest({ attribute: ["EventId", event], signal }, isDenied);
  const at = Date.parse(query.get("at") ?? "");
  if (Number.isNaN(at)) return { record: undefined, unsearched: [] };
  const attribute = ["AccessKeyId", query.get("accessKey") ?? ""];
  const search = { attribute, start: new Date(at - WINDOW_MS), end: new Date(at + WINDOW_MS), signal };
  return findNewest(search, (record) => isDenied(record) && record.requestID === query.get("request"));
}

/** @param {AuditRecord} record */
function recordView(record) {
  const { userIdentity: who = {}, resources = [] } = record;
  const { deniedAction, deniedResource } = record.additionalEventData ?? {};
  const action = deniedAction ?? `${record.eventSource?.split(".")[0]}:${record.eventName}`;
  /** @type {Subject} */
  const subject = {
    principal: who.sessionContext?.sessionIssuer?.arn ?? who.arn ?? "",
    resource: deniedResource ?? resources[0]?.ARN ?? "*",
  };
  const reason = record.additionalEventData?.decidedBy?.find((text) => text.startsWith("refused"));
  const statement = statementIn(reason ?? "");
  const link = (/** @type {string} */ arn, /** @type {string} */ text) => {
    const address = RECORD_LINKS.resourceHref?.(arn);
    return address ? h("a", { href: address }, text) : text;
  };
  const request = facts([
    ["Caller", link(subject.principal, callerOf(record))],
    ["Action", h("code", {}, action)],
    ["Time", time(record.eventTime)],
    ["Resource", h("code", {}, link(subject.resource, subject.resource))],
    ["Source address", record.sourceIPAddress],
  ]);
  return [
    card(
      { title: "The request", actions: button("View record", () => showRecord(record), { small: true }) },
      request,
    ),
    h(
      "div",
      { class: "grid" },
      card(
        { title: "Then", description: "The decision in the audit record." },
        verdictView({ ...subject, allowed: false, reason: reason ?? "the record names no policy" }),
      ),
      card(
        { title: "Now", description: "A simulation with the current policies." },
        load(() => simulationView(record, action, subject)),
      ),
    ),
    statement &&
      card(
        { title: "The deciding statement" },
        load(() => statementView(record, statement, subject)),
      ),
  ];
}

/**
 * @param {AuditRecord} record
 * @param {string} action
 * @param {Subject} subject
 */
async function simulationView({ requestParameters: given }, action, subject) {
  const member = { "kms:ReEncryptFrom": "source", "kms:ReEncryptTo": "destination" }[action];
  const pairs = Object.entries(given?.[member ? `${member}EncryptionContext` : "encryptionContext"] ?? {});
  const context = pairs.map(([key, value]) => [`kms:EncryptionContext:${key}`, String(value)]);
  const decisions = await simulate({ ...subject, actions: [action], context });
  const limits = isKeyArn(subject.resource)
    ? "It uses the recorded encryption context, but your own address, and no session policy or other parameters."
    : "It uses only the caller's IAM policies.";
  return [decisions.map(verdictView), h("p", { class: "hint" }, limits)];
}

/**
 * Shows the statement. If the key policy has changed since, it takes the earlier policy from the audit trail.
 * @param {AuditRecord} denial
 * @param {Statement} statement
 * @param {Subject} subject
 */
async function statementView(denial, statement, subject) {
  const hint = (/** @type {string} */ text) => h("p", { class: "hint" }, text);
  if (!isInKeyPolicy(statement, subject))
    return [await currentPolicyView(statement, subject), hint(AS_IT_IS_NOW)];
  const at = new Date(denial.eventTime);
  /** @type {(name: string, isLater: boolean) => ReturnType<typeof findNewest>} */
  const findChange = (name, isLater) =>
    findNewest({ attribute: ["EventName", name], [isLater ? "start" : "end"]: at }, (record) => {
      const isOnKey = !record.errorCode && !!record.resources?.some(({ ARN }) => ARN === subject.resource);
      // Event ids begin with their time in milliseconds.
      return isOnKey && isLater === (record.eventID ?? "") > (denial.eventID ?? "");
    });
  const later = await findChange("PutKeyPolicy", true);
  if (!later.record) {
    const keyPage = RECORD_LINKS.resourceHref?.(subject.resource);
    const action = keyPage && linkButton("Open the key policy", `${keyPage}/policy`);
    return [await currentPolicyView(statement, subject), hint(AS_IT_IS_NOW), action];
  }
  let earlier = await findChange("PutKeyPolicy", false);
  if (!earlier.record && earlier.isComplete) earlier = await findChange("CreateKey", false);
  const policy = earlier.record?.requestParameters?.policy;
  const changed = [
    `${callerOf(later.record)} changed the key policy on `,
    time(later.record.eventTime),
    ". ",
  ];
  if (typeof policy !== "string") {
    return notice("info", undefined, changed, "The earlier policy was not found among the recorded changes.");
  }
  return [
    notice("info", undefined, changed, "This is the earlier policy, from the audit trail."),
    policyView(policy, "policy", statement.number),
  ];
}
