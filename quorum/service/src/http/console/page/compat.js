// Recovers facts from sentences. No other script may depend on the service's wording.
//
// Up to version 0.1.3, a status has neither `conditions` nor `group_facts`. In every version, the reason of a log entry
// and of a predicted stop is only a sentence, because those formats are released.

/** The kinds of the problems that the page treats specially. A group in the pattern is the subject. */
const KINDS = Object.entries({
  'has-left': /^this machine has left /,
  'runs-without-disk': /this machine runs without it/,
  isolated: /^no network leads to this machine/,
  'no-quorum': /^no quorum/,
  'no-owner': /^nobody owns the quorum/,
  'node-offline': /^(\S+) is offline$/,
  'node-fenced': /^(\S+) (?:is fenced,|gets no lease while)/,
  'no-failover-target': /^(\S+) has nowhere to go$/,
  'disk-not-responding': /^the quorum disk ([^\s,]+).* not respond/,
  'disk-unusable': /quorum disk/,
});
const DISK_HOST = /^the quorum disk (?:of )?(?:the )?(?:node|witness)[: ]([^\s,@]+).* not respond/;

const WAITS = Object.entries({
  due: /^is about to start/,
  lease: /until its lease (is over|expires)/,
  frozen: /^(stands still|is frozen)/,
});

/** Returns the status in the form that the current version sends. */
export function currentStatus(status) {
  if (status.conditions) return status;
  const groups = new Map(status.groups.map(({ name, why }) => [`${name} ${why}`, name]));
  return {
    ...status,
    conditions: status.problems.map((text) => conditionOf(status, text, groups.get(text))),
    group_facts: Object.fromEntries(status.groups.map(({ name, why }) => [name, factsOf(why)])),
  };
}

function conditionOf(status, text, group) {
  if (group) return { kind: 'group-down', subject: group, text, details: {} };
  const [kind, pattern] = KINDS.find(([, one]) => one.test(text)) ?? [];
  const subject = pattern?.exec(text)[1] ?? '';
  // The summary omits the consequences of an offline node, such as stale copies.
  const isConsequence = status.owner && status.summary?.includes(text) === false;
  const offline = status.nodes.find((node) => isConsequence && node.state === 'offline' && !node.leaving);
  return {
    kind,
    subject,
    text,
    machine: kind === 'disk-not-responding' ? DISK_HOST.exec(text)?.[1] : offline?.name,
    details: { disk: subject, reason: text.startsWith('no quorum without') ? 'quorum-lost' : undefined },
  };
}

function factsOf(why) {
  const [, failed, how] = /^(?:has failed on \S+|is online on \S+ but) (\S+) has failed: (.*)/s.exec(why) ?? [];
  const [, what, resource, reason] =
    /^is online on \S+ but the (?:health )?(check|timer)(?: of)? (\S+) is failing: (.*)/s.exec(why) ?? [];
  return {
    wait: WAITS.find(([, pattern]) => pattern.test(why))?.[0],
    fault: failed ? { kind: 'failed', resource: failed, reason: how } : what && { kind: what, resource, reason },
    failure: /^has failed: (.*)/s.exec(why)?.[1],
    stopped_main: /, but (\S+) is stopped on request(;|$)/.exec(why)?.[1],
  };
}

const LATE = /, which was at (\S+)$/;

/** Returns an event's details, which early versions have only in its text. */
export function currentDetails({ kind, text, details }) {
  if (details?.made_at) return details;
  const madeAt = LATE.exec(text)?.[1];
  return { ...details, made_at: madeAt, ...(kind === 'change' && whoAndWhy(text.replace(LATE, ''), details?.by)) };
}

/** The cluster's own changes are worded as their reasons. A person's reason follows what that person did. */
function whoAndWhy(text, by) {
  if (by) return { by, reason: by.includes('@') ? (/: (.*)/s.exec(text)?.[1] ?? '') : text };
  const [, reason, oldBy] = /^\S+ \S+: (.*) \(by ([^()]*)\)$/s.exec(text) ?? [];
  // Without a reason, earlier versions list the keys that have changed.
  return { by: oldBy, reason: oldBy?.includes('@') && / = |^no \w+/.test(reason) ? '' : reason };
}

/**
 * Returns what the reason of a log entry says about the group or node `name`.
 * @param {string} reason
 * @param {string} name
 */
export function placementOf(reason, name) {
  const [, stoppedOn, to] = /(?:goes (?:back )?(?:from (\S+) )?to|starts (?:again )?on) (\S+)$/.exec(reason) ?? [];
  const end = reason.lastIndexOf(`: ${name} `);
  return {
    stoppedOn,
    to,
    lostNode: /^(\S+) was lost:/.exec(reason)?.[1],
    isLost: reason === `${name} was lost`,
    isReleased: reason.endsWith(' is released'),
    cause: end > 0 ? reason.slice(0, end) : reason,
  };
}

/** Returns the loss of the quorum that a predicted stop names, if any. */
export const quorumLossOf = (why) => /because there is (no quorum[^(]*)/.exec(why)?.[1];

/** Rewords a predicted stop that the operator has requested. */
export const stopText = (text) =>
  text.replace(/, and then is stopped(, as somebody wants| on request)$/, ', and stays stopped until it is started');

/** Joins a resource and what it did: "service: it ended" becomes "service ended". */
export const smooth = (text) => text.replace(/^(\S+): it /, '$1 ');

/** Shortens a predicate for a table: "is online on a" becomes "online on a". */
export const withoutIs = (text) => text.replace(/^is /, '');

/** Replaces an event's references to its own node by that node's name. */
export const withOwnName = (text, name) => text.replace(/\bthis (node|machine)\b/g, () => name);

/** Returns whether a refusal comes from a version without dry runs. */
export const lacksDryRuns = (error) => error.message.startsWith('there is nothing to change at');
