// The service's plan of a change, as one sentence: "web moves from a to b; no other group starts or stops."

import { picture } from './feed.js';
import { capital, fullStop, names, span, verb } from './words.js';

const SPELLED_MAX = 3;

/** `effect` says what the change means apart from starts and stops. */
export function forecast({ changed, actions }, effect) {
  if (!changed) return 'Nothing would change.';
  const parts = [effect, ...actions.slice(0, SPELLED_MAX).map(inWords)];
  const more = [...new Set(actions.slice(SPELLED_MAX).map((action) => action.group))];
  if (more.length) parts.push(`${names(more)} ${verb(more, 'is', 'are')} affected too`);
  else parts.push(`nothing ${actions.length ? 'else ' : ''}stops or starts`);
  return fullStop(capital(parts.filter(Boolean).join('; ')));
}

function inWords({ action, group, text }) {
  const outages = picture.outages?.find(({ name }) => name === group)?.entries;
  const last = action === 'move' && outages?.findLast(({ kind, ongoing }) => kind === 'move' && !ongoing);
  return last ? `${text} (its last move took ${span(last.length_ms)})` : text;
}
