// Shoal's messages put commands and settings in backticks, which the dashboard shows as code. What users wrote, such as
// names and the output of checks, is never markup, also where one of those messages includes it.

import { escapeBidi, make } from "./dom.js";

const ANY_CODE = /`([^`]+)`/;
/** All the code that service_findings.py in api/facade/status/ puts in a summary. */
const SUMMARY_CODE = /`(\?passing|dns_only_passing)`/;

function withCode(text, pattern) {
  return escapeBidi(text).split(pattern).map((part, index) => (index % 2 ? make("code", {}, part) : part));
}

/** Return a message as children for `make`. It stays plain text if one of the `names` that it quotes has a backtick. */
export function prose(text, names = []) {
  return names.some((name) => name.includes("`")) ? [escapeBidi(text)] : withCode(text, ANY_CODE);
}

/** Like `prose`, for a summary from the cluster's status that can name any service, tag, check, node or token. */
export function summaryProse(text) {
  return withCode(text, SUMMARY_CODE);
}
