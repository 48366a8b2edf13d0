// Reads the XML responses of IAM and STS.

/** The page's only Trusted Types policy. It stays private, and its output never enters the page. */
const policy = window.trustedTypes?.createPolicy("xml", { createHTML: (text) => text });

/** @param {string} text */
export function parseXml(text) {
  return new DOMParser().parseFromString(policy?.createHTML(text) ?? text, "application/xml").documentElement;
}

/**
 * Returns the child at a path such as `Credentials/AccessKeyId`.
 * @param {Element | undefined} element
 * @param {string} path
 */
export function xmlChild(element, path) {
  let found = element;
  for (const name of path.split("/"))
    found = [...(found?.children ?? [])].find((child) => child.localName === name);
  return found;
}

/**
 * Returns the text of the child at `path`, which is empty if there is no such child.
 * @param {Element | undefined} element
 * @param {string} path
 */
export function xmlText(element, path) {
  return xmlChild(element, path)?.textContent ?? "";
}

/**
 * Returns the members of the list at `path`.
 * @param {Element | undefined} element
 * @param {string} path
 */
export function xmlList(element, path) {
  return [...(xmlChild(element, path)?.children ?? [])];
}
