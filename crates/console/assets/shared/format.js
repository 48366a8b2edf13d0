// Formats and converts values. Nothing here touches the page.

/** @typedef {Date | number | string} Time A date, seconds since 1970, or ISO 8601 text. */

/** @param {Time} time */
export function toDate(time) {
  return new Date(typeof time === "number" ? time * 1000 : time);
}

const DATE_AND_TIME = new Intl.DateTimeFormat("en-US", {
  year: "numeric",
  month: "short",
  day: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hourCycle: "h23",
  timeZoneName: "short",
});

/**
 * Formats a time in the browser's time zone, which it names.
 * @param {Time} time
 */
export function formatTime(time) {
  const date = toDate(time);
  return Number.isNaN(date.getTime()) ? String(time) : DATE_AND_TIME.format(date);
}

/**
 * Formats the distance to now, such as "5 minutes ago" or "in 7 days".
 * @param {Time} time
 */
export function ago(time) {
  const seconds = (Date.now() - toDate(time).getTime()) / 1000;
  if (Math.abs(seconds) < 5) return "just now";
  return seconds < 0 ? `in ${duration(-seconds)}` : `${duration(seconds)} ago`;
}

/**
 * Formats a duration in its largest unit.
 * @param {number} seconds
 */
export function duration(seconds) {
  if (seconds < 59.5) return count(Math.round(seconds), "second");
  if (seconds < 59.5 * 60) return count(Math.round(seconds / 60), "minute");
  if (seconds < 47.5 * 3600) return count(Math.round(seconds / 3600), "hour");
  return count(Math.round(seconds / 86_400), "day");
}

/**
 * Formats a number with its noun, such as "1 key" or "1,000 keys".
 * @param {number} number
 * @param {string} singular
 */
export function count(number, singular, plural = `${singular}s`) {
  return `${number.toLocaleString("en-US")} ${number === 1 ? singular : plural}`;
}

/**
 * Quotes text as one argument for a POSIX shell. Control characters are escaped, because a terminal would
 * interpret them when the command is pasted.
 * @param {string} text
 */
export function shellQuote(text) {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text)) return text;
  const quoted = `'${text.replaceAll("'", "'\\''")}'`;
  return quoted.replace(/(?!\n)\p{Cc}/gu, (control) => {
    const bytes = [...utf8(control)].map((byte) => `\\${byte.toString(8).padStart(3, "0")}`);
    return `'"$(printf '${bytes.join("")}')"'`;
  });
}

/** @param {string} text */
export function utf8(text) {
  return new TextEncoder().encode(text);
}

/** @param {Uint8Array | ArrayBuffer} bytes */
export function toBase64(bytes) {
  return btoa(Array.from(new Uint8Array(bytes), (byte) => String.fromCharCode(byte)).join(""));
}

/**
 * Decodes base64, ignoring white space.
 * @param {string} text
 */
export function fromBase64(text) {
  try {
    return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
  } catch {
    throw new Error("The text is not valid base64.");
  }
}

/** @param {Uint8Array | ArrayBuffer} bytes */
export function toHex(bytes) {
  return Array.from(new Uint8Array(bytes), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * Decodes hexadecimal digits, ignoring white space.
 * @param {string} text
 */
export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (!/^([0-9a-f]{2})*$/i.test(digits)) throw new Error("The text is not pairs of hexadecimal digits.");
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}
