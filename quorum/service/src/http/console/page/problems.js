// The service's conditions, and the maintenance that an operator has yet to end. Each card has one next step.

import { openAction } from './actions.js';
import { button, byId, copyButton, fill, h } from './dom.js';
import { picture } from './feed.js';
import { SEVERITY_TONES, configuredName, groupNamed, mayOperate, parentOf } from './standing.js';
import { openWhy } from './why.js';
import { withShortNames } from './witnesses.js';
import { capital, clip, clock, count, fullStop, now, span, statementAndDetails, withoutLog } from './words.js';

const SHOWN_MAX = 3;

let shown = [];

/** Whether a card gives the reason for this group's state, so that its row need not. */
export const hasCard = (name) => shown.some((one) => one.why?.group === name);

export function showProblems() {
  const all = cardsOf(picture.status);
  const omitted = picture.status.conditions.reduce((sum, { more = 0 }) => sum + more, 0);
  shown = all.slice(0, SHOWN_MAX);
  byId('problems').hidden = !all.length;
  fill(byId('problem-list'), shown.map(card));
  const rest = all.length + omitted - shown.length;
  fill(byId('problem-rest'), rest > 0 && `And ${count(rest, 'more problem')}: qctl status`);
}

function card({ tone = 'warn', title, since, reason, aside, command, action, why }) {
  const primary = { class: 'primary' };
  // A group's dialog has the rest.
  const brief = reason && (why?.group ? clip(withoutLog(reason), 160) : clip(reason, 400));
  let next = command && copyButton('Copy command', command, primary);
  if (why) next = button('Show why', () => openWhy(why), { ...primary, 'aria-label': `Show why: ${title}` });
  if (action && mayOperate(action.group)) {
    next = button(action.label, () => openAction(action.verb, action.group ?? action.node), primary);
  }
  return h(
    'li',
    { class: `panel ${tone}`, 'data-key': `${title} ${command}` },
    h(
      'div',
      { class: brief || aside ? 'marked' : 'marked wide' },
      h('h3', {}, title),
      since && h('p', { class: 'faint small' }, `since ${clock(since)}, for ${span(Math.max(1000, now() - since))}`),
    ),
    (brief || aside) &&
      h(
        'div',
        {},
        brief && h('p', { class: 'output' }, fullStop(capital(brief))),
        aside && h('p', { class: 'faint small' }, aside),
      ),
    next && h('div', { class: 'next' }, next, h('code', { class: 'faint' }, command)),
  );
}

/** Keeps the service's order, except that maintenance comes before what is not down. */
function cardsOf(status) {
  const paused = status.nodes.filter(({ state }) => state === 'paused').map(({ name }) => name);
  const listed = status.conditions.filter(needsCard);
  const { bad = [], warn = [] } = Object.groupBy(listed.map(ofCondition), ({ tone }) => tone);
  const all = [...bad, ...maintenance(status, paused), ...warn];
  return [...new Map(all.map((one) => [`${one.title} ${one.command}`, one])).values()];
}

/** The service gives steps only to a cause; version 0.1.6 gives none. A halted roll has a panel of its own. */
const needsCard = ({ kind, severity, steps }) =>
  (steps ? steps.length > 0 : severity !== 'warning') && !(kind === 'roll-halted' && picture.roll?.halted);

function maintenance({ hold, groups }, paused) {
  // A hold of the cluster shows every group as held. That of a parent does so for its instances.
  const isHeld = (name) => groups.every((one) => one.held || configuredName(one.name) !== name);
  const holderOf = ({ name }) => (parentOf(name) && isHeld(configuredName(name)) ? configuredName(name) : name);
  const held = hold ? [] : [...new Set(groups.filter((one) => one.held).map(holderOf))];
  return [
    hold && {
      title: `The cluster is held until ${clock(Date.parse(hold.until))}`,
      reason: 'No group is checked, restarted or moved',
      command: 'qctl cluster unhold',
      action: { verb: 'unhold-cluster', label: 'End the hold' },
    },
    ...held.map((name) => ({
      title: `${name} is held`,
      reason: 'It is not checked, restarted or moved',
      command: `qctl group unhold ${name}`,
      action: { verb: 'unhold', group: name, label: `Unhold ${name}` },
    })),
    ...paused.map((name) => ({
      title: `${name} is paused`,
      reason: 'It gets no groups. Resume it when the maintenance is over',
      command: `qctl node resume ${name}`,
      action: { verb: 'resume', node: name, label: `Resume ${name}` },
    })),
  ].filter(Boolean);
}

function ofCondition({ kind, severity, since, text, steps }) {
  const [statement, reason] = statementAndDetails(withShortNames(text));
  const { command, note, explains } = steps?.[0] ?? {};
  return {
    tone: SEVERITY_TONES[severity] ?? 'warn',
    title: capital(clip(statement, 200)),
    since: Date.parse(since),
    reason,
    command,
    aside: note && fullStop(note[0].toUpperCase() + note.slice(1)),
    why: groupNamed(explains) ? { group: explains } : explains === 'disk' && { disk: true },
    ...(kind === 'cluster-stopped' && STOPPED_CLUSTER),
  };
}

/** Every group has this condition, and all share one card. */
const STOPPED_CLUSTER = {
  title: 'The whole cluster was stopped',
  action: { verb: 'start-cluster', label: 'Start the cluster' },
};
