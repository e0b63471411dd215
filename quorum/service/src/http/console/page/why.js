// The dialog that explains a group, a machine or the quorum disk, as `qctl why` does.

import { actionButton } from './actions.js';
import { groupDetails, resetDetails } from './details.js';
import { button, byId, commandLine, fill, h } from './dom.js';
import { eventLine } from './events.js';
import { isStale, picture } from './feed.js';
import { verbsOf } from './groups.js';
import { faultOf, groupNamed } from './standing.js';
import { staleNotice } from './verdict.js';

const SHOWN_MAX = 12;

/** The cause of an event is among this many before it. */
const BEFORE_MAX = 40;
const CAUSES = ['node-lost', 'node-joined', 'suspected', 'node-fenced'];
const OF_DISK = [
  'suspected',
  'disk-held',
  'disk-exposed',
  'disk-ended',
  'epoch',
  'gives-way',
  'node-fenced',
  'quorum-disk',
];

const dialog = byId('why');
let subject, showsEvents;

/** Opens it for `{group}`, `{node}` or `{disk: true}`. */
export function openWhy(about) {
  subject = about;
  // A running group's events would only push its history out of view.
  const group = groupNamed(about.group);
  showsEvents = group?.state !== 'online' || Boolean(faultOf(group));
  resetDetails();
  dialog.replaceChildren();
  dialog.showModal();
  showWhy();
  byId('why-title').focus();
}

export function showWhy() {
  if (!dialog.open) return;
  const name = subject.group ?? subject.node ?? 'disk';
  const group = groupNamed(subject.group);
  const events = subject.disk ? picture.history.events.filter((event) => OF_DISK.includes(event.kind)) : because(name);
  const plain = { class: '' };
  const toggle = () => {
    showsEvents = !showsEvents;
    showWhy();
  };
  fill(
    dialog,
    h(
      'div',
      {},
      h('h2', { id: 'why-title', tabindex: '-1' }, subject.disk ? 'The quorum disk' : name),
      isStale() && h('p', { class: 'note unknown', role: 'alert', 'data-key': 'stale' }, staleNotice()),
      group ? groupDetails(group, showWhy) : h('p', { class: 'note' }, ofOther()),
      h(
        'div',
        { 'data-key': 'events' },
        h(
          'div',
          { class: 'title' },
          h('h3', {}, `Events on ${picture.status.seen_by}`),
          button(showsEvents ? 'Hide' : 'Show', toggle, {
            class: 'quiet small',
            'data-key': 'toggle',
            'aria-expanded': String(showsEvents),
          }),
        ),
        showsEvents && h('ul', { class: 'events' }, events.slice(-SHOWN_MAX).map(eventLine)),
      ),
      showsEvents && commandLine(`qctl why ${name}`),
      h(
        'div',
        { class: 'buttons', 'data-key': 'buttons' },
        group && faultOf(group) && group.state === 'online' && actionButton('clear', name, plain),
        group?.state === 'online' && actionButton('restart', name, plain),
        group && verbsOf(group).map((verb) => actionButton(verb, name, plain)),
        button('Close', () => dialog.close(), plain),
      ),
    ),
  );
}

function ofOther() {
  const { owner, nodes } = picture.status;
  if (subject.disk) return owner ? `It is held by ${owner}.` : 'This machine knows of no owner.';
  const node = nodes.find((one) => one.name === subject.node);
  if (!node) return 'It no longer exists.';
  const owns = node.owner ? ', and owns the quorum disk' : '';
  return `${node.name} is ${node.state}${owns}. Addresses: ${node.addresses.join(', ')}`;
}

/** The last events about a name, and what happened shortly before to the machines that they concern. */
function because(name) {
  const { events } = picture.history;
  const places = events.flatMap((event, place) => (event.of.includes(name) ? [place] : [])).slice(-SHOWN_MAX);
  const chosen = new Set(places.map((place) => events[place]));
  for (const place of places) {
    const concerned = [...events[place].of, ...(events[place].details?.nodes ?? [])];
    const isCause = (event) => CAUSES.includes(event.kind) && event.of.some((node) => concerned.includes(node));
    const causes = events.slice(Math.max(0, place - BEFORE_MAX), place).filter(isCause);
    // The last one of each kind, since a machine may have come and gone many times.
    for (const cause of new Map(causes.map((event) => [event.kind, event])).values()) chosen.add(cause);
  }
  return [...chosen].sort((a, b) => a.number - b.number);
}
