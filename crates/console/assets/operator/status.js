// Polls the status of all regions while the tab is visible. This is the only repeated call, and it leaves no
// audit record. A configuration can have several clusters, and the pages show one at a time.

/** @import { Status } from "../../types/operator.js" */
import { ApiError } from "../shared/errors.js";
import { call } from "./api.js";

const POLL_MS = 2000;
const PENDING_POLL_MS = 300;
const CLUSTER_KEY = "concord-operator-cluster";

/** @type {Status | undefined} */
let newest;
/** @type {unknown} */
let error;
const updates = new EventTarget();

/** @param {(error: unknown) => void} onSignedOut Called once if the token is no longer valid. */
export function startPolling(onSignedOut) {
  const poll = async () => {
    if (!document.hidden || !newest) {
      try {
        newest = withCodes(await call({ Status: {} }));
        error = undefined;
      } catch (failure) {
        if (failure instanceof ApiError && failure.status === 401) return onSignedOut(failure);
        error = failure;
      }
      updates.dispatchEvent(new Event("update"));
    }
    setTimeout(poll, newest?.Pending.length && !error ? PENDING_POLL_MS : POLL_MS);
  };
  void poll();
}

/** @param {Status} status */
function withCodes(status) {
  for (const region of status.Regions) {
    const own = status.Problems.filter(
      ({ Cluster, Region }) => Cluster === region.Cluster && Region === region.Region,
    );
    region.Codes = own.map((problem) => problem.Code);
  }
  return status;
}

/** Returns why the last poll failed, if it did. */
export function connectionError() {
  return error;
}

export function clusters() {
  const regions = newest?.Regions ?? [];
  return [...new Set(regions.flatMap((region) => region.Cluster ?? []))].map((name) => ({
    name,
    isFailing: regions.some((region) => region.Cluster === name && region.Severity === "failing"),
  }));
}

export function selectedCluster() {
  const names = clusters().map((cluster) => cluster.name);
  return names.find((name) => name === sessionStorage.getItem(CLUSTER_KEY)) ?? names[0];
}

/** @param {string} name */
export function selectCluster(name) {
  sessionStorage.setItem(CLUSTER_KEY, name);
  updates.dispatchEvent(new Event("update"));
}

/**
 * Returns the newest status of the selected cluster. It includes the regions whose cluster is unknown, so
 * that no outage is hidden.
 * @returns {Status | undefined}
 */
export function latestStatus() {
  const cluster = selectedCluster();
  const isShown = (/** @type {{ Cluster: string | null }} */ item) => (item.Cluster ?? cluster) === cluster;
  return (
    newest && {
      ...newest,
      Regions: newest.Regions.filter(isShown),
      Problems: newest.Problems.filter(isShown),
      Plan: newest.Plan.filter(isShown),
    }
  );
}

/**
 * Calls `listener` with the status now, if there is one, and after every poll until `signal` is aborted.
 * @param {AbortSignal} signal
 * @param {(status: Status) => void} listener
 */
export function watch(signal, listener) {
  const notify = () => {
    const status = latestStatus();
    if (status && !signal.aborted) listener(status);
  };
  updates.addEventListener("update", notify, { signal });
  notify();
}

/** Waits until every context has responded or timed out, and returns the status. */
export async function completeStatus() {
  for (;;) {
    const status = latestStatus();
    if (status?.Pending.length === 0) return status;
    if (error) throw error;
    await new Promise((resolve) => updates.addEventListener("update", resolve, { once: true }));
  }
}
