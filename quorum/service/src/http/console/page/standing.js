// Finds what the status says about a group or a machine, for the parts of the page that share it.

import { picture } from './feed.js';
import { now } from './words.js';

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

/** The name of a resource that has failed, although the rest of its group may run. */
export const faultOf = (group) =>
  Object.keys(group.resources).find((name) => ['failed', 'left over'].includes(group.resources[name].state));

/** The facts behind a group's `why`. */
export function factsOf({ name }) {
  const all = picture.status.group_facts ?? {};
  return Object.hasOwn(all, name) ? all[name] : {};
}

export const SEVERITY_TONES = { down: 'bad', degraded: 'warn', warning: 'warn' };
const STATE_TONES = { online: 'good', failed: 'bad', stopped: 'idle' };

/** The worst condition of a group or a parent. */
const conditionAbout = (name) =>
  picture.status.conditions.find((one) => one.subject_type === 'group' && one.subject === name);

/** The colour of the worst condition of a group or a parent, if it has any. */
export const conditionTone = (name) => SEVERITY_TONES[conditionAbout(name)?.severity];

/** A group's colour, wherever it appears. The status lists only so many conditions, so its state counts too. */
export function toneOf(group) {
  if (!group.wanted) return 'idle';
  return conditionTone(group.name) ?? (factsOf(group).fault ? 'warn' : (STATE_TONES[group.state] ?? 'warn'));
}

/** Since when the service knows a group to be down. */
export function downSince({ name }) {
  const condition = conditionAbout(name);
  return ['group-down', 'instance-down'].includes(condition?.kind) ? Date.parse(condition.since) : undefined;
}

/** When a machine was last heard, if that is known. */
export function silentSince(name) {
  const silent = picture.machines[name]?.silent_ms;
  if (silent === undefined || silent === null) return undefined;
  // Whole seconds of the first answer: the minute that is shown must not flicker.
  const since = now() - silent;
  if (!(Math.abs(silences.get(name) - since) < 5000)) silences.set(name, since);
  return silences.get(name);
}
const silences = new Map();

/** May the viewer change this group or, without one, machines and the whole cluster? */
export function mayOperate(group) {
  const { may, groups } = picture.who ?? {};
  return ['operate', 'administer'].includes(may) && (!groups?.length || groups.includes(configuredName(group)));
}

/** Whether to offer editing. The node or the gateway enforces the right. */
export const mayEdit = () => picture.who?.may === 'administer';
