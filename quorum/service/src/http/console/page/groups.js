// The list of groups, with its search and filters. Groups in trouble come first, and only one page of rows is built.
// A parent has one row, which contains those of its instances.

import { actionButton } from './actions.js';
import { outline } from './definition.js';
import { button, byId, fill, h } from './dom.js';
import { picture } from './feed.js';
import { lastOutage } from './outages.js';
import { hasCard } from './problems.js';
import { conditionTone, configuredName, downSince, factsOf, faultOf, parentOf, toneOf } from './standing.js';
import { openWhy } from './why.js';
import { clip, clock, count, statementAndDetails, withoutIs, withoutLog } from './words.js';

const PAGE = 25;
const RANK = { bad: 0, warn: 1, good: 2, idle: 2 };
const collator = new Intl.Collator('en', { numeric: true });
const [search, machine, state] = ['search', 'machine-filter', 'state-filter'].map(byId);

let shownMax = PAGE;
let sorted = { status: null, entries: [] };
/** The parents that show all their instances. */
const expanded = new Set();

function filterChanged() {
  shownMax = PAGE;
  showGroups();
}
for (const control of [search, machine, state]) control.addEventListener('input', filterChanged);

document.addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.ctrlKey || event.metaKey || event.target.closest('input, select, dialog')) return;
  event.preventDefault();
  search.focus();
});

/** Shows the groups of one machine. */
export function showOnly(node) {
  [search.value, machine.value, state.value] = ['', node, ''];
  filterChanged();
  machine.focus();
}

export function showGroups() {
  const { status } = picture;
  if (sorted.status !== status) {
    const order = (a, b) => RANK[entryTone(a)] - RANK[entryTone(b)] || collator.compare(a.name, b.name);
    sorted = { status, entries: entriesOf(status).sort(order) };
  }
  fill(
    machine,
    h('option', { value: '' }, 'Any machine'),
    status.nodes.map(({ name }) => h('option', { value: name, 'data-key': name }, name)),
  );
  const matches = filter();
  const isFiltered = [search, machine, state].some((control) => control.value);
  const found = sorted.entries.filter(({ members }) => !isFiltered || members.some(matches));
  const all = sorted.entries.length;
  const rowOf = (entry) => (entry.parent ? parentRow(entry, isFiltered && matches) : row(entry.members[0]));
  fill(byId('group-count'), found.length === all ? String(all) : `${found.length} of ${all}`);
  fill(byId('group-list'), found.slice(0, shownMax).map(rowOf));
  fill(byId('group-rest'), rest(found.length, all));
}

/** One entry for each configured group. Its members are its instances, or only itself. */
function entriesOf({ groups, parents = {} }) {
  const members = new Map(Object.keys(parents).map((name) => [name, []]));
  for (const group of groups) {
    const name = configuredName(group.name);
    members.set(name, [...(members.get(name) ?? []), group]);
  }
  return [...members].map(([name, own]) => ({ name, members: own, parent: parentOf(name) }));
}

/** The worst colour of a parent and its members. */
function entryTone({ name, members, parent }) {
  const tones = [conditionTone(name), ...members.map(toneOf)];
  return ['bad', 'warn', 'good'].find((tone) => tones.includes(tone)) ?? (parent?.wanted ? 'warn' : 'idle');
}

function filter() {
  const [words, onNode, inState] = [search.value.trim().toLowerCase(), machine.value, state.value];
  const hasState = { '': () => true, held: (group) => group.held, trouble: (group) => RANK[toneOf(group)] < RANK.good };
  return (group) =>
    (!words || `${group.name} ${outline(group)}`.toLowerCase().includes(words)) &&
    (!onNode || group.node === onNode) &&
    (hasState[inState]?.(group) ?? group.state === inState);
}

function rest(found, all) {
  if (!all)
    return h(
      'p',
      { class: 'faint' },
      'There is no group yet. The first one: ',
      h('code', {}, 'qctl group create web -- COMMAND'),
    );
  if (!found)
    return h(
      'p',
      { class: 'faint' },
      'No group matches. ',
      button('Show all', () => showOnly('')),
    );
  const more = () => {
    shownMax += 4 * PAGE;
    showGroups();
  };
  return (
    found > shownMax && button(`Show more (${count(found - shownMax, 'group')} left)`, more, { 'data-key': 'more' })
  );
}

