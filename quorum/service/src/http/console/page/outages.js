// The cluster's history of outages, as `qctl history` reports it.

import { h } from './dom.js';
import { HOUR_MS, clip, clock, count, names, now, span } from './words.js';

/**
 * @typedef {object} Outage
 * @property {string} start
 * @property {number} length_ms
 * @property {boolean} is_bound
 * @property {'upper' | 'lower'} [bound]
 * @property {boolean} ongoing
 * @property {boolean} planned
 * @property {string} cause
 * @property {{name: string, ms: number}[]} phases
 *
 * @typedef {object} GroupHistory
 * @property {string} name
 * @property {number} availability In percent.
 * @property {number} period_s
 * @property {number} outages
 * @property {number} moves
 * @property {Outage[]} entries
 */

const DAY_MS = 24 * HOUR_MS;
const DAYS = 30;
const LISTED_MAX = 6;

/** Longest time between outages with the same cause that count as one incident. */
const TOGETHER_MS = 30_000;

/** @param {Outage} outage */
const startOf = (outage) => Date.parse(outage.start);

/** @param {Outage} outage */
const endOf = (outage) => (outage.ongoing ? now() : startOf(outage) + outage.length_ms);

/** @param {number} ms */
function duration(ms) {
  if (ms < 100) return `${ms} ms`;
  if (ms < 60_000) return `${(ms / 1000).toFixed(1)} s`;
  if (ms < HOUR_MS) return `${span(ms)} ${Math.floor(ms / 1000) % 60} s`;
  return `${(ms / HOUR_MS).toFixed(1)} h`;
}

/** @param {Outage} outage */
function lengthText(outage) {
  if (outage.ongoing) return 'still down';
  const bound = outage.bound === 'lower' ? 'at least ' : 'at most ';
  return `down ${outage.is_bound ? bound : ''}${duration(outage.length_ms)}`;
}

/**
 * Draws one bar for each 24 hours. Its height grows with the logarithm of the downtime.
 * @param {GroupHistory} history
 */
function chart({ entries, period_s, outages: total }) {
  // The history drops old entries, and their days must not look free of outages.
  const listed = entries.filter((one) => !one.planned).map(startOf);
  const knownFrom = listed.length < total ? Math.min(...listed) : now() - period_s * 1000;
  const bars = Array.from({ length: DAYS }, (_, index) => {
    const end = now() - (DAYS - 1 - index) * DAY_MS;
    const begin = end - DAY_MS;
    if (end < knownFrom) return h('div', { title: 'No record' });
    const outages = entries.filter((one) => startOf(one) <= end && endOf(one) > begin);
    const lengths = outages.map((one) => Math.min(end, endOf(one)) - Math.max(begin, startOf(one)));
    const ms = lengths.reduce((sum, length) => sum + length, 0);
    return h('div', {
      class: outages.every((one) => one.planned) ? 'good' : 'bad',
      style: { height: `${Math.round(25 + (75 * Math.log1p(ms / 100)) / Math.log1p(DAY_MS / 100))}%` },
      title: `24 hours from ${clock(begin)}: ${ms ? `down ${duration(ms)}` : 'no downtime'}`,
    });
  });
  return [
    h('div', { class: 'days', role: 'img', 'aria-label': 'Downtime by day' }, bars),
    h('div', { class: 'scale' }, h('span', {}, `${DAYS} days ago`), h('span', {}, 'now')),
  ];
}

/** @param {Outage} outage */
function outageLine(outage) {
  const phases = outage.phases.map(({ name, ms }) => `${name} ${duration(ms)}`).join(' · ');
  return h(
    'li',
    { class: outage.planned ? 'person' : 'bad' },
    h('time', { class: 'faint' }, clock(startOf(outage), { seconds: true })),
    h(
      'div',
      {},
      h('strong', {}, lengthText(outage)),
      outage.planned ? ', planned: ' : ': ',
      h('bdi', {}, clip(outage.cause, 300)),
      phases && h('p', { class: 'faint' }, phases),
    ),
  );
}

/**
 * Builds a group's availability, chart and latest outages.
 * @param {GroupHistory} history
 */
export function groupHistory(history) {
  const { name, availability, period_s, outages, moves, entries } = history;
  // Rounding must not turn a short outage into 100 %.
  const percent = availability < 100 ? Math.min(availability, 99.9999).toFixed(4) : '100';
  const latest = entries.toSorted((a, b) => startOf(b) - startOf(a)).slice(0, LISTED_MAX);
  return [
    h(
      'p',
      {},
      h('strong', {}, `${percent} % available`),
      ` in the last ${span(Math.max(1, period_s) * 1000)}; `,
      `${count(outages, 'outage')}, ${count(moves, 'planned move')}`,
    ),
    chart(history),
    h('ol', { class: 'events' }, latest.map(outageLine)),
    entries.length > LISTED_MAX &&
      h('p', { class: 'faint small' }, 'Earlier entries: ', h('code', {}, `qctl history ${name}`)),
  ];
}

/**
 * Builds a line about a group's last interruption, once that is over.
 * @param {GroupHistory} [history]
 */
export function lastOutage(history) {
  const last = history?.entries.at(-1);
  if (!last || last.ongoing) return false;
  return h('p', { class: 'faint small' }, `${clock(startOf(last))}, ${lengthText(last)}: ${clip(last.cause, 120)}`);
}

/**
 * Returns the unplanned outages of all groups, oldest first and merged by cause.
 * @param {GroupHistory[]} histories
 * @param {number} begin
 * @returns {{at: number, text: string}[]}
 */
export function incidentsSince(histories, begin) {
  const outages = histories
    .flatMap(({ name, entries }) => entries.map((one) => ({ name, one, at: startOf(one) })))
    .filter(({ one }) => !one.planned && endOf(one) > begin)
    .sort((a, b) => a.at - b.at);
  /** @type {{at: number, groups: Set<string>, longest: Outage}[]} */
  const incidents = [];
  /** @type {Map<string, (typeof incidents)[number]>} */
  const latest = new Map();
  for (const { name, one, at } of outages) {
    let incident = latest.get(one.cause);
    if (!incident || at - incident.at > TOGETHER_MS || incident.groups.has(name)) {
      incident = { at, groups: new Set(), longest: one };
      incidents.push(incident);
      latest.set(one.cause, incident);
    }
    incident.groups.add(name);
    const { longest } = incident;
    if (endOf(one) - at > endOf(longest) - startOf(longest)) incident.longest = one;
  }
  return incidents.map(({ at, groups, longest }) => ({
    at,
    text: `${names([...groups])} ${lengthText(longest)}: ${clip(longest.cause, 160)}`,
  }));
}
