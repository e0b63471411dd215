// The first line of the page: one sentence and a colour.

import { byId, fill } from './dom.js';
import { isStale, picture } from './feed.js';
import { cornered, faultOf, generalProblems, isCovered, isDown, isMissed, isPlanned, isUnderWay } from './standing.js';
import { failingCheckOf, silentSince, sinceOf, stoppedResourceOf, whatAbout, whyUnderWay } from './standing.js';
import { conditionOf, configuredName, factsOf, parentOf } from './standing.js';
import { lostWitnesses, withShortNames, witnesses } from './witnesses.js';
import { capital, clip, clock, count, fullStop, names, now, sinceText, statementAndDetails, verb } from './words.js';

/** The conditions that explain why no owner is known, the most specific first. */
const OWNERLESS_CAUSES = [
  'disk-slow',
  'no-quorum',
  'has-left',
  'isolated',
  'disk-unusable',
  'log-damaged',
  'disk-not-responding',
];

const namesOf = (all) => names(all.map((one) => one.name));
const earliest = (times) => times.filter(Boolean).sort((a, b) => a - b)[0];
const sentence = (text) => fullStop(capital(clip(text, 160)));
const statement = (text) => clip(statementAndDetails(withShortNames(text))[0], 120);

export function showVerdict() {
  const { status } = picture;
  const [tone, text] = isStale() ? unanswered(status) : status ? judge(status) : ['unknown', 'Asking the cluster…'];
  byId('verdict').className = tone;
  fill(byId('sentence'), text);
  fill(byId('totals'), isStale() ? whyUnanswered() : status && totals(status));
  const title = status ? `${status.cluster}: ${text}` : 'qctl console';
  if (document.title !== title) document.title = title;
  if (!byId('icon').href.endsWith(`/${tone}.svg`)) byId('icon').href = `/page/${tone}.svg`;
}

function unanswered(status) {
  if (!status) return ['unknown', 'The cluster does not answer.'];
  const then = clock(now() - (Date.now() - picture.confirmedAt));
  if (!picture.error) return ['unknown', `${status.seen_by} is slow to answer. This page shows the state at ${then}.`];
  return ['unknown', `No answer from ${status.seen_by} since ${then}. This page shows its last known state.`];
}

function whyUnanswered() {
  const reason = picture.error?.status ? `${sentence(picture.error.message)} ` : '';
  // A script cannot tell a dead node from another node's certificate, which the browser has yet to accept.
  const reload = location.protocol === 'https:' ? ' If this address has moved to another node, reload the page.' : '';
  return `${reason}The groups may still be running. This page keeps trying.${reload}`;
}

function judge(status) {
  const uncovered = status.groups.filter((group) => !isCovered(group.name, [group.node]));
  const down = uncovered.filter(isDown);
  const general = generalProblems(status)[0]?.text;
  const missed = status.nodes.filter(isMissed);
  // Without an owner this machine cannot know what the others run.
  if (!status.owner) {
    const first = OWNERLESS_CAUSES.map((kind) => conditionOf(status, kind)).find(Boolean);
    const cause = sentence(statement(first?.text ?? 'nobody owns the quorum disk').replace(/ \(.*\)$/, ''));
    if (!down.length) return [status.state === 'degraded' ? 'warn' : 'bad', cause];
    return ['bad', `${namesOf(down)} ${verb(down, 'is', 'are')} down, as far as ${status.seen_by} knows. ${cause}`];
  }
  if (down.length)
    return [down.every(isPlanned) ? 'warn' : 'bad', down.length === 1 ? oneDown(down[0]) : manyDown(down, missed)];
  const faulty = status.groups.find((group) => group.wanted && faultOf(group));
  const [tone, word] = status.state === 'down' ? ['bad', 'Down'] : ['warn', 'Degraded'];
  if (faulty) return [tone, `${word}: ${faulty.name}.${faultOf(faulty)} has failed.`];
  const sick = status.groups.filter(failingCheckOf);
  const what = [...new Set(sick.map((group) => failingCheckOf(group).what))].join(' or ');
  if (sick.length) return [tone, `${word}: the ${what} of ${namesOf(sick)} is failing.`];
  if (status.hold && status.healthy)
    return ['warn', `The cluster is held until ${clock(Date.parse(status.hold.until))}: nothing fails over.`];
  if (!status.healthy) {
    const running = tone === 'warn' && !status.groups.some(stoppedResourceOf) ? ' All groups are running.' : '';
    return [tone, `${word}: ${fullStop(causeOf(status, missed, general))}${running}`];
  }
  if (status.nodes.filter((node) => ['online', 'paused'].includes(node.state)).length === 1) {
    return ['good', 'Healthy, but there is no second machine to take over.'];
  }
  const bound = uncovered.filter((group) => group.state === 'online' && !group.next);
  if (bound.length) return ['good', `Healthy, but ${namesOf(bound)} would not fail over.`];
  return ['good', 'Healthy. The cluster survives the loss of any one machine.'];
}

