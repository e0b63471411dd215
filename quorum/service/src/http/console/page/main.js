// Starts the page, and draws it whenever the picture of the cluster changes.

import { showAction } from './actions.js';
import { enter, hasSession, logOut, stored, whenLocked } from './api.js';
import { byId, fill } from './dom.js';
import { createGroup } from './editor.js';
import { showEvents } from './events.js';
import { showFailures } from './failures.js';
import { isStale, picture, start, stop } from './feed.js';
import { showGroups } from './groups.js';
import { showLogin, whenAdmitted } from './login.js';
import { showMachines } from './machines.js';
import { showProblems } from './problems.js';
import { showRoll } from './roll.js';
import { showSource } from './source.js';
import { mayEdit } from './standing.js';
import { forgetTasks, showTasks } from './tasks.js';
import { showTimeline } from './timeline.js';
import { showVerdict } from './verdict.js';
import { showWhy } from './why.js';
import { names } from './words.js';

const PARTS = [
  showProblems,
  showRoll,
  showFailures,
  showMachines,
  showGroups,
  showTasks,
  showEvents,
  showTimeline,
  showSource,
  showWhy,
  showAction,
];
const THEMES = ['system', 'dark', 'light'];

let drawnAt = 0;

function draw() {
  const { status, who } = picture;
  drawnAt = performance.now();
  showVerdict();
  document.body.className = status ? (isStale() ? 'stale' : '') : 'empty';
  byId('logout').hidden = !who;
  byId('create').hidden = !mayEdit();
  fill(byId('who'), who && [who.name, rightsOf(who)].filter(Boolean).join(' · '));
  if (!status || byId('page').hidden || document.hidden) return;
  fill(byId('cluster'), status.cluster);
  for (const show of PARTS) show();
}

function rightsOf({ may, groups }) {
  if (may === 'look') return 'read-only';
  if (mayEdit()) return 'may edit, with the power of root';
  return groups?.length ? `may operate ${names(groups)}` : '';
}

function admit() {
  [byId('login').hidden, byId('page').hidden] = [true, false];
  start(draw);
}

whenAdmitted(admit);
whenLocked((refusal) => {
  stop();
  for (const dialog of document.querySelectorAll('dialog')) dialog.close();
  byId('page').hidden = true;
  for (const id of ['source', 'editor']) fill(byId(id));
  forgetTasks();
  showLogin(refusal);
  draw();
});

/** Uses the link in the address, if there is one, and takes its secret out of the browser's history. */
async function open() {
  const link = /^#once=(.+)/.exec(location.hash)?.[1];
  if (link) {
    window.history.replaceState(null, '', location.pathname);
    // A used link does no harm in a browser that has its session already.
    const refusal = await enter(link).catch((error) => error);
    if (refusal?.status === 401 && !hasSession()) return;
  }
  admit();
}

function setTheme(theme) {
  document.documentElement.dataset.theme = stored.theme = theme;
  fill(byId('theme'), `Theme: ${theme}`);
}

setTheme(THEMES.includes(stored.theme) ? stored.theme : THEMES[0]);
byId('theme').addEventListener('click', () => setTheme(THEMES[(THEMES.indexOf(stored.theme) + 1) % THEMES.length]));
// The next request shows whether the session has ended.
byId('logout').addEventListener('click', () => logOut().catch(() => {}));
byId('create').addEventListener('click', createGroup);
window.addEventListener('hashchange', open);
// The age of the picture grows while a request hangs.
setInterval(() => performance.now() - drawnAt > 900 && draw(), 250);
open();
