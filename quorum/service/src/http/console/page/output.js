// The last lines that a group's failed commands and health checks have printed.

import { get } from './api.js';
import { h } from './dom.js';
import { mayEdit } from './standing.js';
import { clock } from './words.js';

/**
 * @typedef {object} Output
 * @property {string} resource
 * @property {string} node
 * @property {string} time
 * @property {string[]} lines
 * @property {string} rest Where the complete output is.
 * @property {boolean} [from_check]
 */

/**
 * Reads a group's output. That can contain secrets, so it needs the right that editing needs.
 * @param {string} group
 * @returns {Promise<Output[]>}
 */
export const readOutput = async (group) => (mayEdit() ? get(`/output?group=${group}`) : []);

/** @param {Output} output */
function block({ resource, node, time, lines, rest, from_check: isOfCheck }) {
  const what = isOfCheck ? `The health check of ${resource} failed` : `${resource} exited`;
  return h(
    'div',
    {},
    h('p', { class: 'small' }, `${what} on ${node} at ${clock(Date.parse(time), { seconds: true })}:`),
    h('pre', { class: 'note small output' }, lines.join('\n')),
    h('p', { class: 'faint small' }, `The rest is on ${node}: `, h('code', {}, rest)),
  );
}

/**
 * Builds the output, or says how to see it.
 * @param {string} group
 * @param {Output[]} outputs
 */
export function outputBlocks(group, outputs) {
  if (mayEdit()) return outputs.map(block);
  const ways = ['Run ', h('code', {}, `qctl why ${group}`), ' as root, or ', h('code', {}, 'qctl console --edit'), '.'];
  return [h('p', { class: 'faint small' }, 'It can contain secrets, so only root sees it. ', ways)];
}
