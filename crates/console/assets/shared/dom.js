// Builds elements. Strings always become text nodes, so data can never become markup.

/**
 * @typedef {Node | string | number | false | null | undefined | ReadonlyArray<any>} Child
 * @typedef {string | number | boolean | null | undefined | ((event: any) => unknown)} Prop
 * @typedef {Record<string, Prop>} Props
 */

/**
 * Creates an HTML element. A function in `props` is a listener, such as `onclick`. `true` makes an attribute
 * present, and `false`, `null` and `undefined` omit it.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Props} props
 * @param {...Child} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function h(tag, props = {}, ...children) {
  return build(document.createElement(tag), props, children);
}

/**
 * Creates an SVG element, like `h`.
 * @template {keyof SVGElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Props} props
 * @param {...Child} children
 * @returns {SVGElementTagNameMap[Tag]}
 */
export function s(tag, props = {}, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), props, children);
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Props} props
 * @param {Child[]} children
 */
function build(element, props, children) {
  // The children come first, because a select's value needs its options.
  fill(element, children);
  for (const [name, value] of Object.entries(props)) {
    if (value === false || value === null || value === undefined) continue;
    if (typeof value === "function") element.addEventListener(name.slice("on".length), value);
    else if (name === "value" || name === "checked") Object.assign(element, { [name]: value });
    else element.setAttribute(name, value === true ? "" : String(value));
  }
  return element;
}

/**
 * Replaces an element's children.
 * @param {Element} element
 * @param {...Child} children
 */
export function fill(element, ...children) {
  element.replaceChildren(...flatten(children));
}

/**
 * @param {Child} child
 * @returns {(Node | string)[]}
 */
function flatten(child) {
  if (Array.isArray(child)) return child.flatMap(flatten);
  if (child === false || child === null || child === undefined || child === "") return [];
  return [child instanceof Node ? child : String(child)];
}

/**
 * Like `fill`, but a keyboard user keeps their place: the focus moves to the matching new control, or else to
 * the element itself.
 * @param {HTMLElement} element
 * @param {...Child} children
 */
export function refill(element, ...children) {
  const focused = document.activeElement;
  const hadFocus = element.contains(focused);
  fill(element, children);
  if (!focused || !hadFocus || focused.isConnected) return;
  const labelOf = (/** @type {Element} */ control) => control.ariaLabel ?? control.textContent;
  const controls = [...element.querySelectorAll(`${focused.localName}:not(:disabled)`)];
  const same = controls.find((control) => labelOf(control) === labelOf(focused));
  if (same instanceof HTMLElement) same.focus({ preventScroll: true });
  if (element.contains(document.activeElement)) return;
  element.tabIndex = -1;
  element.focus({ preventScroll: true });
}

let lastId = 0;

/** Returns a new value for an `id` attribute. */
export function uniqueId() {
  lastId += 1;
  return `id-${lastId}`;
}

/** @type {Map<string, Promise<void>>} */
const stylesheets = new Map();

/**
 * Adds a stylesheet once, and resolves when it applies.
 * @param {URL} url
 */
export function useStylesheet(url) {
  const loaded =
    stylesheets.get(url.href) ??
    new Promise((resolve, reject) => {
      const onerror = () => {
        stylesheets.delete(url.href);
        reject(new Error(`Cannot load ${url.pathname}. Check the connection to the server.`));
      };
      document.head.append(
        h("link", { rel: "stylesheet", href: url.href, onload: () => resolve(), onerror }),
      );
    });
  stylesheets.set(url.href, loaded);
  return loaded;
}
