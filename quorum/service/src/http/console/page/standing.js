// How groups and machines stand, as several parts of the page need it.

import { smooth } from './sentences.js';
import { picture } from './feed.js';
import { whyOf } from './history.js';
import { lostWitnesses } from './witnesses.js';
import { now } from './words.js';

export const isDown = (group) => group.wanted && group.state !== 'online';
export const isMissed = (node) => node.state === 'offline' && !node.leaving;
export const groupNamed = (name) => picture.status?.groups.find((group) => group.name === name);

/** The name under which a group is configured: its parent's, if it is an instance. */
export const configuredName = (name) => name?.split('@')[0];

/** The summary of the parent, if the name is that of an instance or a parent. */
export function parentOf(name) {
  const parents = picture.status?.parents ?? {};
  return Object.hasOwn(parents, configuredName(name)) ? parents[configuredName(name)] : undefined;
}

/** The names of the groups as they were created, so that all instances of a parent count as one. */
export const configuredNames = ({ groups, parents = {} }) => [
  ...new Set([...groups.map(({ name }) => configuredName(name)), ...Object.keys(parents)]),
];

/** Whether another instance serves on a node that is not among `lost`. */
export const isCovered = (name, lost) => Boolean(parentOf(name)?.online.some((node) => !lost.includes(node)));

/** The name of a resource that has failed, although the rest of its group may run. */
export const faultOf = (group) =>
  Object.keys(group.resources).find((name) => ['failed', 'left over'].includes(group.resources[name].state));

/** The facts behind a group's `why`. */
export function factsOf({ name }) {
  const all = picture.status.group_facts ?? {};
  return Object.hasOwn(all, name) ? all[name] : {};
}

/** The resource whose health check or timer is failing while its group still runs, and the reason. */
export function failingCheckOf(group) {
  const { fault } = factsOf(group);
  const what = group.state === 'online' && { check: 'health check', timer: 'timer' }[fault?.kind];
  return what ? { ...fault, what } : undefined;
}

/** The resource that an operator has stopped, if that leaves its group without a service. */
export const stoppedResourceOf = (group) => factsOf(group).stopped_main;

/** Is it on its way up, or to another machine? */
export const isUnderWay = (group) =>
  ['starting', 'stopping'].includes(group.state) || ['due', 'lease'].includes(factsOf(group).wait);

/** The change that has set a group on its way. */
function causeOf(group) {
  const { cause, move } = picture.history.of(group.name);
  return cause ?? (move?.to === group.node && picture.history.of(group.name).isStarting ? move.cause : undefined);
}

/** Is it down only because a person has just started or moved it? */
export const isPlanned = (group) =>
  isUnderWay(group) &&
  picture.machines[group.node]?.heard !== false &&
  causeOf(group)?.isPerson &&
  now() - causeOf(group).at < 60_000;

/** What has set a group on its way. A person's change is no longer the reason once that takes long. */
export const whyUnderWay = (group) =>
  causeOf(group)?.isPerson && !isPlanned(group) ? undefined : whyOf(causeOf(group), group.name);

/** How a group stands, as a clause: "service ended with status 3, on c", or "it has nowhere to go". */
export function whatAbout(group) {
  const { failure, fault } = factsOf(group);
  if (failure) return smooth(failure);
  if (group.state !== 'failed' || fault?.kind !== 'failed') return `it ${group.why}`;
  return `on ${group.node}, ${smooth(`${fault.resource}: ${fault.reason}`)}`;
}

/** A group's colour, wherever it appears. */
export function toneOf(group) {
  if (!group.wanted) return 'idle';
  if (isDown(group)) return isPlanned(group) || isCovered(group.name, [group.node]) ? 'warn' : 'bad';
  if (faultOf(group)) return isWithoutService(group) ? 'bad' : 'warn';
  return failingCheckOf(group) || stoppedResourceOf(group) ? 'warn' : 'good';
}

/** Whether the status counts a group as down, or its parent. It does if only an address is left online. */
const isWithoutService = ({ name }) =>
  picture.status.conditions.some(({ subject, severity }) => severity === 'down' && subject === configuredName(name));

/** When a machine was last heard, if that is known. */
export function silentSince(name) {
  const silent = picture.machines[name]?.silent_ms;
  if (silent === undefined || silent === null) return picture.history.lostAt(name);
  // Whole seconds of the first answer: the minute that is shown must not flicker.
  const since = now() - silent;
  if (!(Math.abs(silences.get(name) - since) < 5000)) silences.set(name, since);
  return silences.get(name);
}
const silences = new Map();

export const lastEventAt = (...kinds) => picture.history.events.findLast((event) => kinds.includes(event.kind))?.at;

/** Since when a group is up, or down, if that is known. */
export function sinceOf(group) {
  if (isDown(group) && picture.machines[group.node]?.heard === false) return silentSince(group.node);
  const outage = picture.outages?.find((one) => one.name === group.name)?.entries.at(-1);
  if (isDown(group) && outage?.ongoing) return Date.parse(outage.start);
  const { since, notBefore = 0 } = picture.watched.get(group.name) ?? {};
  // No event is about a group that freezes, so its last one would be misleading.
  const logged = factsOf(group).wait === 'frozen' ? undefined : picture.history.of(group.name).changedAt;
  return since ?? (logged >= notBefore ? logged : undefined);
}

/** The kinds of conditions that the page shows with their group. */
const GROUP_KINDS = [
  'cluster-stopped',
  'group-down',
  'instance-down',
  'resource-failed',
  'resource-stopped',
  'check-failing',
  'job-failing',
  'no-failover-target',
];

export const conditionOf = (status, kind) => status.conditions.find((one) => one.kind === kind);

/** The conditions that are about neither one group nor one lost machine: the disk, the network, the database. */
export function generalProblems(status) {
  // A parent's instances stand for it, if it has any.
  const groups = new Set(status.groups.flatMap(({ name }) => [name, configuredName(name)]));
  const isSpecific = ({ kind, subject }) => kind === 'node-offline' || (GROUP_KINDS.includes(kind) && groups.has(subject));
  // A lost machine's disk and copies are part of that machine's problem.
  const lost = new Set([...status.nodes.filter(isMissed), ...lostWitnesses()].map((one) => one.name));
  const isConsequence = ({ kind, machine }) => kind !== 'node-fenced' && lost.has(machine);
  return status.conditions.filter((one) => one.severity !== 'warning' && !isSpecific(one) && !isConsequence(one));
}

/** The groups that run, and that the status faults for having no other machine. */
export function cornered(status) {
  const listed = status.conditions.filter((one) => one.kind === 'no-failover-target');
  const subjects = new Set(listed.map((one) => one.subject));
  const isOmitted = (group) => listed.at(-1)?.more && !group.next && !parentOf(group.name);
  return status.groups.filter((group) => group.state === 'online' && (subjects.has(group.name) || isOmitted(group)));
}

/** May the viewer change this group or, without one, machines and the whole cluster? */
export function mayOperate(group) {
  const { may, groups } = picture.who ?? {};
  return ['operate', 'administer'].includes(may) && (!groups?.length || groups.includes(configuredName(group)));
}

/** Whether to offer editing. The node or the gateway enforces the right. */
export const mayEdit = () => picture.who?.may === 'administer';
