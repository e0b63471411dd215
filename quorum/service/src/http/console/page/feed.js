// Keeps the picture of the cluster current.
//
// The page asks for the node's pulse, which is small, and for the status, the events and the plans only after the pulse
// has changed. Nothing stays open on the node, so a page that is closed costs it nothing.

import { get, getLines } from './api.js';
import { EVENTS_MAX, History } from './history.js';
import { setNodeTime } from './words.js';

const PULSE_MS = 500;
/** A hidden tab only keeps its title and its icon current. */
const HIDDEN_PULSE_MS = 5000;
/** What only the passing of time changes is not in the pulse. */
const STATUS_AGE_MAX_MS = 15_000;
/** After this long without an answer the picture is shown as old. */
const STALE_MS = 3000;

export const picture = {
  who: null,
  status: null,
  /** The copies of replicated groups. */
  copies: [],
  hostedDisks: [],
  /** The roll that is running or halted, if there is one. */
  roll: null,
  /** Each group's history of outages, or null and the reason why there is none. */
  outages: null,
  outagesError: null,
  machines: {},
  /** The nodes' settings, by their keys in the database. */
  nodeSettings: {},
  versionNotes: [],
  history: new History(),
  /** What each failure would do, and whether that is being computed anew. */
  plans: [],
  isPlanning: false,
  plannedPosition: null,
  /** When the status was last known to be current, by `Date.now()`, and why it is not known now. */
  confirmedAt: 0,
  error: null,
};

let changed = () => {};
let isRunning = false;
let timer, node, stamp, statusStamp, plannedStatus;
let [statusAt, askedAt, lastEvent] = [0, 0, 0];

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Runs a job when asked, never twice at once. It rests `rest` times as long as it ran, to spare a busy node. */
function job(rest, work) {
  let isBusy = false;
  let isWanted = false;
  return async () => {
    isWanted = true;
    if (isBusy) return;
    isBusy = true;
    while (isWanted && isRunning) {
      isWanted = false;
      const began = performance.now();
      // The next pulse asks again for what is still missing.
      await work().catch(() => {});
      changed();
      await pause(Math.min(rest * (performance.now() - began), rest * 1000));
    }
    isBusy = false;
  };
}

const isReplicated = (group) =>
  Object.values(group.resources).some(
    ({ kind, parameters }) => ['postgresql', 'mirror'].includes(kind) || parameters?.standbys === 'yes',
  );

const readStatus = job(1, async () => {
  const [asked, before] = [Date.now(), stamp];
  if (before === statusStamp && asked - statusAt < STATUS_AGE_MAX_MS) return;
  const status = await get('/status');
  picture.copies = status.groups.some(isReplicated) ? await get('/copies').catch(() => []) : [];
  const isHosted = [status.disk.name, ...(status.disks?.list ?? []).map((one) => one.disk)].some((name) =>
    /^(node|witness):/.test(name),
  );
  picture.hostedDisks = isHosted ? ((await get('/hosted-disks').catch(() => null))?.disks ?? picture.hostedDisks) : [];
  picture.nodeSettings = await get('/config?below=nodes').catch(() => picture.nodeSettings);
  [picture.status, picture.confirmedAt, statusAt, statusStamp] = [status, asked, asked, before];
  askedAt = 0;
  readRoll();
  readPlans();
});

const readRoll = job(3, async () => {
  const roll = await get('/roll').catch(() => picture.roll);
  picture.roll = ['running', 'halted'].includes(roll?.state) ? roll : null;
});

const readEvents = job(1, async () => {
  const { history } = picture;
  history.add(await getLines(`/events?after=${Math.max(history.last, lastEvent - EVENTS_MAX, 0)}`));
});

const readOutages = job(3, async () => {
  try {
    [picture.outages, picture.outagesError] = [(await get('/history')).groups, null];
  } catch (refusal) {
    if (refusal.status && refusal.status < 500) picture.outages = null;
    picture.outagesError = `The history could not be read: ${refusal.message}.`;
  }
});

const readPlans = job(3, async () => {
  const { status } = picture;
  if (document.hidden || status === plannedStatus) return;
  readOutages();
  picture.isPlanning = status.position !== plannedStatus?.position;
  const running = status.nodes.filter((one) => ['online', 'paused'].includes(one.state));
  const networks = (await get('/networks')).filter((one) => one.for !== 'nothing');
  const failures = [
    ...running.map(({ name }) => ({ kind: 'node', name, path: `node-fails/${name}` })),
    { kind: 'disk', path: 'disk-fails' },
    ...networks.map(({ name }) => ({ kind: 'network', name, path: `network-fails/${name}` })),
  ];
  for (const failure of failures) failure.fates = (await get(`/plan/${failure.path}`)).groups;
  [picture.plans, picture.isPlanning, plannedStatus] = [failures, false, status];
  picture.plannedPosition = status.position;
});

async function beat() {
  const asked = Date.now();
  askedAt ||= asked;
  const pulse = await get('/pulse', 2000);
  if (pulse.time) setNodeTime(Date.parse(pulse.time));
  // Each node numbers its own events.
  if (pulse.seen_by !== node || pulse.last_event < lastEvent) [picture.history, picture.who] = [new History(), null];
  [node, stamp, lastEvent] = [pulse.seen_by, pulse.stamp, pulse.last_event ?? 0];
  [picture.machines, picture.error] = [pulse.machines, null];
  picture.versionNotes = pulse.version_notes ?? [];
  if (stamp === statusStamp) [picture.confirmedAt, askedAt] = [asked, 0];
  if (stamp !== statusStamp || asked - statusAt >= STATUS_AGE_MAX_MS) readStatus();
  else if (picture.status !== plannedStatus && !picture.isPlanning) readPlans();
  if (picture.history.last !== pulse.last_event) readEvents();
  // What a roll waits for can change without the pulse.
  if (picture.roll) readRoll();
  // A service that does not say who asks still judges every change.
  picture.who ??= await get('/whoami').catch((refusal) =>
    [400, 404].includes(refusal.status) ? { may: 'operate' } : null,
  );
}

/** Asks now, and from then on regularly. */
export const refresh = job(0, async () => {
  clearTimeout(timer);
  await beat().catch((error) => (picture.error = error));
  timer = setTimeout(refresh, document.hidden ? HIDDEN_PULSE_MS : PULSE_MS);
});

/** Has the node failed to confirm the picture, although it was asked? */
export const isStale = () => askedAt > 0 && Date.now() - Math.max(askedAt, picture.confirmedAt) > STALE_MS;

export function start(onChange) {
  [changed, isRunning, askedAt] = [onChange, true, 0];
  refresh();
}

/** Stops asking, and forgets what was shown. */
export function stop() {
  [isRunning, node, statusStamp] = [false, undefined, undefined];
  Object.assign(picture, { status: null, who: null, plans: [], outages: null, error: null, history: new History() });
}

document.addEventListener('visibilitychange', refresh);
