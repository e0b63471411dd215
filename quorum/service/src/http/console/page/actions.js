// The dialog of every change: its plan and its command first, then its progress, then its result.

import { get, post } from './api.js';
import { button, byId, commandLine, fill, h } from './dom.js';
import { isStale, picture, refresh } from './feed.js';
import { forecast } from './forecast.js';
import { faultOf, groupNamed, mayOperate } from './standing.js';
import { addTask } from './tasks.js';
import { staleNotice } from './verdict.js';
import { capital, fullStop, quoted } from './words.js';

/** As long as `qctl` waits for a change. */
const WAIT_MS = 90_000;
const PROGRESS_MS = 500;

/** The exit codes of a change that is refused, as opposed to one that could not be planned. */
const REFUSED = [1, 105, 107];

const ofGroup = (label, verb, effect) => ({
  label,
  effect,
  isOfGroup: true,
  path: (name) => `/groups/${name}/${verb}`,
  words: (name) => ['group', verb, name],
});
const ofNode = (label, verb, effect) => ({
  label,
  effect,
  path: (name) => `/nodes/${name}/${verb}`,
  words: (name) => ['node', verb, name],
});

const VERBS = {
  start: ofGroup('Start', 'start'),
  stop: ofGroup('Stop', 'stop', (name) => `${name} stays stopped until it is started`),
  restart: ofGroup('Restart', 'restart'),
  move: ofGroup('Move', 'move'),
  hold: ofGroup('Hold', 'hold', (name) => `${name} is not checked, restarted or moved until the hold is ended`),
  unhold: ofGroup('Unhold', 'unhold', (name) => `the cluster manages ${name} again`),
  clear: {
    ...ofGroup('Retry', 'clear', (name, resource) => `the failures of ${name}.${resource} are cleared`),
    path: (name, resource) => `/resources/${name}/${resource}/clear`,
    words: (name, resource) => ['resource', 'clear', `${name}.${resource}`],
  },
  pause: ofNode('Pause', 'pause', (name) => `${name} gets no groups until it is resumed`),
  resume: ofNode('Resume', 'resume', (name) => `${name} can run groups again`),
  'clear-node': ofNode('Clear', 'clear', (name) => `groups no longer avoid ${name}`),
  'start-cluster': { label: 'Start', path: () => '/cluster/start', words: () => ['cluster', 'start'] },
  'unhold-cluster': {
    label: 'Unhold',
    effect: () => 'the cluster manages its groups again',
    path: () => '/cluster/unhold',
    words: () => ['cluster', 'unhold'],
  },
};

const [dialog, to, reason, confirm, close] = ['', '-to', '-reason', '-confirm', '-close'].map((id) =>
  byId(`action${id}`),
);

/** The change that the dialog shows. Answers that arrive for an earlier one change only that. */
let current;

/** The button for a change; none for a viewer who may not make it. */
export function actionButton(verb, name, attributes = {}) {
  const { label, isOfGroup } = VERBS[verb];
  const open = () => openAction(verb, name);
  return (
    mayOperate(isOfGroup ? name : undefined) && button(label, open, { 'aria-label': `${label} ${name}`, ...attributes })
  );
}

export function openAction(verb, name) {
  const group = VERBS[verb].isOfGroup ? groupNamed(name) : undefined;
  current = { ...VERBS[verb], name, resource: group && faultOf(group), isMove: verb === 'move' };
  current.title = `${current.label} ${name ?? 'the cluster'}`;
  if (current.isMove) {
    const others = picture.status.nodes.map((node) => node.name).filter((node) => node !== group.node);
    const option = (node) =>
      h(
        'option',
        { value: node, selected: node === group.next },
        node,
        group.obstacles[node] && ` (${group.obstacles[node]})`,
      );
    to.replaceChildren(...others.map(option));
  }
  open();
  (current.isMove ? to : reason).focus();
}

/** Shows the plan of an edit. `back` returns to its form. */
export function openEdit({ group, path, words, ...edit }, back) {
  current = { ...edit, name: group, path: () => path, words: () => words, back, isEdit: true };
  open();
  // The Enter that submitted the form must not also confirm the plan when the key repeats.
  byId('action-title').focus();
}

function open() {
  byId('action-where').hidden = !current.isMove;
  reason.value = '';
  byId('why').close();
  showAction(true);
  dialog.showModal();
}

const targetOf = (change) => (change.isMove && to.value ? { to: to.value } : {});
const bodyOf = (change) => change.body ?? targetOf(change);

/** Asks what the change would do. The plan is made anew whenever the cluster or the destination changes. */
async function plan(change) {
  const [status, target] = [picture.status, to.value];
  if (change.isPlanning || (change.plannedFor === status && change.target === target)) return;
  change.isPlanning = true;
  try {
    const answer = await post(`/dry-run${change.path(change.name, change.resource)}`, bodyOf(change));
    const effect = change.effect?.(change.name, change.resource);
    change.plan = { tone: 'unknown', lines: [forecast(answer, effect)], remarks: answer.remarks };
    change.token = answer.premise?.token;
    if (change.isEdit) change.plan.differences = answer.changes;
  } catch (error) {
    const isRefused = REFUSED.includes(error.code) || [403, 413].includes(error.status);
    change.plan = isRefused
      ? { ...refusal('Refused', error), isRefused }
      : { tone: 'warn', lines: [`There is no plan: ${error.message}.`], isRefused: change.isEdit };
  }
  Object.assign(change, { isPlanning: false, plannedFor: status, target });
  showAction();
}

