// The dashboard: six views of one cluster, and the member panel. The URL says what is shown (see location.js).

import { AccessView } from "./access.js";
import { useCode, useToken } from "./api.js";
import { Catalog } from "./catalog.js";
import { Changes } from "./changes.js";
import { Cluster } from "./cluster.js";
import { DetailsView } from "./details.js";
import { DistancesView } from "./distances.js";
import { badge, counted, make, redraw, terms } from "./dom.js";
import { current, go, link } from "./location.js";
import { MembersView } from "./members.js";
import { OverviewView } from "./overview.js";
import { ServicesView } from "./services.js";
import { Status } from "./status.js";
import { TimelineView } from "./timeline.js";

const MISSING_SHOWN_MAX = 10;
const place = (id) => document.getElementById(id);
const cluster = new Cluster();
const changes = new Changes(place("change"), logIn);
const catalog = new Catalog();
const clusterStatus = new Status();
const details = new DetailsView(place("details"), cluster, catalog, changes, closePanel);
const choose = (id) => go(panelLink(id));
const views = {
  overview: new OverviewView(place("overview"), clusterStatus, logIn),
  members: new MembersView(place("members"), cluster, catalog, choose),
  services: new ServicesView(place("services"), cluster, catalog, (id) => (cluster.members.has(id) ? panelLink(id) : null)),
  timeline: new TimelineView(place("timeline"), cluster, logIn),
  distances: new DistancesView(place("distances"), cluster, choose),
  access: new AccessView(place("access"), cluster, clusterStatus, changes, logIn),
};
/** The views whose names in the URL, which match their labels, differ from their IDs. */
const URL_NAMES = { distances: "latency", access: "security" };

/** Return the view that the URL names. Without one, a member or the member list's filters imply that list. */
function openView() {
  const { tab, item, params } = current();
  const fallback = item || params.has("q") || params.has("sort") ? "members" : "overview";
  return Object.keys(views).find((name) => (URL_NAMES[name] ?? name) === tab) ?? fallback;
}

/** Return the ID of the member in the URL: #members/NAME, or ?member=NAME on any other tab. */
function chosenMember() {
  const { item, params } = current();
  const wanted = (openView() === "members" ? item : params.get("member")) ?? "";
  if (!wanted || cluster.members.has(wanted)) return wanted;
  const named = membersNamed(wanted);
  return (named.find((member) => member.status === "alive") ?? named[0])?.id ?? wanted;
}

function membersNamed(name) {
  return [...cluster.members.values()].filter((member) => member.name === name);
}

/** Return the current URL with a member's panel open, or with none if `id` is empty. An ambiguous name becomes an ID. */
function panelLink(id) {
  const name = cluster.members.get(id)?.name;
  const member = name && membersNamed(name).length === 1 ? name : id;
  const { tab, item, params } = current();
  const filters = Object.fromEntries(params);
  return openView() === "members" ? link("members", member, filters) : link(tab, item, { ...filters, member });
}

function closePanel() {
  const id = chosenMember();
  go(panelLink(""));
  document.querySelector(`tr[data-id="${CSS.escape(id)}"]`)?.focus();
}

async function render() {
  const name = openView();
  for (const tab of document.querySelectorAll("[role=tab]")) {
    const isOpen = tab.getAttribute("aria-controls") === name;
    tab.setAttribute("aria-selected", isOpen);
    tab.tabIndex = isOpen ? 0 : -1;
    place(tab.getAttribute("aria-controls")).hidden = !isOpen;
  }
  if (!cluster.about.local_id) return; // not signed in or not loaded yet
  showFacts();
  showTitle();
  const chosen = chosenMember();
  try {
    await Promise.all([details.render(chosen), name === "members" ? views.members.render(chosen) : views[name].render()]);
  } catch (error) {
    place(name).replaceChildren(make("p", { class: "empty" }, error.message));
  }
}