/** Lists the instances that match the filter, or without one those that differ from their parent. */
function parentRow(entry, matches) {
  const { name, members, parent } = entry;
  const tone = entryTone(entry);
  const standsOut = (one) => one.held || toneOf(one) !== (parent.wanted ? 'good' : 'idle');
  const isExpanded = expanded.has(name);
  const listed = isExpanded ? members : members.filter(matches || standsOut);
  const toggle = () => {
    if (!expanded.delete(name)) expanded.add(name);
    showGroups();
  };
  const instances = count(members.length, 'instance');
  return h(
    'li',
    { class: tone, 'data-key': name },
    nameCell(name, members[0], members.length > 0 && members.every((one) => one.held)),
    h('div', {}, h('p', { class: RANK[tone] < RANK.good && 'toned' }, withoutIs(parent.why))),
    h(
      'div',
      { class: 'controls small' },
      button(instances, toggle, {
        'data-key': 'instances',
        'aria-label': `${instances} of ${name}`,
        'aria-expanded': String(isExpanded),
      }),
      (parent.wanted ? ['restart', 'stop'] : ['start']).map((verb) => actionButton(verb, name)),
    ),
    listed.length > 0 && h('ul', { 'aria-label': `Instances of ${name}` }, listed.map(row)),
  );
}

/** `outlined` is the group whose resources are named, if any. */
const nameCell = (name, outlined, isHeld) =>
  h(
    'div',
    { class: 'marked' },
    h('h3', {}, name, ' ', isHeld && h('span', { class: 'tag' }, 'held')),
    outlined && h('p', { class: 'faint small' }, h('code', {}, clip(outline(outlined), 60))),
  );

function row(group) {
  const { name } = group;
  const tone = toneOf(group);
  const since = downSince(group);
  const whole = withoutIs(group.why);
  const state = hasCard(name) ? statementAndDetails(whole)[0] : withoutLog(whole);
  const how =
    group.wanted || group.state !== 'stopped' || Object.hasOwn(group.obstacles, name.split('@')[1])
      ? state
      : 'stopped on purpose';
  return h(
    'li',
    { class: tone, 'data-key': name },
    nameCell(name, !parentOf(name) && group, group.held),
    h(
      'div',
      {},
      h(
        'p',
        {},
        h('span', { class: RANK[tone] < RANK.good && 'toned' }, clip(how, 200)),
        ' ',
        since && h('time', { class: 'faint' }, `· down since ${clock(since)}`),
      ),
      picture.copies.filter((copy) => copy.group === name).map(copyLine),
      lastOutage(picture.outages?.find((one) => one.name === name)),
    ),
    h(
      'div',
      { class: 'controls small' },
      button('Details', () => openWhy({ group: name }), { 'aria-label': `Details: ${name}` }),
      verbsOf(group).map((verb) => actionButton(verb, name)),
    ),
  );
}

export function copyLine(copy) {
  const follows = copy.asynchronous && copy.lag_bytes != null;
  const facts = [
    follows ? 'asynchronous' : copy.state.replace('-', ' '),
    copy.primary && 'primary',
    copy.timeline != null && `timeline ${copy.timeline}`,
    copy.lag_bytes != null && `${Math.ceil(copy.lag_bytes / 1000)} kB behind`,
    copy.percent != null && `${copy.percent} %`,
  ];
  const remarks = new Set([copy.why, ...(copy.faults ?? []), ...(copy.warnings ?? [])].filter(Boolean));
  const text = [facts.filter(Boolean).join(', '), ...remarks].join('; ');
  return h('p', { class: 'faint small' }, `copy on ${copy.node}: ${clip(text, 300)}`);
}

/** What can be done with a group as it stands. */
export function verbsOf(group) {
  // Starting a group does not retry a resource that the cluster has left failed.
  const retry = !factsOf(group).failure && faultOf(group) ? 'clear' : 'start';
  const move = parentOf(group.name)?.instances !== 'all' && 'move';
  const first = !group.wanted ? 'start' : group.state === 'failed' ? retry : move;
  return [first, group.wanted && 'stop', group.held && !picture.status.hold ? 'unhold' : 'hold'].filter(Boolean);
}
