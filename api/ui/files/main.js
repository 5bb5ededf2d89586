// The dashboard: six views of one cluster, and the panel of a member or external node. The URL says what is shown (see location.js).

import { AccessView } from "./access.js";
import { useCode } from "./api.js";
import { Catalog } from "./catalog.js";
import { Changes } from "./changes.js";
import { Cluster } from "./cluster.js";
import { DetailsView } from "./details.js";
import { DistancesView } from "./distances.js";
import { make } from "./dom.js";
import { FormerMembers } from "./former.js";
import { HeaderView } from "./header.js";
import { current, go, link } from "./location.js";
import { MembersView } from "./members.js";
import { OverviewView } from "./overview.js";
import { prose } from "./prose.js";
import { ServicesView } from "./services.js";
import { SignIn } from "./sign_in.js";
import { Status } from "./status.js";
import { TimelineView } from "./timeline.js";

const place = (id) => document.getElementById(id);
const signIn = new SignIn();
const logIn = (why) => signIn.ask(why, "node:read");
const logInAsAdmin = (why) => signIn.ask(why, "admin");
const cluster = new Cluster();
const catalog = new Catalog(cluster);
const former = new FormerMembers(cluster);
const clusterStatus = new Status();
const changes = new Changes(place("change"), place("sent"), clusterStatus, logInAsAdmin);
const header = new HeaderView(cluster, catalog, clusterStatus, logIn);
const details = new DetailsView(place("details"), cluster, catalog, former, changes, closePanel, (id) => go(panelLink(id), { push: false }));
const choose = (id) => go(panelLink(id));
const views = {
  overview: new OverviewView(place("overview"), cluster, catalog, clusterStatus, logIn, findExternal),
  members: new MembersView(place("members"), cluster, catalog, choose),
  services: new ServicesView(place("services"), cluster, catalog, nodeLink),
  timeline: new TimelineView(place("timeline"), cluster, catalog, logInAsAdmin),
  distances: new DistancesView(place("distances"), cluster, choose),
  access: new AccessView(place("access"), cluster, clusterStatus, former, changes, logInAsAdmin),
};
/** The views whose names in the URL, which match their labels, differ from their IDs. */
const URL_NAMES = { distances: "latency", access: "security" };

/** Return the view that the URL names. Without one, a member or the member list's filters imply that list. */
function openView() {
  const { tab, item, params } = current();
  const fallback = item || params.has("q") || params.has("sort") ? "members" : "overview";
  return Object.keys(views).find((name) => (URL_NAMES[name] ?? name) === tab) ?? fallback;
}

/** Return how the URL names a node: #members/NAME, or ?member=NAME on any other tab. */
function wantedNode() {
  const { item, params } = current();
  return (openView() === "members" ? item : params.get("member")) ?? "";
}

/** Return the ID of the member or external node in the URL. */
function chosenNode() {
  const wanted = wantedNode();
  if (!wanted || cluster.members.has(wanted)) return wanted;
  const external = findExternal(wanted);
  if (external) return external.id;
  const named = membersNamed(wanted);
  return (named.find((member) => member.status === "alive") ?? named[0])?.id ?? wanted;
}

function membersNamed(name) {
  return [...cluster.members.values()].filter((member) => member.name === name);
}

/** Return the external node that an ID or a name refers to. A member has the first claim to a name, unless it has left. */
function findExternal(wanted) {
  const external = catalog.external.get(wanted) ?? catalog.external.named(wanted, cluster.datacenter);
  const isMember = external && membersNamed(wanted).some((member) => member.status !== "left");
  return isMember ? undefined : external;
}

/** Return the link to the panel of a node of the catalog, or null if this page does not know the node yet. */
function nodeLink(catalogId) {
  const node = cluster.members.get(catalogId) ?? catalog.external.get(catalogId);
  return node ? panelLink(node.id) : null;
}

/** Return the current URL with a node's panel open, or with none if `id` is empty. An ambiguous name becomes an ID. */
function panelLink(id) {
  const name = cluster.members.get(id)?.name;
  const isUnambiguous = name && membersNamed(name).length === 1 && !findExternal(name);
  const member = isUnambiguous ? name : id;
  const { tab, item, params } = current();
  const filters = Object.fromEntries(params);
  return openView() === "members" ? link("members", member, filters) : link(tab, item, { ...filters, member });
}

/** Draw the panel. An external node's ID replaces its name in the URL, or a namesake could later take over the panel. */
function renderPanel() {
  const id = chosenNode();
  if (id !== wantedNode() && catalog.external.get(id)) history.replaceState(null, "", panelLink(id));
  return details.render(id);
}

function closePanel() {
  const id = chosenNode();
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
  header.render(name);
  try {
    await Promise.all([renderPanel(), name === "members" ? views.members.render(chosenNode()) : views[name].render()]);
  } catch (error) {
    place(name).replaceChildren(make("p", { class: "empty" }, prose(error.message)));
  }
}

/** Start over with a sign-in link that was pasted into an open dashboard. `useCode` then returns to the view of `oldUrl`. */
function followSignInLink(oldUrl) {
  history.replaceState({ view: new URL(oldUrl).hash }, "");
  location.reload();
}

addEventListener("hashchange", ({ oldURL }) => (location.hash.startsWith("#code=") ? followSignInLink(oldURL) : render()));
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
  header.render(openView());
  views.overview.render();
  views.access.showProtections();
});
cluster.addEventListener("change", render);
cluster.addEventListener("transition", () => clusterStatus.error?.needsToken || clusterStatus.pollSoon());
catalog.addEventListener("poll", ({ detail }) => {
  const view = openView();
  if (view === "services" || (detail.isChanged && ["overview", "members", "timeline"].includes(view))) render();
  else renderPanel();
  if (detail.isChanged) header.render(openView());
});
cluster.addEventListener("stream", () => {
  header.render(openView());
  refresh();
});
cluster.addEventListener("stale", () => {
  clusterStatus.discard(cluster.error);
  refresh();
  render();
});

/** Read the catalog, the status and the journal again, after a change of token or connection. */
function refresh() {
  if (cluster.isStale) return;
  catalog.poll();
  clusterStatus.poll();
  views.timeline.reload();
}

signIn.addEventListener("change", () => {
  cluster.restartStream();
  if (!cluster.about.local_id) return;
  clusterStatus.discard(); // its findings depend on the token's scopes
  if (cluster.isStale) cluster.list().catch(() => undefined);
  else refresh();
});

/** Prompt for a token. If the page has anything to show, the prompt can be canceled, and the header offers it again. */
async function waitForToken(why) {
  const canCancel = !!cluster.about.local_id;
  const hasToken = await signIn.ask(why, "node:read", { canCancel });
  if (!hasToken && canCancel) await signIn.changed();
}

render();
for (;;) {
  try {
    await useCode();
    await cluster.run();
  } catch (error) {
    if (error.needsToken) await waitForToken(error.signInReason);
    else {
      if (!cluster.about.local_id) place("live").textContent = "cannot reach the node; retrying";
      await new Promise((resolve) => setTimeout(resolve, 2000));
    }
  }
}