function showFacts() {
  const { about, members } = cluster;
  const counts = { alive: 0, suspect: 0, failed: 0, left: 0 };
  for (const member of members.values()) counts[member.status] += 1;
  const own = members.get(about.local_id);
  const live = counts.alive + counts.suspect;
  const count = (status) => make(
    "a", { class: `status ${status}`, href: link("members", "", { q: `status=${status}` }) },
    `${counts[status].toLocaleString()} ${status}`,
  );
  redraw(place("facts"), [own?.name, cluster.shortId, counts, about.agreeing, about.awareness], () => [
    ...terms([["this node", own?.name], ["cluster", cluster.shortId]]),
    make("div", {}, make("dt", {}, "members"), make("dd", {}, Object.keys(counts).filter((status) => counts[status] || status === "alive").map(count))),
    ...terms([
      // Events update the live count at once, but `agreeing` changes only when the list is fetched again.
      ["in sync", `${Math.min(about.agreeing, live)} of ${live}`],
      ["awareness", about.awareness ? `${about.awareness} (probes slowed)` : null],
    ]),
  ]);
  place("partial").hidden = !about.partial;
  const missing = Object.values(about.missing ?? {}).sort();
  const more = missing.length > MISSING_SHOWN_MAX ? ` and ${missing.length - MISSING_SHOWN_MAX} more` : "";
  redraw(place("partial"), [about.isolated, missing], () => [
    `This node is ${about.isolated ? "isolated from" : "not in sync with"} its cluster. Members that are failed or missing here may be running.`,
    missing.length ? ` Missing: ${missing.slice(0, MISSING_SHOWN_MAX).join(", ")}${more}.` : "",
  ]);
}

function showVerdict() {
  const { report } = clusterStatus;
  const problems = report?.findings.length ? `: ${counted(report.findings.length, "problem")}` : "";
  const text = report ? `${report.verdict}${problems}` : "status unknown";
  place("verdict").hidden = false;
  redraw(place("verdict"), text, () => [badge(report?.verdict ?? "unknown", text)]);
}

/** A hidden page gets no new verdicts, so its title relies on the event stream alone. */
function showTitle() {
  const count = (...statuses) => [...cluster.members.values()].filter((member) => statuses.includes(member.status)).length;
  const verdict = !document.hidden && clusterStatus.report?.verdict;
  const parts = [verdict, count("failed") && `${count("failed")} failed`, `${count("alive", "suspect")} live`];
  document.title = `${cluster.about.isolated ? "Isolated" : parts.filter(Boolean).join(", ")}: Shoal`;
}

addEventListener("hashchange", () => {
  if (location.hash.startsWith("#code=")) location.reload(); // a sign-in link, pasted into an open dashboard
  else render();
});
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault(); // its fragment would replace the URL's state
  place("content").focus();
});
document.querySelector("nav").addEventListener("click", (event) => {
  const tab = event.target.closest("[role=tab]");
  if (!tab) return;
  const name = tab.getAttribute("aria-controls");
  go(link(URL_NAMES[name] ?? name));
});
document.querySelector("nav").addEventListener("keydown", (event) => {
  const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
  if (!step) return;
  const tabs = [...document.querySelectorAll("[role=tab]")];
  const next = tabs[(tabs.indexOf(event.target) + step + tabs.length) % tabs.length];
  next.focus();
  next.click();
});

document.addEventListener("visibilitychange", () => {
  if (cluster.about.local_id) clusterStatus.poll();
  render();
});
clusterStatus.addEventListener("change", () => {
  showVerdict();
  showTitle();
  views.overview.render();
  views.access.showProtections();
});
cluster.addEventListener("change", render);
cluster.addEventListener("transition", () => clusterStatus.error?.needsToken || clusterStatus.pollSoon());
catalog.addEventListener("poll", ({ detail }) => {
  if (openView() === "services" || (openView() === "members" && detail.isChanged)) render();
  else if (cluster.about.local_id) details.render(chosenMember());
});
cluster.addEventListener("live", ({ detail }) => {
  if (detail === "live") catalog.poll();
  refresh();
  place("live").textContent = detail === "live" ? "live" : `${detail}; retrying`;
  place("live").className = detail === "live" ? "is-live" : "is-broken";
});

/** Read the status and the journal again, after a change of token or connection. */
function refresh() {
  clusterStatus.poll();
  views.timeline.reload();
}

/** Prompt for a token, and use it for subsequent requests. */
async function logIn(why) {
  place("login-why").textContent = why;
  place("login").returnValue = "";
  place("login").showModal();
  await new Promise((resolve) => place("login").addEventListener("close", resolve, { once: true }));
  if (place("login").returnValue === "use") useToken(place("token").value);
  place("token").value = "";
  if (cluster.about.local_id) refresh();
}

render();
for (;;) {
  try {
    await useCode();
    await cluster.run();
    break;
  } catch (error) {
    if (error.needsToken) await logIn(error.signInReason);
    else {
      place("live").textContent = "cannot reach the node; retrying";
      await new Promise((resolve) => setTimeout(resolve, 2000));
    }
  }
}
