// Merges the audit searches of several regions into one list, newest first.

/** @import { AuditFilter, Region } from "../../../types/operator.js" */
/** @import { AuditRecord } from "../../shared/audit.js" */
import { messageOf } from "../../shared/errors.js";
import { read } from "../api.js";

/** The most records that a page holds or exports. */
export const RECORDS_MAX = 2000;

/** The most calls to each region in one step. A response can be empty although older records match. */
const STEP_CALLS_MAX = 40;

/** @typedef {{ region: Region, unread: AuditRecord[], marker?: string, hasEnded: boolean }} Source */

export class MergedSearch {
  /** The records so far. No record that is still to come is newer than these. @type {AuditRecord[]} */
  records = [];
  /** A sentence for each region or node that was not searched. @type {Set<string>} */
  gaps = new Set();
  hasArchive = false;
  #filter;
  #step = Promise.resolve();
  /** @type {Source[]} */
  #sources;

  /**
   * @param {Region[]} regions
   * @param {AuditFilter} filter
   */
  constructor(regions, filter) {
    this.#filter = filter;
    this.#sources = regions.map((region) => ({ region, unread: [], hasEnded: false }));
  }

  hasMore() {
    return this.#sources.some((source) => source.unread.length > 0 || !source.hasEnded);
  }

  /**
   * Reads on until there are `wanted` records. It starts after any earlier step has ended.
   * @param {number} wanted
   */
  advance(wanted) {
    this.#step = this.#step.then(() => this.#merge(wanted));
    return this.#step;
  }

  /** @param {number} wanted */
  async #merge(wanted) {
    for (let calls = 0; this.records.length < wanted && this.hasMore(); ) {
      // The newest record is known only while every region that has more records has one to compare.
      const dry = this.#sources.filter((source) => source.unread.length === 0 && !source.hasEnded);
      if (dry.length > 0) {
        if (calls === STEP_CALLS_MAX) return;
        calls += 1;
        await Promise.all(dry.map((source) => this.#fetch(source)));
        continue;
      }
      const timeOf = (/** @type {Source} */ { unread: [next] }) =>
        next ? Date.parse(next.eventTime) || 0 : -1;
      const newest = this.#sources.reduce((best, source) => (timeOf(source) > timeOf(best) ? source : best));
      this.records.push(...newest.unread.splice(0, 1));
    }
  }

  /** @param {Source} source */
  async #fetch(source) {
    const name = source.region.Region;
    try {
      if (source.region.Reachability === "unreachable") throw new Error("no node responds.");
      const found = await read(source.region, "SearchAudit", { Filter: this.#filter, Marker: source.marker });
      for (const node of found.Unsearched) this.gaps.add(`${name}, node ${node.NodeId}: ${node.Problem}`);
      source.unread = found.Events.map((event) => JSON.parse(event.Record));
      source.marker = found.NextMarker;
      source.hasEnded = !found.NextMarker;
      this.hasArchive ||= found.HasArchive;
    } catch (error) {
      this.gaps.add(`${name}: ${messageOf(error)}`);
      source.hasEnded = true;
    }
  }
}
