// What a group consists of: its settings and resources, and their names in the page.

import { get } from './api.js';
import { h } from './dom.js';
import { factsOf } from './standing.js';
import { count } from './words.js';

/**
 * @typedef {Record<string, string>} Settings
 * @typedef {{kind: string, state: string, why?: string, parameters: Settings}} Resource
 * @typedef {{name: string, why: string, resources: Record<string, Resource>}} Group
 * @typedef {{settings: Settings, resources: Map<string, Settings>}} Definition
 */

/** The parameters that identify a resource, best first. */
const IDENTIFYING = ['unit', 'command', 'at', 'data', 'volume', 'name', 'port', 'address', 'ip'];

/**
 * Applies the service's rule for secret parameters. The page never displays their values.
 * @param {string} name
 */
export const isSecret = (name) => /pass|secret|token|credential/i.test(name);

/**
 * Returns a resource's parameters, except a guest's XML.
 * @param {Resource} resource
 */
export const parametersOf = ({ parameters }) =>
  Object.entries(parameters).filter(([name]) => !/^definition\d*$/.test(name));

/** @param {Resource} resource */
const identifyingParameter = ({ parameters }) => IDENTIFYING.find((name) => parameters[name]);

/**
 * Describes a group in a few words, such as "10.0.0.50 · nginx".
 * @param {Group} group
 */
export function outline(group) {
  const parts = Object.values(group.resources).map((resource) => {
    const name = identifyingParameter(resource);
    const value = resource.parameters[name] ?? resource.kind;
    if (name === 'command') return value.split(' ')[0].split('/').at(-1);
    if (name === 'port') return `port ${value}`;
    return name === 'address' ? value.split('/')[0] : value;
  });
  return [...new Set(parts)].join(' · ');
}

/**
 * Reads the settings that the status omits.
 * @param {string} group
 * @returns {Promise<Definition>}
 */
export async function readDefinition(group) {
  /** @type {Definition} */
  const definition = { settings: {}, resources: new Map() };
  for (const [key, value] of Object.entries(await get(`/config?below=groups/${group}`))) {
    const path = key.split('/').slice(2);
    if (path.length === 1) definition.settings[path[0]] = value;
    if (path.length === 3 && path[0] === 'resources') {
      const [, resource, name] = path;
      definition.resources.set(resource, { ...definition.resources.get(resource), [name]: value });
    }
  }
  return definition;
}

/** @param {Settings} settings */
function checkLine(settings) {
  const rules = [
    settings.check_status && `status ${settings.check_status}`,
    settings.check_text && `containing “${settings.check_text}”`,
    settings.check_interval_s && `every ${settings.check_interval_s} s`,
    settings.check_timeout_s && `timeout ${settings.check_timeout_s} s`,
    settings.check_failures && `fails after ${count(Number(settings.check_failures), 'attempt')}`,
  ].filter(Boolean);
  return fact('check', h('code', {}, settings.check), rules.length > 0 && ` ${rules.join(', ')}`);
}

/**
 * @param {string} name
 * @param {...unknown} value
 */
const fact = (name, ...value) =>
  h('div', {}, h('dt', { class: 'faint' }, name), h('dd', {}, value));

/**
 * Builds one resource's row in a group's dialog.
 * @param {Group} group
 * @param {string} name
 * @param {Settings | undefined} settings
 * @param {HTMLElement | false} control
 */
export function resourceRow(group, name, settings, control) {
  const resource = group.resources[name];
  const { kind, state, why } = resource;
  const tone = { online: 'good', failed: 'bad', 'left over': 'bad' }[state] ?? 'idle';
  const parameters = parametersOf(resource).map(([key, value]) =>
    fact(key, isSecret(key) ? '(secret)' : h('code', {}, value)),
  );
  return h(
    'li',
    { class: tone === 'good' && factsOf(group).fault?.resource === name ? 'warn' : tone, 'data-key': name },
    h(
      'div',
      { class: 'marked' },
      h('strong', {}, name),
      h('p', { class: 'faint small' }, kind in resource.parameters ? state : `${kind}, ${state}`),
    ),
    h(
      'div',
      { class: 'small' },
      h(
        'dl',
        { class: 'facts' },
        parameters,
        settings?.check && checkLine(settings),
        settings?.needs && fact('needs', settings.needs.replaceAll(',', ', ')),
      ),
      why && !group.why.includes(why) && h('p', { class: 'output' }, why),
    ),
    control,
  );
}

/**
 * Describes the placement rules that are set.
 * @param {Settings} settings
 */
export function placementRules(settings) {
  const phrases = {
    instances: 'Instances:',
    drain: 'On a paused machine:',
    prefer: 'Prefers',
    only: 'Runs only on',
    spread: 'Spread by',
    reaches: 'Should reach',
    with: 'Runs with',
    apart: 'Avoids',
    after: 'Starts after',
    needs: 'Needs',
    needs_here: 'Needs on its node:',
    restart_with: 'Restarts with',
    priority: 'Priority:',
    failback: 'Fails back:',
    tolerate_s: 'Seconds to wait for a silent machine:',
    retry: 'Retries after failing everywhere:',
  };
  return Object.entries(phrases)
    .filter(([name]) => settings[name])
    .map(([name, phrase]) => `${phrase} ${settings[name].replaceAll(',', ', ')}.`)
    .join(' ');
}
