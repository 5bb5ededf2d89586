// The dashboard's state in the URL: #TAB[/ITEM][?FILTER=VALUE&...], as in #services/web?status=critical.

/** Return the tab, the item and the filters that the URL names. */
export function current() {
  const [, tab, item = "", query = ""] = location.hash.match(/^#?([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/s);
  return { tab, item: decode(item), params: new URLSearchParams(query) };
}

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // a stray percent sign in a URL that was typed or cut short
  }
}

/** Return the href of a tab or of an item in it. Empty filters are omitted. */
export function link(tab, item = "", params = {}) {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value !== "" && value !== null)).toString();
  return `#${tab}${item && `/${encodeURIComponent(item)}`}${query && `?${query}`}`;
}

/** Return a filter of the current tab, or "" if it is not set. */
export function param(name) {
  return current().params.get(name) ?? "";
}

/** Set filters of the current tab; "" or null removes one. With `push`, Back undoes the change. */
export function setParams(changes, { push = false } = {}) {
  const { tab, item, params } = current();
  go(link(tab || "members", item, { ...Object.fromEntries(params), ...changes }), { push });
}

/** Navigate to an href from `link`. The views are redrawn before this returns. */
export function go(href, { push = true } = {}) {
  if (href === location.hash) return;
  history[push ? "pushState" : "replaceState"](null, "", href);
  dispatchEvent(new Event("hashchange"));
}
