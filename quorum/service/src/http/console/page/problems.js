// What needs a person, each with one button: the NEXT of `qctl status`, in its order.

import { openAction } from './actions.js';
import { button, byId, copyButton, fill, h } from './dom.js';
import { picture } from './feed.js';
import { conditionOf, cornered, faultOf, generalProblems, isDown, isMissed, isUnderWay, mayOperate } from './standing.js';
import { failingCheckOf, lastEventAt, silentSince, sinceOf, stoppedResourceOf, whatAbout } from './standing.js';
import { groupNamed, toneOf } from './standing.js';
import { openWhy } from './why.js';
import { lostWitnesses, withShortNames } from './witnesses.js';
import { capital, clip, clock, count, fullStop, names, now, quoted, span, statementAndDetails } from './words.js';
import { withoutLog } from './words.js';

const SHOWN_MAX = 3;

const QUORUM_DISK_KINDS = ['disk-not-responding', 'disk-unusable', 'log-damaged', 'quorum-disk-path'];

/** A group that is on its way needs nobody, until it has been for this long. */
const UNDER_WAY_MAX_MS = 60_000;

let shown = [];

/** Whether a card gives the reason for this group's state, so that its row need not. */
export const hasCard = (name) => shown.some((one) => one.about === name);

export function showProblems() {
  const all = problemsOf(picture.status);
  shown = all.slice(0, SHOWN_MAX);
  byId('problems').hidden = !all.length;
  fill(byId('problem-list'), shown.map(card));
  fill(
    byId('problem-rest'),
    all.length > SHOWN_MAX && `And ${count(all.length - SHOWN_MAX, 'more problem')}, marked below.`,
  );
}

function card({ tone = 'bad', title, since, reason, aside, command, action, why }) {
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
      { class: 'marked' },
      h('h3', {}, title),
      since && h('p', { class: 'faint small' }, `since ${clock(since)}, for ${span(Math.max(1000, now() - since))}`),
    ),
    h(
      'div',
      {},
      brief && h('p', { class: 'output' }, fullStop(capital(brief))),
      aside && h('p', { class: 'faint small' }, aside),
    ),
    next && h('div', { class: 'next' }, next, h('code', { class: 'faint' }, command)),
  );
}

function problemsOf(status) {
  const paused = status.nodes.filter((node) => node.state === 'paused');
  if (status.healthy) return paused.map(ofPaused);
  const general = generalProblems(status);
  const overriding = overridingProblem(status);
  if (overriding) return [overriding];
  // A node that is being fenced has a problem of its own, and starting it would not help.
  const isFenced = ({ name }) => general.some((one) => one.kind === 'node-fenced' && one.subject === name);
  const missed = status.nodes.filter((node) => isMissed(node) && !isFenced(node));
  const stopped = status.groups.filter((group) => group.wanted && group.state === 'stopped');
  // Without an owner, that is the one problem of all groups that wait.
  const ofGroups = status.groups
    .filter((group) => status.owner || group.state !== 'waiting')
    .filter((group) => !isPartOfLoss(group, missed))
    .flatMap((group) => {
      const problem = ofGroup(group);
      return problem ? [{ ...problem, tone: toneOf(group), about: group.name }] : [];
    });
  // A halted roll has a panel of its own.
  const isElsewhere = ({ kind }) => kind === 'no-quorum' || (kind === 'roll-halted' && picture.roll?.halted);
  const problems = [
    ...general.filter((problem) => !isElsewhere(problem)).map((problem) => ofCluster(status, problem)),
    stopped.length && {
      title: 'The whole cluster was stopped',
      since: sinceOf(stopped[0]),
      reason: `${count(stopped.length, 'group')} will run again when it is started`,
      command: 'qctl cluster start',
      action: { verb: 'start-cluster', label: 'Start the cluster' },
    },
    ...missed.map(({ name }) => ({
      tone: 'warn',
      title: `${name} is offline`,
      since: silentSince(name),
      reason: `Switch ${name} on, or run this command on it`,
      aside: status.owner
        ? ['If it is gone for good, replace it: ', h('code', {}, `qctl cluster invite --replaces ${name}`)]
        : ['This node may be the one that is cut off. First run on another: ', h('code', {}, 'qctl status')],
      command: 'qctl cluster start',
    })),
    ...lostWitnesses().map(({ name, address }) => ({
      tone: 'warn',
      title: `The witness ${name} is unreachable`,
      reason: `Switch ${name} on, or check the connection to ${address}`,
      aside: ['If it is gone for good: ', h('code', {}, `qctl witness remove ${name}`)],
      command: 'qctl witness list',
    })),
    ...ofGroups,
    ...paused.map(ofPaused),
  ].filter(Boolean);
  // While a machine is off, that is why groups have nowhere to go.
  if (!problems.length) return cornered(status).map(ofCornered);
  return [...new Map(problems.map((one) => [`${one.title} ${one.command}`, one])).values()];
}

/** Whether this is an instance that only waits for its lost machine, while others serve. */
const isPartOfLoss = (group, missed) =>
  group.state === 'waiting' && toneOf(group) === 'warn' && missed.some(({ name }) => group.name.endsWith(`@${name}`));

const ofPaused = ({ name }) => ({
  tone: 'warn',
  title: `${name} is paused`,
  reason: 'No group can fail over to it. Resume it when the maintenance is over',
  command: `qctl node resume ${name}`,
  action: { verb: 'resume', node: name, label: `Resume ${name}` },
});

