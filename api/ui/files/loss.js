// What the Services tab and the timeline say about a lost service.

import { make } from "./dom.js";
import { prose, summaryProse } from "./prose.js";
import { timestamp } from "./time.js";

/** A name that can be pasted into a shell as it is. */
const PLAIN_NAME = /^[a-z0-9][\w.~-]*$/;

/** Say what happened to a lost service and what to do, given its verdict. */
export function lossNotice({ id, datacenter, summary, lostAt }) {
  const command = `shoal services retire ${PLAIN_NAME.test(id) ? id : "NAME"}`;
  return make(
    "div", { class: "loss" },
    make("div", {}, summaryProse(summary), " That was at ", make("time", {}, timestamp(lostAt)), "."),
    make("div", { class: "hint" }, prose(`Start it again. If it is gone for good, run \`${command}\` on an agent in ${datacenter}.`)),
  );
}
