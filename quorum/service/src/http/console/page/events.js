// The latest events of the node that answers.

import { byId, fill, h } from './dom.js';
import { picture } from './feed.js';
import { withShortNames } from './witnesses.js';
import { clip, clock } from './words.js';

const SHOWN_MAX = 60;

/** Steps of the protocol, and of single resources, that say nothing new beside the events around them. */
const MINOR = ['regroup', 'membership', 'epoch', 'network', 'resource-online', 'resource-offline'];
const ALARMING = /lost|failed|fenced|hung|trouble|contradiction|exposed|twin|resource-left/;

const FILTERS = {
  main: (event) => !MINOR.includes(event.kind),
  people: (event) => event.isPerson,
  all: () => true,
};

byId('event-filter').addEventListener('input', showEvents);

export function showEvents() {
  const events = picture.history.events.filter(FILTERS[byId('event-filter').value]).slice(-SHOWN_MAX).reverse();
  fill(byId('events-title'), 'Events on ', h('span', { class: 'name' }, picture.status.seen_by));
  fill(byId('event-list'), events.length ? events.map(eventLine) : h('li', { class: 'faint' }, 'None.'));
}

/** Names the node that wrote an event, since the page can switch nodes. An operator's words stay as typed. */
function textOf({ text, isPerson }) {
  if (isPerson) return text;
  return withShortNames(text).replace(/\bthis (node|machine)\b/g, () => picture.status.seen_by);
}

export function eventLine(event) {
  const tone = event.isPerson ? 'person' : ALARMING.test(event.kind) ? 'bad' : event.by === 'failover' && 'warn';
  return h(
    'li',
    { class: tone, 'data-key': `event ${event.number}` },
    h(
      'time',
      { class: 'faint', datetime: event.time, title: event.time },
      clock(Date.parse(event.time), { seconds: true }),
    ),
    h('bdi', { class: 'output' }, clip(textOf(event), 600)),
  );
}
