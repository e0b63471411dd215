// What the next failure would do, by the planner that would handle it.

import { button, byId, fill, h } from './dom.js';
import { picture } from './feed.js';
import { configuredName, parentOf } from './standing.js';
import { withShortNames } from './witnesses.js';
import { clip, count, names, span, verb } from './words.js';

const SHOWN_MAX = 6;
let showsAll = false;

/** For each parent that would lose an instance but go on serving, the nodes of its other instances. */
function survivorsOf(fates) {
  const ofParents = Map.groupBy(
    fates.filter((fate) => parentOf(fate.group)),
    (fate) => configuredName(fate.group),
  );
  const survivors = [...ofParents]
    .filter(([, own]) => own.some((fate) => !fate.to))
    .map(([name, own]) => {
      const staying = parentOf(name).online.filter((node) => !own.some((fate) => fate.from === node));
      return [name, [...staying, ...own.map((fate) => fate.to).filter(Boolean)].sort()];
    });
  return new Map(survivors.filter(([, nodes]) => nodes.length));
}

/** The fates of the groups whose service would end. */
function outagesOf(fates) {
  const survivors = survivorsOf(fates);
  return fates.filter((fate) => !fate.to && !survivors.has(configuredName(fate.group)));
}

const isHarmful = ({ fates }) => outagesOf(fates).length > 0;

const isOnlyNetwork = (plan) =>
  plan.kind === 'network' && picture.plans.filter((one) => one.kind === 'network').length === 1;

/** What even a healthy cluster cannot survive is a limit of its layout. It needs no attention, so it is not amber. */
const isByDesign = (plan) => isOnlyNetwork(plan) || picture.status.healthy;

export function showFailures() {
  const { plans, plannedPosition } = picture;
  // Of a long list the failures that would stop something come first.
  const sorted = plans.length > SHOWN_MAX ? plans.toSorted((a, b) => isHarmful(b) - isHarmful(a)) : plans;
  const toggle = () => {
    showsAll = !showsAll;
    showFailures();
  };
  byId('failure-list').ariaBusy = String(plannedPosition !== picture.status.position);
  if (!picture.status.owner) {
    fill(byId('failure-list'), h('p', { class: 'faint' }, 'Nothing can fail over until the cluster has a quorum.'));
    return;
  }
  fill(
    byId('failure-list'),
    plans.length
      ? h('dl', {}, (showsAll ? sorted : sorted.slice(0, SHOWN_MAX)).map(row))
      : h('p', { class: 'faint' }, 'Computing…'),
    plans.length > SHOWN_MAX &&
      button(showsAll ? 'Show fewer' : `Show all ${plans.length}`, toggle, { 'data-key': 'more' }),
  );
}

function row(plan) {
  const disk = picture.status.disks?.list.length > 1 ? 'a quorum disk fails' : 'the quorum disk fails';
  const network = isOnlyNetwork(plan) ? 'the only network fails' : `network ${plan.name} fails`;
  const what = { node: `${plan.name} fails`, network, disk }[plan.kind];
  return h(
    'div',
    { class: isHarmful(plan) ? (isByDesign(plan) ? 'idle' : 'warn') : 'good', 'data-key': plan.path },
    h('dt', { class: 'marked' }, `If ${what}`),
    h('dd', {}, plan.fates.length ? outcomes(plan.fates) : h('span', { class: 'faint' }, unharmed(plan))),
  );
}

function unharmed(plan) {
  if (plan.kind !== 'disk') return 'no group is affected';
  return picture.status.disks?.may_fail > 0
    ? 'nothing changes: a majority remains'
    : 'groups keep running; nothing new starts or fails over';
}

function outcomes(fates) {
  const namesOf = (some) => names(some.map((fate) => fate.group));
  const stopped = Map.groupBy(outagesOf(fates), (fate) => fate.why);
  const moved = Map.groupBy(
    fates.filter((fate) => fate.to),
    (fate) => fate.to,
  );
  const waiting = new Set(picture.status.groups.filter(({ state }) => state === 'waiting').map(({ name }) => name));
  const goDown = (some) =>
    some.every((fate) => waiting.has(fate.group)) ? verb(some, 'stays down', 'stay down') : verb(some, 'stops', 'stop');
  const stops = [...stopped].map(([why, some]) =>
    h(
      'p',
      { class: 'toned' },
      `${namesOf(some)} ${goDown(some)}`,
      why && `: ${verb(some, 'it', 'each')} ${clip(withShortNames(why), 160)}`,
    ),
  );
  const moves = [...moved].map(([to, some]) => {
    const after = Math.max(...some.map((fate) => fate.after_ms ?? 0));
    const needsPower = some.some((fate) => picture.status.fencing?.[fate.group]?.method === 'power');
    const powerTime = needsPower ? ' plus the time to power off' : '';
    return h(
      'p',
      {},
      `${namesOf(some)} ${verb(some, 'starts', 'start')} on ${to}`,
      after > 0 && [' ', h('time', { class: 'faint' }, `after about ${span(after)}${powerTime}`)],
    );
  });
  const continues = [...survivorsOf(fates)].map(([name, nodes]) => h('p', {}, `${name} continues on ${names(nodes)}`));
  const lines = [...stops, ...moves, ...continues];
  const affected = count(new Set(fates.map((fate) => configuredName(fate.group))).size, 'group');
  return lines.length > 4 ? [...lines.slice(0, 3), h('p', { class: 'faint' }, `${affected} in all`)] : lines;
}
