// The third step of a failover: the reason, the approval if there is no majority, and the request itself.

/** @import { Failover } from "../../../types/operator.js" */
/** @import { Choice, Guide } from "./guide.js" */
import { h } from "../../shared/dom.js";
import { count, shellQuote } from "../../shared/format.js";
import { choices, field, form, input } from "../../shared/forms.js";
import { href, navigate } from "../../shared/router.js";
import { button, card, codeBlock, command, facts, notice, time } from "../../shared/ui.js";
import { kmsctl } from "../api.js";
import { change } from "../change.js";
import { bestNode, regionNamed } from "../parts/regions.js";
import { watch } from "../status.js";
import { promoteArguments } from "./guide.js";

const APPROVAL_LIFETIME_MS = 15 * 60_000;

const ROLES = [
  {
    value: "first",
    label: "I am the first operator",
    hint: "You receive an approval to pass on. Nothing changes yet.",
  },
  {
    value: "second",
    label: "I am the second operator",
    hint: "You enter that approval, with your own certificate.",
  },
];

/** @param {Choice} choice */
function showResult({ plan }) {
  navigate(href(["failover", "result"], { region: plan.Successor }));
}

/**
 * @param {Guide} guide
 * @param {Choice} choice
 * @param {Failover} preview The dry run. The failover is refused if a resolution has passed since.
 * @param {() => void} back
 */
export function confirmStep(guide, choice, preview, back) {
  const { plan, successor } = choice;
  const reason = input({ required: true, maxlength: 256, placeholder: "INC-4211" });
  const approval = input({ required: true, disabled: true, pattern: "\\s*\\S+\\s*", class: "mono" });
  const approvalField = field("Approval", approval, {
    hint: "It is valid for 15 minutes, and only for these regions.",
  });
  approvalField.hidden = true;
  const onchange = (/** @type {string} */ role) => {
    approval.disabled = role === "first";
    approvalField.hidden = approval.disabled;
  };
  const words = () => [
    ...promoteArguments(plan),
    "--expect",
    String(preview.Resolution),
    `--reason=${reason.value}`,
  ];
  const given = () => (approval.disabled ? undefined : approval.value.trim());
  const line = () =>
    kmsctl(
      successor,
      ...words(),
      plan.BreakGlass && (given() ? `--break-glass=${given()}` : "--break-glass"),
    );
  const total = preview.Successors.reduce((sum, { Keys }) => sum + Keys, 0);
  const warning = plan.BreakGlass
    ? `All regions except ${plan.Successor} are declared lost. Any that still run keep accepting writes (split brain), so stop their nodes if you can.`
    : "Its last changes may be missing or rolled back. After a false alarm, you can fail back.";
  guide.show(2, (signal) => {
    const onSubmit = async () => {
      const request = {
        Plan: plan,
        Reason: reason.value,
        ExpectedResolution: preview.Resolution,
        Approval: given(),
      };
      const { Approval } = await change(successor, "FailOver", request, line());
      if (Approval) approvalStep(guide, choice, preview, [...words(), `--break-glass=${Approval}`], Approval);
      else if (!signal.aborted) showResult(choice);
    };
    return card(
      { title: plan.BreakGlass ? "Fail over without a majority" : "Fail over" },
      facts([
        ["Declared lost", plan.Lost.join(", ")],
        ["Successor", plan.Successor],
        ["Keys that move", count(total, "key")],
        ["Decided by", plan.BreakGlass ? "Two operators" : "The council"],
      ]),
      notice(plan.BreakGlass ? "danger" : "warning", "This decision cannot be undone", h("p", {}, warning)),
      form(
        {
          submit: plan.BreakGlass ? "Approve failover" : "Fail over",
          danger: true,
          onSubmit,
          secondary: button("Back", back),
        },
        plan.BreakGlass && [choices("Your part", ROLES, { onchange }), approvalField],
        field("Reason", reason, {
          hint: "The resolution stores it permanently. You confirm the failover in your terminal next.",
        }),
        command(line),
      ),
    );
  });
}

/**
 * Shows the first operator what to pass on, until the second operator has completed the failover.
 * @param {Guide} guide
 * @param {Choice} choice
 * @param {Failover} preview
 * @param {string[]} words The arguments with which the second operator runs `kmsctl`.
 * @param {string} approval
 */
function approvalStep(guide, choice, preview, words, approval) {
  const { plan, successor } = choice;
  // The second operator has another configuration, so the command does not name this one.
  const line = ["kmsctl", "-c", successor.Layout.Context ?? plan.Successor, ...words]
    .map(shellQuote)
    .join(" ");
  guide.show(2, (signal) => {
    watch(signal, (status) => {
      const region = regionNamed(status, plan.Successor);
      if (region && (bestNode(region)?.Health?.LossResolution ?? 0) > preview.Resolution) showResult(choice);
    });
    return card(
      { title: "Pass the approval to a second operator" },
      notice(
        "info",
        "Nothing has changed yet",
        h("p", {}, "The approval is valid until ", time(new Date(Date.now() + APPROVAL_LIFETIME_MS)), "."),
      ),
      h(
        "p",
        {},
        `The second operator starts their own console, plans the same failover to ${plan.Successor}, and enters this approval:`,
      ),
      codeBlock(approval, { label: "approval" }),
      h("p", {}, "Or they run this command with their own certificate:"),
      codeBlock(line, { label: "command" }),
      h(
        "div",
        { class: "row spread" },
        h(
          "p",
          { class: "row strong", role: "status" },
          h("span", { class: "spinner" }),
          "Waiting for the second operator",
        ),
        button("Start again", guide.restart),
      ),
    );
  });
}
