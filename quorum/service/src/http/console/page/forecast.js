// The dry run of a change, as one sentence: "web pauses for about 40 ms; db is not affected."

import { stopText } from './sentences.js';
import { picture } from './feed.js';
import { configuredName, configuredNames } from './standing.js';
import { capital, fullStop, names, span, verb } from './words.js';

const SPELLED_MAX = 3;

/** `effect` says what the change means where no group starts or stops. */
export function forecast({ changed, actions }, effect, subject) {
  if (!changed) return 'Nothing would change.';
  const parts = [effect, ...actions.slice(0, SPELLED_MAX).map(inWords)];
  const more = actions.slice(SPELLED_MAX).map((action) => action.group);
  if (more.length) parts.push(`${names(more)} ${verb(more, 'is', 'are')} affected too`);
  const touched = new Set([subject, ...actions.map((action) => action.group)].map(configuredName));
  const others = configuredNames(picture.status).filter((name) => !touched.has(name));
  if (others.length > SPELLED_MAX) parts.push(`the other ${others.length} groups are not affected`);
  else if (others.length) parts.push(`${names(others)} ${verb(others, 'is', 'are')} not affected`);
  return fullStop(capital(parts.filter(Boolean).join('; ') || 'no group starts or stops'));
}

/** The length of a pause is estimated only from what this group has taken before. */
function inWords({ action, group, text }) {
  if (action === 'stop') return stopText(text);
  if (action !== 'move') return text;
  const { startMs, stopMs } = picture.history.of(group);
  if (startMs >= 0 && stopMs >= 0) return `${text} and pauses for about ${span(startMs + stopMs)}`;
  const known = startMs ?? stopMs;
  return `${text} and pauses ${known >= 0 ? `for about ${span(known)} or more` : 'until it has started there'}`;
}