/** The problems beside which every other advice would mislead. */
function overridingProblem(status) {
  const own = status.seen_by;
  if (!status.owner && status.nodes.some((node) => node.name === own && node.leaving)) {
    const reason = `This is its last known state. To rejoin, run this command on ${own}`;
    return { title: `${own} has left the cluster`, reason, command: 'qctl cluster start' };
  }
  if (conditionOf(status, 'runs-without-disk')) {
    return {
      title: `${own} runs without the quorum disk`,
      since: lastEventAt('quorum-disk'),
      reason: `Bring ${status.disk.name} back. Until then LEAVE ALL OTHER MACHINES OFF`,
      command: `qctl disk show ${quoted(status.disk.name)}`,
    };
  }
  const cutOff = conditionOf(status, 'isolated')?.text;
  if (conditionOf(status, 'no-quorum')?.details.reason === 'quorum-lost' && !cutOff) {
    const missing = [...status.nodes.filter(isMissed), ...lostWitnesses()].map((one) => one.name);
    return {
      title: 'No quorum',
      since: lastEventAt('suspected', 'disk-ended', 'term-ended'),
      reason: `Start or reconnect ${names(missing) || 'the missing machines'}`,
      aside: 'If they are gone for good, the command shows how to recover.',
      command: 'qctl status',
    };
  }
  const since = cutOff && lastEventAt('interface-failed');
  return cutOff && { title: `${own} is cut off`, since, reason: cutOff, command: 'qctl network list' };
}

function ofCluster(status, problem) {
  if (problem.kind === 'no-owner' && problem.details.defender) {
    return {
      title: `This node is cut off from the owner ${problem.details.defender}`,
      since: lastEventAt('suspected', 'disk-ended', 'term-ended'),
      reason: 'The groups may be running there. Repair the network between the two nodes, in both directions',
      command: 'qctl network list',
    };
  }
  if (problem.kind === 'no-owner') {
    return {
      title: 'Nobody owns the quorum disk',
      since: lastEventAt('suspected', 'disk-ended', 'term-ended'),
      reason: 'Nothing starts or moves without an owner. See whether the disk responds, and who holds it',
      command: `qctl disk show ${quoted(status.disk.name)}`,
    };
  }
  const isSilent = problem.kind === 'disk-not-responding';
  const silent = isSilent && status.disks?.list.find(({ disk }) => disk === problem.details.disk);
  const [statement, details] = statementAndDetails(withShortNames(problem.text));
  const host = isSilent && problem.machine;
  if (host) {
    const title = `The quorum disk on ${host} does not respond`;
    return { tone: 'warn', title, reason: details, command: 'qctl witness list' };
  }
  if (silent) {
    const disk = quoted(silent.disk);
    return {
      tone: 'warn',
      title: 'A quorum disk does not respond',
      since: lastEventAt('quorum-disk'),
      reason: `Bring ${silent.disk} back${details && `; ${details}`}`,
      aside: 'The command is for a disk that is gone for good.',
      command: `qctl cluster disk ${silent.counts ? `replace ${disk} NEW` : `remove ${disk}`}`,
    };
  }
  const tone = problem.severity === 'down' ? 'bad' : 'warn';
  const general = { tone, title: capital(clip(statement, 200)), reason: details };
  if (!QUORUM_DISK_KINDS.includes(problem.kind)) return { ...general, ...nextStepFor(problem) };
  const since = lastEventAt('quorum-disk', 'contradiction', 'trouble');
  return { ...general, since, command: 'qctl why disk', why: { disk: true } };
}

/** Where to learn more about a condition. `qctl status` would only repeat this page. */
function nextStepFor({ kind, subject_type: type, subject, details }) {
  if (kind === 'roll-halted') return { command: 'qctl roll status' };
  if (type !== 'group') return { command: 'qctl cluster check' };
  const group = details.instance ?? subject;
  return { command: `qctl why ${group}`, why: groupNamed(group) && { group } };
}

function ofGroup(group) {
  const { name } = group;
  const explained = { reason: whatAbout(group), command: `qctl why ${name}`, why: { group: name } };
  if (!isDown(group)) {
    const check = failingCheckOf(group);
    const title = check?.what === 'timer' ? `${name}.${check.resource} is failing` : `${name} fails its health check`;
    if (check) return { ...explained, title, reason: check.reason };
    const fault = group.wanted && faultOf(group);
    const stopped = !fault && stoppedResourceOf(group);
    if (stopped) {
      const command = `qctl resource start ${name}.${stopped}`;
      return { title: `${name}.${stopped} is stopped`, reason: 'An operator has stopped it', command };
    }
    return fault && { ...explained, title: `${name}.${fault} has failed` };
  }
  const since = sinceOf(group);
  if (group.state === 'stopped' || (isUnderWay(group) && !(now() - since > UNDER_WAY_MAX_MS))) return null;
  if (group.held && !picture.status.hold) {
    const action = { verb: 'unhold', group: name, label: 'End the hold' };
    return {
      title: `${name} is down, and held`,
      since,
      reason: explained.reason,
      command: `qctl group unhold ${name}`,
      action,
    };
  }
  return { ...explained, since, title: `${name} ${group.state === 'failed' ? 'has failed' : 'is down'}` };
}

function ofCornered({ name, obstacles }) {
  const reason =
    Object.entries(obstacles)
      .map(([node, why]) => `${node} ${why}`)
      .join('; ') || 'No other machine can run this group';
  return {
    tone: 'warn',
    title: `${name} could not fail over`,
    reason,
    command: `qctl why ${name}`,
    why: { group: name },
  };
}
