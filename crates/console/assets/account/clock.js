// The server's time. Signatures must be within five minutes of it, and the browser's clock may be wrong.

/** Smaller differences are ignored. The `Date` header has whole seconds, and a response can be slow. */
const TOLERANCE_MS = 30_000;

let offsetMs = 0;

export function serverNow() {
  return new Date(Date.now() + offsetMs);
}

/**
 * Corrects the clock from a response's `Date` header.
 * @param {Response} response
 */
export function noteServerTime(response) {
  const measured = Date.parse(response.headers.get("date") ?? "") - Date.now();
  if (Math.abs(measured - offsetMs) > TOLERANCE_MS) offsetMs = measured;
}
