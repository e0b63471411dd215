// Recovers facts from sentences. No other script may depend on the service's wording.
//
// The reason of a log entry and of a predicted stop is only a sentence, because those formats are stored or released.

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