/** The first cause of a degraded state. */
function causeOf(status, missed, general) {
  if (missed.length) {
    const since = sinceText(earliest(missed.map((node) => silentSince(node.name))));
    return `${namesOf(missed)} ${verb(missed, 'is', 'are')} offline${since}`;
  }
  if (status.summary?.length) return statement(status.headline ?? status.summary[0]);
  const [witness] = lostWitnesses();
  if (witness) return `the witness ${witness.name} is unreachable`;
  const paused = status.nodes.filter((node) => node.state === 'paused');
  if (paused.length && !general) return `${namesOf(paused)} ${verb(paused, 'is', 'are')} paused`;
  return statement(general ?? status.problems[0]);
}

function oneDown(group) {
  if (isPlanned(group)) return sentence(`${group.name} ${group.why} (${whyUnderWay(group)})`);
  const down = `${group.name} is down${sinceText(sinceOf(group))}`;
  if (factsOf(group).wait === 'lease')
    return `${down}: ${group.node} is unreachable. The group can start elsewhere when the lease expires.`;
  const cause = isUnderWay(group) && group.state !== 'waiting' && whyUnderWay(group);
  if (cause) return `${down}: ${fullStop(statement(cause))} ${sentence(`it ${group.why}`)}`;
  // The error is on the group's card, directly below.
  if (group.state === 'failed') return `${down}: it has failed.`;
  return fullStop(`${down}: ${statement(whatAbout(group).split('\n')[0])}`);
}

function manyDown(down, missed) {
  if (down.every(isPlanned)) return `${namesOf(down)} are starting or moving.`;
  const cause = missed.length ? `: ${namesOf(missed)} ${verb(missed, 'is', 'are')} offline` : '';
  const coming = down.filter(isUnderWay).length;
  const hope = coming
    ? ` ${coming === down.length ? 'They are' : `${coming} of them ${coming === 1 ? 'is' : 'are'}`} about to start.`
    : '';
  return `${namesOf(down)} are down${sinceText(earliest(down.map(sinceOf)))}${cause}.${hope}`;
}

function totals(status) {
  const { groups, disks } = status;
  const nodes = [...status.nodes, ...witnesses()];
  const stuck = cornered(status);
  const hasLostVote = disks?.list.some((one) => one.counts && one.state === 'not-responding');
  const having = (all, state) => all.filter((one) => one.state === state).length;
  const ordinary = groups.filter(({ name }) => !parentOf(name));
  const parents = Object.values(status.parents ?? {});
  const wanted = [...ordinary, ...parents].filter((one) => one.wanted);
  const online = wanted.filter((one) => one.state === 'online' || one.online?.length).length;
  const stopped = ordinary.length + parents.length - wanted.length;
  const held = new Set(groups.filter((group) => group.held).map(({ name }) => configuredName(name))).size;
  const parts = [
    `${online} of ${count(wanted.length, 'group')} online`,
    stopped && `${stopped} stopped on purpose`,
    held && `${held} held`,
    `${having(nodes, 'online') + having(nodes, 'paused')} of ${count(nodes.length, 'machine')} up`,
    having(nodes, 'paused') && `${having(nodes, 'paused')} paused`,
    status.owner && hasLostVote && disks.may_fail === 0
      ? 'one more failure can stop the cluster'
      : stuck.length && `${namesOf(stuck)} cannot fail over`,
  ];
  return parts.filter(Boolean).join(' · ');
}
