// The parts of a group's dialog: its state, resources, copies and history.

import { actionButton } from './actions.js';
import { placementRules, readDefinition, resourceRow } from './definition.js';
import { button, h } from './dom.js';
import { addResource, editGroup, editResource } from './editor.js';
import { isStale, picture } from './feed.js';
import { copyLine } from './groups.js';
import { groupHistory } from './outages.js';
import { outputBlocks, readOutput } from './output.js';
import { configuredName, factsOf, faultOf, mayEdit, parentOf, toneOf } from './standing.js';
import { fullStop } from './words.js';

/**
 * @typedef {import('./definition.js').Definition} Definition
 * @typedef {import('./output.js').Output} Output
 * @typedef {{state: string, node?: string, next?: string, obstacles: Record<string, string>}} Place
 */

/** @type {{status?: object, isBusy?: boolean, definition?: Definition, outputs?: Output[], error?: string}} */
let loaded = {};

/** Discards the definition that the previous dialog has read. */
export function resetDetails() {
  loaded = {};
}

/** @param {import('./definition.js').Group & Place} group */
const hasFault = (group) => group.state === 'failed' || Boolean(faultOf(group) ?? factsOf(group).fault);

/**
 * Reads the group's definition, and the output of its failures, once for each status.
 * @param {import('./definition.js').Group & Place} group
 * @param {() => void} redraw
 */
async function load(group, redraw) {
  const own = loaded;
  if (own.isBusy || own.status === picture.status) return;
  Object.assign(own, { isBusy: true, status: picture.status });
  try {
    Object.assign(own, { definition: await readDefinition(configuredName(group.name)), error: undefined });
    if (hasFault(group)) own.outputs = await readOutput(group.name);
  } catch (error) {
    own.error = error.message;
  }
  own.isBusy = false;
  redraw();
}

/**
 * @param {string} title
 * @param {HTMLElement | false} control
 * @param {...unknown} content
 */
const section = (title, control, ...content) =>
  h('div', { 'data-key': title }, h('div', { class: 'title' }, h('h3', {}, title), control), content);

/** @param {string} text */
const remark = (text) => text && h('p', { class: 'faint small' }, text);

/** @param {string} name */
function fencingSection(name) {
  const fencing = picture.status.fencing?.[name];
  if (!fencing) return false;
  const storage = fencing.unfenced_storage.join(', ');
  return section(
    'Fencing',
    false,
    h('p', {}, `Method: ${fencing.text}.`),
    remark(storage && `Unfenced storage: ${storage}`),
    fencing.warning && h('p', { class: 'warn toned' }, `${name} ${fencing.warning}`),
  );
}

/** @param {string} name */
function instancesSection(name) {
  const parent = parentOf(name);
  if (!parent) return false;
  const buttons = (parent.wanted ? ['restart', 'stop'] : ['start']).map((verb) => actionButton(verb, name));
  return section(
    'All instances',
    h('div', { class: 'controls small' }, buttons),
    h('p', {}, fullStop(`${name} ${parent.why}`)),
    remark(parent.outdated.length ? `Not updated yet: ${parent.outdated.join(', ')}` : ''),
  );
}

/** @param {string} name */
function historyOf(name) {
  const history = picture.outages?.find((one) => one.name === name);
  if (history) return groupHistory(history);
  return remark(picture.outagesError ?? (picture.outages ? 'Nothing is recorded yet.' : 'Loading…'));
}

/**
 * @param {import('./definition.js').Group & Place} group
 * @param {() => void} redraw Called when the definition has arrived.
 */
export function groupDetails(group, redraw) {
  const { name, node, next } = group;
  const configured = configuredName(name);
  load(group, redraw);
  const { definition, outputs = [], error } = loaded;
  const printed = hasFault(group) ? outputBlocks(name, outputs) : [];
  /** @type {(label: string, fullLabel: string, open: () => void) => HTMLElement | false} */
  const editButton = (label, fullLabel, open) =>
    mayEdit() &&
    button(label, open, { class: 'quiet small', 'aria-label': fullLabel, disabled: !definition });
  const resources = Object.keys(group.resources).map((one) => {
    const settings = definition?.resources.get(one);
    const edit = () => editResource({ ...group, name: configured }, one, settings ?? {});
    return resourceRow(group, one, settings, editButton('Edit', `Edit ${configured}.${one}`, edit));
  });
  const copies = picture.copies.filter((copy) => copy.group === name);
  const otherwise = parentOf(name) ? 'this instance stops' : 'it does not fail over';
  const failover = `If ${node} fails, ${next ? `it starts on ${next}` : otherwise}.`;
  return [
    h('p', { class: 'description' }, definition?.settings.description),
    h(
      'div',
      { class: `note ${isStale() ? 'unknown' : toneOf(group)}` },
      h('p', { class: 'output' }, fullStop(`${name} ${group.why}`), group.state === 'online' && ` ${failover}`),
      Object.entries(group.obstacles).map(([other, why]) =>
        h('p', { class: 'small' }, fullStop(`${other} ${why}`)),
      ),
    ),
    printed.length > 0 && section('Output', false, printed),
    instancesSection(configured),
    section(
      'Resources',
      editButton('Add', 'Add a resource', () => addResource(configured)),
      h('ul', { class: 'resources' }, resources),
      remark(error && `The settings or the output could not be read: ${error}.`),
    ),
    section(
      'Settings',
      editButton('Edit', `Edit ${configured}`, () => editGroup(configured, definition.settings)),
      h('p', {}, definition ? placementRules(definition.settings) || 'No preferred machine.' : '…'),
    ),
    fencingSection(name),
    copies.length > 0 && section('Copies', false, copies.map(copyLine)),
    section('History', false, historyOf(name)),
  ];
}
