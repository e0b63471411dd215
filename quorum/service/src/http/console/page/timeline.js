// The outages of the last day, as marks on a line and in words.

import { byId, fill, h } from './dom.js';
import { picture } from './feed.js';
import { incidentsSince } from './outages.js';
import { HOUR_MS, clock, count, hourAndMinute, now } from './words.js';

const DAY_MS = 24 * HOUR_MS;
const LISTED_MAX = 4;

export function showTimeline() {
  const begin = now() - DAY_MS;
  const share = (time) => `${Math.min(100, (100 * Math.max(0, time - begin)) / DAY_MS).toFixed(2)}%`;
  const outages = picture.outages ?? [];
  const incidents = incidentsSince(outages, begin);
  const known = now() - 1000 * Math.max(0, ...outages.map((one) => one.period_s));
  const quarters = [0, 1, 2, 3].map((quarter) => begin + (quarter * DAY_MS) / 4);
  const mark = (one) =>
    h('div', { class: 'failover bad', style: { left: share(one.at) }, title: `${clock(one.at)} ${one.text}` });
  const line = (one) =>
    h(
      'li',
      { class: 'bad' },
      h('time', { class: 'faint' }, clock(one.at, { seconds: true })),
      h('bdi', {}, one.text),
    );
  const earlier = incidents.length - LISTED_MAX;
  fill(
    byId('timeline'),
    h(
      'div',
      { class: 'track', role: 'img', 'aria-label': `${count(incidents.length, 'outage')} in the last 24 hours` },
      known > begin && h('div', { class: 'before', style: { width: share(known) } }),
      quarters.slice(1).map((time) => h('div', { class: 'tick', style: { left: share(time) } })),
      incidents.slice(-200).map(mark),
    ),
    h(
      'div',
      { class: 'scale', 'aria-hidden': 'true' },
      quarters.map((time) => h('span', {}, hourAndMinute(time))),
      h('span', {}, 'now'),
    ),
    h('ol', { class: 'events' }, incidents.slice(-LISTED_MAX).reverse().map(line)),
    h(
      'p',
      { class: 'faint small' },
      !incidents.length && (picture.outages ? 'No outage. ' : `${picture.outagesError ?? 'Loading…'} `),
      earlier > 0 && `${count(earlier, 'earlier outage')}. `,
      known > begin && `The record begins at ${clock(known)}.`,
    ),
  );
}
