// The events of the node that answers.

/** Events that are kept for lists and for "why". */
export const EVENTS_MAX = 20_000;

export class History {
  events = [];

  get last() {
    return this.events.at(-1)?.number ?? 0;
  }

  add(events) {
    for (const event of events) {
      if (event.number <= this.last) continue;
      const by = event.details?.by;
      this.events.push({ of: [], ...event, by, isPerson: event.kind === 'hold' || Boolean(by?.includes('@')) });
    }
    this.events.splice(0, this.events.length - EVENTS_MAX);
  }
}
