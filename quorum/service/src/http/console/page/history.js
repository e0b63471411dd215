// What the events of one node say about each group: its last move, the cause of that, and since when it is as it is.

import { currentDetails, placementOf, smooth } from './sentences.js';
import { HOUR_MS, now } from './words.js';

/** Events that are kept for lists and for "why". */
export const EVENTS_MAX = 20_000;

/** A change that is logged this much later happened while the node was away. */
const LATE_MS = 10_000;

export class History {
  events = [];
  /** The moves that a failure caused, oldest first. */
  failovers = [];
  #groups = new Map();
  #nodes = new Map();

  get last() {
    return this.events.at(-1)?.number ?? 0;
  }

  /**
   * `move` is a group's last assignment, `lastMove` the last one to another machine, and `cause` the change that leads
   * to the next. `stopMs` and `startMs` are how long it last took to stop and to start.
   */
  of(group) {
    return this.#groups.get(group) ?? {};
  }

  /** When this node was last reported lost. */
  lostAt(node) {
    return this.#nodes.get(node);
  }

  add(events) {
    for (const raw of events) {
      if (raw.number <= this.last) continue;
      const event = read(raw);
      this.events.push(event);
      if (event.kind === 'node-lost' || (!event.isPerson && event.reason && placementOf(event.reason, event.of[0]).isLost))
        this.#nodes.set(event.of[0], event.at);
      else if (event.isPerson) for (const name of event.of) this.#entry(name).cause = event;
      else if (event.reason) this.#placed(event);
      else if (event.kind.startsWith('resource-')) this.#reported(event);
    }
    this.events.splice(0, this.events.length - EVENTS_MAX);
    this.failovers = this.failovers.filter((move) => now() - move.at < 24 * HOUR_MS).slice(-EVENTS_MAX);
  }

  #entry(group) {
    if (!this.#groups.has(group)) this.#groups.set(group, {});
    return this.#groups.get(group);
  }

  /** A change that the cluster has made by itself. */
  #placed(event) {
    const group = event.of[0];
    const entry = this.#entry(group);
    const { stoppedOn, to, lostNode, isReleased } = placementOf(event.reason, group);
    entry.changedAt = event.at;
    if (!to) {
      if (event.by === 'failover' || isReleased) entry.cause = event;
      return;
    }
    const cause = event.by === 'failover' ? event : entry.cause;
    const from = stoppedOn ?? lostNode ?? entry.move?.to;
    if (stoppedOn && cause && event.at - cause.at < HOUR_MS) entry.stopMs = event.at - cause.at;
    entry.move = { group, at: event.at, from, to, cause, why: whyOf(cause, group) };
    if (from && from !== to) entry.lastMove = entry.move;
    entry.cause = undefined;
    entry.isStarting = true;
    if (cause?.by === 'failover' && from !== to) this.failovers.push(entry.move);
  }

  /** Only the node that runs a resource has these events. */
  #reported(event) {
    const entry = this.#entry(event.of[1]);
    entry.changedAt = event.at;
    if (event.kind !== 'resource-online') entry.isStarting = false;
    else if (entry.isStarting && event.of[2] === entry.move.to) entry.startMs = event.at - entry.move.at;
  }
}

function read(raw) {
  const event = { of: [], ...raw, at: Date.parse(raw.time) };
  const { made_at: madeAt, by, reason } = currentDetails(raw);
  if (Math.abs(event.at - Date.parse(madeAt)) >= LATE_MS) event.at = Date.parse(madeAt);
  if (raw.kind === 'change') Object.assign(event, { by, reason });
  event.isPerson = raw.kind === 'hold' || Boolean(event.by?.includes('@'));
  return event;
}

/** The cause of a move in a few words: "a was lost", or "anna@b: kernel update". */
export function whyOf(cause, group) {
  if (!cause) return undefined;
  if (cause.isPerson) return cause.reason ? `${cause.by}: ${cause.reason}` : `by ${cause.by}`;
  return smooth(placementOf(cause.reason, group).cause);
}
