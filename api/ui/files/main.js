// The page: one cluster, five views of it, and the member that was chosen.

import { AccessView } from "./access.js";
import { useCode, useToken } from "./api.js";
import { Changes } from "./changes.js";
import { Cluster } from "./cluster.js";
import { DetailsView } from "./details.js";
import { DistancesView } from "./distances.js";
import { make, terms } from "./dom.js";
import { MembersView } from "./members.js";
import { ServicesView } from "./services.js";
import { TimelineView } from "./timeline.js";

const place = (id) => document.getElementById(id);
const cluster = new Cluster();
const changes = new Changes(place("change"), logIn);
const details = new DetailsView(place("details"), cluster, changes);
const choose = (id) => details.open(id);
const views = {
  members: new MembersView(place("members"), cluster, choose),
  services: new ServicesView(place("services")),
  timeline: new TimelineView(place("timeline"), cluster, choose),
  distances: new DistancesView(place("distances"), cluster, choose),
  access: new AccessView(place("access"), cluster, changes, logIn),
};
let open = "members";

async function render() {
  const name = open;
  showFacts();
  try {
    await Promise.all([views[name].render(), details.render()]);
  } catch (error) {
    place(name).replaceChildren(make("p", { class: "hint" }, error.message));
  }
}

function showFacts() {
  const { about, members } = cluster;
  const counts = { alive: 0, suspect: 0, failed: 0, left: 0 };
  for (const member of members.values()) counts[member.status] += 1;
  const own = members.get(about.local_id);
  const live = counts.alive + counts.suspect;
  const count = (status) => make(
    "button", { class: `status ${status}`, onclick: () => { show("members"); views.members.filter(`status=${status}`); } },
    `${counts[status].toLocaleString()} ${status}`,
  );
  place("facts").replaceChildren(
    ...terms([["this node", own?.name], ["cluster", cluster.shortId]]),
    make("div", {}, make("dt", {}, "members"), make("dd", {}, Object.keys(counts).filter((status) => counts[status] || status === "alive").map(count))),
    ...terms([
      // Events update the live count at once, but `agreeing` changes only when the list is fetched again.
      ["in sync", `${Math.min(about.agreeing, live)} of ${live}`],
      ["awareness", about.awareness ? `${about.awareness} (degraded)` : "0 (healthy)"],
    ]),
  );
  document.title = `${counts.failed ? `${counts.failed} failed, ` : ""}${live} live: Shoal`;
}

function show(name) {
  open = name;
  for (const tab of document.querySelectorAll("[role=tab]")) {
    const isOpen = tab.getAttribute("aria-controls") === name;
    tab.setAttribute("aria-selected", isOpen);
    tab.tabIndex = isOpen ? 0 : -1;
    place(tab.getAttribute("aria-controls")).hidden = !isOpen;
  }
  render();
}

document.querySelector("nav").addEventListener("click", (event) => {
  const tab = event.target.closest("[role=tab]");
  if (tab) show(tab.getAttribute("aria-controls"));
});
document.querySelector("nav").addEventListener("keydown", (event) => {
  const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
  if (!step) return;
  const tabs = [...document.querySelectorAll("[role=tab]")];
  const next = tabs[(tabs.indexOf(event.target) + step + tabs.length) % tabs.length];
  next.focus();
  show(next.getAttribute("aria-controls"));
});

cluster.addEventListener("change", render);
cluster.addEventListener("live", ({ detail }) => {
  place("live").textContent = detail === "live" ? "live" : `${detail}; retrying`;
  place("live").className = detail === "live" ? "is-live" : "is-broken";
});

/** Ask for a token, and use it from now on. */
async function logIn(why) {
  place("login-why").textContent = why;
  place("login").returnValue = "";
  place("login").showModal();
  await new Promise((resolve) => place("login").addEventListener("close", resolve, { once: true }));
  if (place("login").returnValue === "use") useToken(place("token").value);
  place("token").value = "";
}

for (;;) {
  try {
    await useCode();
    await cluster.run();
    break;
  } catch (error) {
    if (error.needsToken) await logIn(error.message);
    else {
      place("live").textContent = "cannot reach the node; retrying";
      await new Promise((resolve) => setTimeout(resolve, 2000));
    }
  }
}
