/**
 * Describe elements with `h`, and update the page to match a description with `render`.
 *
 * Text becomes text nodes only, so names with HTML in them do no harm. Existing elements are changed
 * and not replaced, so the focus, the selection and the scroll position survive live updates.
 */

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "path", "circle", "line", "rect", "g"]);

// Attributes that a browser would run as code or use for navigation. Only addresses within the page are allowed.
const LOCAL_ADDRESS = /^#/;

// A link to another site needs the property `site` instead of `href`, so that no name can become such a link.
const WEB_ADDRESS = /^https?:/;

// Characters that are invisible or change the writing direction, so that one name could look like another.
const UNPRINTABLE = /(?![\n\t])[\p{C}\p{Zl}\p{Zp}]/gu;

// Description from which an element was made, so that the next update finds what has changed.
const described = new WeakMap();

// Key of each element and text among its siblings.
const keys = new WeakMap();

/**
 * Describe an element.
 *
 * @param {string} tag Name of the element.
 * @param {object} [props] Attributes. A function such as `onclick` handles an event. `key` identifies an
 *   element among its siblings, and `value` and `checked` are set only when they change.
 * @param {...*} children Descriptions, texts and numbers, also in lists. null, undefined and booleans are left out.
 * @returns {{tag: string, props: object, children: Array}} Description for `render`.
 */
export function h(tag, props, ...children) {
  return { tag, props: props ?? {}, children: visible(children) };
}

/**
 * Update the content of an element.
 *
 * @param {Element} parent Element whose children are changed.
 * @param {...*} children Content, as for `h`.
 */
export function render(parent, ...children) {
  const focused = document.activeElement;
  updateChildren(parent, visible(children));
  // An element that was moved among its siblings has lost the focus.
  if (focused !== document.activeElement && focused?.isConnected && parent.contains(focused)) {
    focused.focus({ preventScroll: true });
  }
}

/**
 * Return the children that are shown, each with a key that is unique among its siblings.
 *
 * Without a key of its own, a child is identified by its place in the description. So an element stays the same if one
 * before it appears or disappears.
 */
function visible(children, place = "") {
  return children.flatMap((child, index) => {
    if (child == null || typeof child === "boolean" || child === "") return [];
    const own = `${place}:${index}`;
    return Array.isArray(child) ? visible(child, own) : [{ key: child.props?.key ?? own, child }];
  });
}

function updateChildren(parent, wanted) {
  const existing = new Map([...parent.childNodes].map((node) => [keys.get(node), node]));
  let next = parent.firstChild;
  for (const { key, child } of wanted) {
    let node = existing.get(key);
    if (node && isSameKind(node, child)) {
      update(node, child);
    } else {
      node = create(child);
      keys.set(node, key);
    }
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
  while (next) {
    const unwanted = next;
    next = next.nextSibling;
    unwanted.remove();
  }
}

function isSameKind(node, child) {
  return child.tag ? described.get(node)?.tag === child.tag : node.nodeType === Node.TEXT_NODE;
}

function create(child) {
  if (!child.tag) return document.createTextNode(printable(child));
  const node = SVG_TAGS.has(child.tag) ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
  update(node, child);
  return node;
}

function update(node, child) {
  if (!child.tag) {
    const text = printable(child);
    if (node.data !== text) node.data = text;
    return;
  }
  const before = described.get(node)?.props ?? {};
  described.set(node, child);
  // The options of a selection must exist before its value is set.
  updateChildren(node, child.children);
  for (const name of Object.keys(before)) {
    if (!(name in child.props)) set(node, name, null);
  }
  for (const [name, value] of Object.entries(child.props)) {
    if (value !== before[name]) set(node, name, value);
  }
}

function set(node, name, value) {
  if (name === "key") return;
  if (name === "site") node.setAttribute("href", WEB_ADDRESS.test(value) ? value : "#");
  else if (name.startsWith("on"))
    node[name] = value && ((event) => void value(event)); // The result false would cancel it.
  else if (name === "value" || name === "checked" || name === "indeterminate") node[name] = value ?? "";
  else if (value == null || value === false) node.removeAttribute(name);
  else if (name === "href" && !LOCAL_ADDRESS.test(value)) throw new Error(`not an address within the page: ${value}`);
  else node.setAttribute(name, value === true ? "" : printable(value));
}

/** Return a text with its unprintable characters escaped, in the same form as on the command line. */
function printable(value) {
  return String(value).replace(UNPRINTABLE, (char) => {
    const code = char.codePointAt(0);
    const [letter, digits] = code < 0x100 ? ["x", 2] : code < 0x10000 ? ["u", 4] : ["U", 8];
    return `\\${letter}${code.toString(16).padStart(digits, "0")}`;
  });
}
