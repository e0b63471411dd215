// The first lines of the page: the service's verdict in its own words, or why the page has none.

import { byId, fill, h } from './dom.js';
import { isStale, picture } from './feed.js';
import { configuredName, parentOf } from './standing.js';
import { withShortNames, witnesses } from './witnesses.js';
import { capital, clip, clock, count, fullStop, now } from './words.js';

const TONES = { healthy: 'good', degraded: 'warn', down: 'bad' };
const SUMMARY_LINES_MAX = 4;

export function showVerdict() {
  const { status } = picture;
  const [tone, text] = isStale() ? ['unknown', staleNotice()] : verdictOf(status);
  const rest = (!isStale() && status?.summary.filter((line) => line !== status.headline)) || [];
  byId('verdict').className = tone;
  fill(byId('sentence'), text);
  fill(
    byId('summary'),
    rest.slice(0, SUMMARY_LINES_MAX).map((line) => h('li', {}, capital(clip(withShortNames(line), 200)))),
  );
  fill(byId('totals'), isStale() ? whyUnanswered() : status && totals(status));
  const title = status ? `${status.cluster}: ${text}` : 'qctl console';
  if (document.title !== title) document.title = title;
  if (!byId('icon').href.endsWith(`/${tone}.svg`)) byId('icon').href = `/page/${tone}.svg`;
}

function verdictOf(status) {
  if (!status) return ['unknown', 'Asking the cluster…'];
  const { state, headline } = status;
  const word = state[0].toUpperCase() + state.slice(1);
  return [TONES[state] ?? 'unknown', fullStop(headline ? `${word}: ${withShortNames(headline)}` : word)];
}

/** Over plain HTTP the page talks to `qctl console`, which replies even if its node does not. */
const hasConsoleEnded = () => location.protocol === 'http:' && picture.error?.isUnreachable;

/** Says that the page is out of date, and since when. */
export function staleNotice() {
  const { status, error, confirmedAt } = picture;
  if (!status) return hasConsoleEnded() ? 'qctl console has ended.' : 'The cluster does not answer.';
  const then = clock(now() - (Date.now() - confirmedAt));
  if (hasConsoleEnded()) return `qctl console has ended. This page shows the state at ${then}.`;
  if (!error) return `${status.seen_by} is slow to answer. This page shows the state at ${then}.`;
  return `No answer from ${status.seen_by} since ${then}. This page shows its last known state.`;
}

function whyUnanswered() {
  if (hasConsoleEnded()) return 'That does not affect the cluster. Run qctl console again, and open its new link.';
  const reason = picture.error?.status ? `${fullStop(capital(clip(picture.error.message, 160)))} ` : '';
  // A script cannot tell a dead node from another node's certificate, which the browser has yet to accept.
  const reload = location.protocol === 'https:' ? ' If this address has moved to another node, reload the page.' : '';
  return `${reason}The groups may still be running. This page keeps trying.${reload}`;
}

function totals(status) {
  const { groups } = status;
  const nodes = [...status.nodes, ...witnesses()];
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
  ];
  return parts.filter(Boolean).join(' · ');
}
