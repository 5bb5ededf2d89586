// Times. Every view shows them as 2026-11-21 14:03:09, in the browser's time zone.

/** Parse a timestamp from the API into Unix seconds. */
export function readTime(moment) {
  return Date.parse(moment) / 1000;
}

/** Parse an ISO 8601 time from a URL, or return NaN. `Date.parse` alone finds a date in almost any text with a number. */
export function readTimeParam(text) {
  const moment = text.replace(/(?<=:[\d.]+) (?=\d\d:\d\d$)/, "+"); // a URL's query turns the offset's plus into a space
  return /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d.*)?$/i.test(moment) ? readTime(moment) : NaN;
}

/** Return how many seconds the local time zone is ahead of UTC at a given time. */
export function zoneOffset(unixSeconds) {
  return -60 * new Date(unixSeconds * 1000).getTimezoneOffset();
}

/** Format a time. */
export function timestamp(unixSeconds) {
  return new Date((unixSeconds + zoneOffset(unixSeconds)) * 1000).toISOString().slice(0, 19).replace("T", " ");
}

/** Rewrite the RFC 3339 timestamps in a text from the API. Never pass what users wrote, since a name can contain one. */
export function localizeTimes(text) {
  return text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (moment) => (readTime(moment) ? timestamp(readTime(moment)) : moment));
}

/** Format a period in one unit: 42 s, 3 min, 2 h, 5 d. */
export function period(seconds) {
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"]].find(([one]) => seconds >= one) ?? [1, "s"];
  return `${Math.floor(Math.max(0, seconds) / size)} ${unit}`;
}

/** Return how long ago a time was. */
export function ago(unixSeconds) {
  return unixSeconds ? period(Date.now() / 1000 - unixSeconds) : "-";
}
