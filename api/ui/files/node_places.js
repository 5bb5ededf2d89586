// Which node and datacenter a journal entry is about. Entries name their node, and external nodes can share a name.

import { datacenterOf } from "./datacenter.js";

/**
 * Return a copy of the journal in which no external node shares its name with a node of another datacenter.
 * A renamed item keeps the former name as `ownName`.
 */
export function withUniqueNames(journal, cluster) {
  const { entries, nodeChecks } = journal.catalog;
  const members = [...cluster.members.values()];
  const memberNames = new Set(members.map((member) => `${member.name}/${datacenterOf(member)}`));
  // A datacenter that no longer exists may have been renamed, so it is no evidence of a second node.
  const existing = new Set([...members, ...journal.externalNodes].map(datacenterOf));
  const isLocated = (item) => item.node && item.datacenter && existing.has(datacenterOf(item));
  const places = new Map(members.map((member) => [member.name, new Set([datacenterOf(member)])]));
  for (const item of [...journal.externalNodes, ...nodeChecks, ...entries].filter(isLocated)) {
    places.set(item.node, (places.get(item.node) ?? new Set()).add(datacenterOf(item)));
  }
  const rename = (item) => {
    const isShared = isLocated(item) && places.get(item.node).size > 1 && !memberNames.has(`${item.node}/${datacenterOf(item)}`);
    return isShared ? { ...item, ownName: item.node, node: `${item.node}.${datacenterOf(item)}` } : item;
  };
  const catalog = { ...journal.catalog, entries: entries.map(rename), nodeChecks: nodeChecks.map(rename) };
  const feeds = journal.feeds.map((feed) => (feed === journal.catalog ? catalog : feed));
  return { ...journal, catalog, feeds, externalNodes: journal.externalNodes.map(rename) };
}

/** Return the external node that has a name in the result of `withUniqueNames`, if there is one. */
export function externalNodeOf(name, datacenter, external) {
  if (!datacenter) return undefined;
  const suffix = `.${datacenter}`;
  const ownName = name.endsWith(suffix) ? name.slice(0, -suffix.length) : name;
  return external.inDatacenter(name, datacenter) ?? external.inDatacenter(ownName, datacenter);
}

/** Return the datacenter of each node by name, including the nodes that only the journal still knows. */
export function nodeDatacenters(journal, cluster) {
  const members = [...cluster.members.values()];
  const onNodes = [...journal.catalog.nodeChecks, ...journal.catalog.entries].filter((item) => item.node);
  const located = [
    ...onNodes.filter((item) => item.datacenter).map((item) => [item.node, datacenterOf(item)]),
    ...journal.members.entries.filter((entry) => entry.datacenter).map((entry) => [entry.name, datacenterOf(entry)]),
    ...members.map((member) => [member.name, datacenterOf(member)]),
    ...journal.externalNodes.map((node) => [node.node, datacenterOf(node)]),
  ];
  const datacenters = new Map(located);
  const names = new Set(datacenters.values());
  if (names.size === 1) {
    const [only] = names;
    for (const { node } of onNodes) datacenters.set(node, only);
  }
  return datacenters;
}

/** Return whether the timeline has more than one datacenter. A service can be down in one that has no nodes. */
export function hasSeveralDatacenters({ catalog }, datacenters) {
  const ofServices = [...catalog.states, ...catalog.entries.filter(({ event }) => event === "service-state")].filter(({ name }) => name);
  return new Set([...datacenters.values(), ...ofServices.map(datacenterOf).filter(Boolean)]).size > 1;
}
