// The service's conditions, and the maintenance that an operator has yet to end. Each card has one next step.

import { openAction } from './actions.js';
import { button, byId, copyButton, fill, h } from './dom.js';
import { picture } from './feed.js';
import { SEVERITY_TONES, configuredName, groupNamed, mayOperate, parentOf } from './standing.js';
import { openWhy } from './why.js';
import { withShortNames } from './witnesses.js';
import { capital, clip, clock, count, fullStop, now, quoted, span, statementAndDetails, withoutLog } from './words.js';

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
  const offline = status.conditions.filter(({ kind }) => kind === 'node-offline').map(({ subject }) => subject);
  const paused = status.nodes.filter(({ state }) => state === 'paused').map(({ name }) => name);
  const listed = status.conditions.filter((one) => needsCard(one, offline, paused));
  const { bad = [], warn = [] } = Object.groupBy(listed.map(ofCondition), ({ tone }) => tone);
  const all = [...bad, ...maintenance(status, paused), ...warn];
  return [...new Map(all.map((one) => [`${one.title} ${one.command}`, one])).values()];
}

/** The summary lists what follows from maintenance, a lost quorum or a missing machine. The cause has the card. */
function needsCard({ kind, severity, machine, details }, offline, paused) {
  if (severity === 'warning' || ['held', 'moving'].includes(details.reason)) return false;
  if (kind === 'roll-halted') return !picture.roll?.halted;
  if (kind === 'group-down') return Boolean(picture.status.owner);
  if (kind === 'no-owner') return !picture.status.conditions.some((one) => one.details.reason === 'quorum-lost');
  if (kind === 'no-failover-target' && paused.includes(machine)) return false;
  return severity === 'down' || ['node-offline', 'node-fenced'].includes(kind) || !offline.includes(machine);
}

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

function ofCondition(condition) {
  const [statement, reason] = statementAndDetails(withShortNames(condition.text));
  return {
    tone: SEVERITY_TONES[condition.severity] ?? 'warn',
    title: capital(clip(statement, 200)),
    since: Date.parse(condition.since),
    reason,
    ...(NEXT_STEPS[condition.kind] ?? whereToLook)(condition),
  };
}

const ofDisk = () => ({ command: 'qctl why disk', why: { disk: true } });
const ofNetworks = () => ({ command: 'qctl network list' });
const showDisk = () => `qctl disk show ${quoted(picture.status.disk.name)}`;

/** The next step for each kind of condition that has one of its own. */
const NEXT_STEPS = {
  'cluster-stopped': () => ({
    title: 'The whole cluster was stopped',
    command: 'qctl cluster start',
    action: { verb: 'start-cluster', label: 'Start the cluster' },
  }),
  'has-left': ({ subject }) => ({ aside: `To rejoin, run the command on ${subject}.`, command: 'qctl cluster start' }),
  'node-offline': ({ subject }) => ({
    aside: picture.status.owner
      ? `Switch ${subject} on. If it does not rejoin, or is gone for good, the command shows the steps.`
      : 'This node may be the one that is cut off. First run the command on another.',
    command: 'qctl status',
  }),
  'no-quorum': () => ({
    aside: 'Start or reconnect the missing machines. If they are gone for good, the command shows how to recover.',
    command: 'qctl status',
  }),
  'no-witness': () => ({ command: 'qctl witness --help' }),
  'no-owner': ({ details }) => (details.defender ? ofNetworks() : { command: showDisk() }),
  'runs-without-disk': () => ({
    aside: 'Bring the disk back. Until then LEAVE ALL OTHER MACHINES OFF.',
    command: showDisk(),
  }),
  'disk-not-responding': ({ machine }) => ({ command: machine ? 'qctl witness list' : 'qctl cluster disk list' }),
  'disk-unusable': ofDisk,
  'log-damaged': ofDisk,
  'quorum-disk-path': ofDisk,
  isolated: ofNetworks,
  'network-lost': ofNetworks,
  'roll-halted': () => ({ command: 'qctl roll status' }),
  'resource-stopped': (condition) =>
    condition.details.resource
      ? { command: `qctl resource start ${configuredName(condition.subject)}.${condition.details.resource}` }
      : whereToLook(condition),
};

function whereToLook({ subject_type: type, subject, details }) {
  if (type !== 'group') return { command: 'qctl cluster check' };
  const group = details.instance ?? subject;
  return { command: `qctl why ${group}`, why: groupNamed(group) && { group } };
}