const refusal = (word, { message, next }) => ({
  tone: 'bad',
  lines: [fullStop(`${word}: ${message}`), next && `Next: ${next}`],
});

async function carryOut(change) {
  const waiter = `console-${Math.random().toString(36).slice(2)}`;
  const body = { ...bodyOf(change), reason: reason.value.trim(), waiter, if: change.token };
  change.isSent = true;
  addTask(change);
  showAction();
  close.focus();
  const progress = setInterval(async () => {
    change.waitsFor = (await get(`/waiting?by=${waiter}`, PROGRESS_MS).catch(() => null))?.waits_for;
  }, PROGRESS_MS);
  try {
    const { changed, result, remarks = [] } = await post(change.path(change.name, change.resource), body, WAIT_MS);
    const word = changed ? 'Done' : 'Unchanged';
    change.result = { tone: 'good', lines: [fullStop(result ? `${word}: ${result}` : word)], remarks };
  } catch (error) {
    const word =
      { none: 'Refused', done: 'The change is made, but' }[error.outcome] ??
      'It is not known whether the change was made';
    change.result = { ...refusal(word, error), isRefused: error.outcome === 'none' };
  }
  clearInterval(progress);
  // A failure must not go unseen because its dialog was closed meanwhile.
  if (change.result.tone === 'bad' && !dialog.open && current === change && picture.status) dialog.showModal();
  refresh();
  showAction();
}

function difference({ op, key, from, to }) {
  const sign = { add: '+', change: '~', remove: '−' }[op];
  const name = key.replace(/^groups\/([^/]+)(?:\/resources\/([^/]+))?\/?(?:parameters\/)?/, (_, group, resource) =>
    resource ? `${group}.${resource} ` : `${group} `,
  );
  const was = from != null && h('span', { class: 'faint' }, ` (was ${from})`);
  return h('li', {}, h('code', {}, `${sign} ${name}`, to != null && ` = ${to}`, was));
}

const remark = (text) => h('p', { class: 'output warn toned' }, capital(text));

const note = ({ tone, lines, remarks = [], differences }) =>
  h(
    'div',
    { class: `note ${tone}` },
    lines.filter(Boolean).map((line) => h('p', { class: 'output' }, capital(line))),
    remarks.map(remark),
    differences?.length > 0 && h('ul', { class: 'differences' }, differences.map(difference)),
  );

export function showAction(isOpening = false) {
  if (!dialog.open && !isOpening) return;
  const change = current;
  if (!change.isSent) plan(change);
  const planned = change.target === to.value || change.isSent ? change.plan : undefined;
  const words = [...change.words(change.name, change.resource), ...Object.values(targetOf(change))];
  const why = reason.value.trim();
  const optionsEnd = words.includes('--') ? words.indexOf('--') : words.length;
  if (why) words.splice(optionsEnd, 0, ...(why.startsWith('-') ? [`--reason=${why}`] : ['--reason', why]));
  const { title } = change;
  byId('action-warning').hidden = !change.isEdit || Boolean(change.isRemoval || change.isSent);
  byId('action-back').hidden = !change.isEdit || Boolean(change.isSent && !change.result?.isRefused);
  confirm.classList.toggle('bad', Boolean(change.isRemoval));
  fill(byId('action-title'), title);
  byId('action-stale').hidden = !isStale();
  fill(byId('action-stale'), isStale() && staleNotice());
  fill(byId('action-plan'), note(planned ?? { tone: 'idle', lines: ['Planning…'] }));
  fill(byId('action-command'), commandLine(`qctl ${words.map(quoted).join(' ')}`));
  fill(
    byId('action-progress'),
    change.result
      ? note(change.result)
      : change.isSent && [
          h('progress', { 'aria-label': title }),
          h(
            'p',
            {},
            change.waitsFor ? `Waiting for ${change.waitsFor}` : 'Sent. The change continues if you close this.',
          ),
        ],
  );
  fill(confirm, title);
  fill(close, change.isSent ? 'Close' : 'Cancel');
  confirm.hidden = to.disabled = reason.disabled = Boolean(change.isSent);
  confirm.disabled = !planned || Boolean(planned.isRefused) || isStale();
}

for (const control of [to, reason]) control.addEventListener('input', () => showAction());
close.addEventListener('click', () => dialog.close());
byId('action-back').addEventListener('click', () => {
  dialog.close();
  current.back();
});
byId('action-form').addEventListener('submit', (event) => {
  event.preventDefault();
  if (!confirm.disabled && !current.isSent) carryOut(current);
});
