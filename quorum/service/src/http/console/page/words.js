// Numbers, times and lists as people read them. Times are the node's, shown in the browser's time zone.

const format = (options) => new Intl.DateTimeFormat('en-GB', { hourCycle: 'h23', ...options });
const MINUTE = format({ hour: '2-digit', minute: '2-digit' });
const SECOND = format({ hour: '2-digit', minute: '2-digit', second: '2-digit' });
const DAY = format({ day: 'numeric', month: 'short' });

export const HOUR_MS = 3_600_000;

/** How far the node's clock is ahead of the browser's. */
let ahead = 0;

export const setNodeTime = (time) => (ahead = time - Date.now());
export const now = () => Date.now() + ahead;
export const hourAndMinute = (time) => MINUTE.format(time);

/** A time of day, with its date unless it is recent. */
export function clock(time, { seconds = false } = {}) {
  const day = Math.abs(now() - time) > 12 * HOUR_MS ? `${DAY.format(time)} ` : '';
  return day + (seconds ? SECOND : MINUTE).format(time);
}

export function span(ms) {
  if (ms < 1000) return `${Math.max(1, Number(ms.toPrecision(1)))} ms`;
  if (ms < 60_000) return `${Math.round(ms / 1000)} s`;
  if (ms < HOUR_MS) return `${Math.floor(ms / 60_000)} min`;
  if (ms < 48 * HOUR_MS) return `${Math.floor(ms / HOUR_MS)} h`;
  return `${Math.floor(ms / 24 / HOUR_MS)} days`;
}

export const gibibytes = (bytes) => (bytes / 2 ** 30).toFixed(bytes < 10 * 2 ** 30 ? 1 : 0);
export const count = (number, noun) => `${number} ${noun}${number === 1 ? '' : 's'}`;
export const verb = (list, one, many) => (list.length === 1 ? one : many);
export const clip = (text, most) => (text.length > most ? `${text.slice(0, most - 1)}…` : text);
/** A reason without the log or the output that it quotes, which begins on its second line. */
export const withoutLog = (text) => text.trimEnd().replace(/(?:; [^;\n]*)?:?\n.*/s, '…');
export const fullStop = (text) => (/[.…?!]$/.test(text) ? text : `${text}.`);

/** Shortens a predicate for a table: "is online on a" becomes "online on a". */
export const withoutIs = (text) => text.replace(/^is /, '');

/** Begins a sentence of the service with a capital, unless it begins with a name. */
export const capital = (text) =>
  text.replace(/^(the|this|no|nobody|there|it|on|one) /, (word) => word[0].toUpperCase() + word.slice(1));

/** "a", "a and b", "a, b and 7 more". */
export function names(all, most = 3) {
  const parts = all.length > most ? [...all.slice(0, most - 1), `${all.length - most + 1} more`] : all;
  return parts.length > 1 ? `${parts.slice(0, -1).join(', ')} and ${parts.at(-1)}` : (parts[0] ?? '');
}

/** One word of a shell command. */
export const quoted = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Splits a message into its statement and the details after it, such as an error of the system. */
export function statementAndDetails(text) {
  const [, statement, details = ''] = /^(.*?)(?:(?:[:;]|, so) (.*))?$/s.exec(text);
  return [statement, details];
}
