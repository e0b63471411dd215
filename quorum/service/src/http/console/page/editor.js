// The forms that create and edit groups. Each becomes one request, which the service validates.

import { isSecret, parametersOf } from './definition.js';
import { picture } from './feed.js';
import { completeAddress, InputError, openForm } from './form.js';
import { configuredNames, parentOf } from './standing.js';

/**
 * @typedef {import('./definition.js').Settings} Settings
 * @typedef {import('./form.js').Field} Field
 */

const NAME = { name: '_name', label: 'Name', isRequired: true, isShort: true };
const DESCRIPTION = { name: 'description', label: 'Description' };
const NAMES = { isShort: true, takesSeveral: true };
const PREFER = { ...NAMES, name: 'prefer', label: 'Preferred machines, in order', suggestions: machinesAndLabels };
const ONLY = { ...NAMES, name: 'only', label: 'Only these machines', suggestions: machinesAndLabels };
const INSTANCES = { name: 'instances', label: 'Instances', isShort: true, suggestions: instanceCounts };
const FAILBACK = {
  name: 'failback',
  label: 'Fail back',
  example: '22:00-05:00',
  isShort: true,
  suggestions: () => ['never', 'always'],
};
/** @type {Field} */
const PRIORITY = { name: 'priority', label: 'Priority, -1000 to 1000', isShort: true, range: [-1000, 1000] };
/** @type {Field[]} */
const RECOVERY = [
  { name: 'tolerate_s', label: 'Seconds to wait for a silent machine', isShort: true, range: [0, 300] },
  {
    name: 'retry',
    label: 'Retry after failing everywhere',
    isShort: true,
    choices: { '': 'default', yes: 'yes', no: 'no' },
  },
];
const RESTART = {
  name: 'restart',
  label: 'After a failure',
  isShort: true,
  choices: { '': 'default', move: 'restart, then move', stay: 'restart, but never move', never: 'never restart' },
};
const COMMON_TYPES = ['unit', 'command', 'address', 'timer', 'filesystem', 'volume-group', 'probe'];
const OTHERS = { name: '_others', label: 'Other settings, one KEY=VALUE per line', isList: true };
const USER = { name: 'user', label: 'User of the command', example: 'app', isShort: true };
const CHECK = {
  name: 'check',
  label: 'Health check: a URL, tcp://HOST:PORT or a program',
  example: 'http://localhost:8080/health',
};
const CHECK_RULES = [
  { name: 'check_status', label: 'Expected status', isShort: true },
  { name: 'check_text', label: 'Expected text', isShort: true },
  { name: 'check_interval_s', label: 'Interval in seconds', isShort: true },
  { name: 'check_timeout_s', label: 'Timeout in seconds', isShort: true },
  { name: 'check_failures', label: 'Failures before a restart', isShort: true },
];

/** @returns {string[]} */
function machinesAndLabels() {
  /** @type {string[]} */
  const machines = picture.status.nodes.map((/** @type {{name: string}} */ node) => node.name);
  const labels = machines.flatMap((name) => picture.nodeSettings[`nodes/${name}/labels`]?.split(',') ?? []);
  return [...machines, ...new Set(labels.sort())];
}

function instanceCounts() {
  return ['all', ...Array.from(picture.status.nodes, (_, index) => String(index + 1))];
}

/**
 * Returns the fields that name other groups. Each offers only the groups that its setting accepts.
 * @param {string} [own]
 * @returns {Field[]}
 */
function relations(own) {
  const others = configuredNames(picture.status).filter((name) => name !== own);
  const everywhere = others.filter((name) => parentOf(name)?.instances === 'all');
  const ordinary = others.filter((name) => !parentOf(name));
  return [
    { ...NAMES, name: 'needs', label: 'Needs these groups', suggestions: () => others },
    { ...NAMES, name: 'needs_here', label: 'Needs on its machine', suggestions: () => everywhere },
    { ...NAMES, name: 'restart_with', label: 'Restarts with', suggestions: () => ordinary },
  ];
}

/**
 * @param {Field[]} fields
 * @param {Settings} settings
 */
const filled = (fields, settings) => fields.map((one) => ({ ...one, value: settings[one.name] }));

/** @param {Settings} settings */
const assignments = (settings) =>
  Object.entries(settings).map(([name, value]) => `${name}=${value && isSecret(name) ? '…' : value}`);

/**
 * Refuses a name that would change the meaning of a request's path.
 * @param {string} name
 */
function checkName(name) {
  if (/^[A-Za-z0-9][\w.-]*$/.test(name)) return;
  throw new InputError('A name begins with one of A–Z, a–z and 0–9, and can also contain “-”, “_” and “.”.');
}

/**
 * Splits a command line as the service does: with a shell's quoting, but without expansions.
 * @param {string} line
 */
function splitCommand(line) {
  const words = [...line.matchAll(/#.*|((?:[^\s'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+)/g)];
  return words
    .filter(([, word]) => word)
    .map(([word]) =>
      word.replace(
        /\\(.)|'([^']*)'|"((?:[^"\\]|\\.)*)"/g,
        (_, escaped, single, double) => escaped ?? single ?? double.replace(/\\([$`"\\])/g, '$1'),
      ),
    );
}

/**
 * Builds the same resources as `qctl group create`.
 * @param {Settings} typed
 * @returns {Promise<import('./form.js').Edit>}
 */
async function creation(typed) {
  await completeAddress(typed);
  const given = Object.fromEntries(Object.entries(typed).filter(([, value]) => value));
  const { [NAME.name]: group = '', command, ...options } = given;
  const { address, service: unit, check, user, ...settings } = options;
  checkName(group);
  if (unit && command) throw new InputError('Enter a unit or a command. You can add more later.');
  if (user && !command) throw new InputError('Only a command can have a user.');
  if (!unit && !command && (check || !address)) throw new InputError('Enter a unit or a command.');
  const resources = [
    address && { name: 'address', kind: 'address', settings: { address } },
    (unit || command) && {
      name: 'service',
      kind: unit ? 'unit' : 'command',
      settings: { unit, command, user, check, needs: address && 'address' },
    },
  ].filter(Boolean);
  const flags = Object.entries(options).flatMap(([name, value]) => {
    const flag = `--${name.replaceAll('_', '-')}`;
    return value.startsWith('-') ? [`${flag}=${value}`] : [flag, value];
  });
  return {
    title: `Create ${group}`,
    group,
    path: `/groups/${group}`,
    body: { settings, resources },
    words: ['group', 'create', group, ...flags, ...(command ? ['--', ...splitCommand(command)] : [])],
  };
}

export function createGroup() {
  const fields = [
    { ...NAME, example: 'shop' },
    { name: 'address', label: 'Address or host name', example: '10.0.0.50/24', isShort: true },
    DESCRIPTION,
    { name: 'service', label: 'A systemd unit', example: 'nginx' },
    { name: 'command', label: 'Or a command', example: '/usr/local/bin/shop' },
    USER,
    PREFER,
    CHECK,
    ...relations(),
    PRIORITY,
    INSTANCES,
  ];
  openForm('New group', fields, creation);
}

/**
 * @param {string} group
 * @param {Settings} current
 */
export function editGroup(group, current) {
  const fields = [DESCRIPTION, PREFER, ONLY, FAILBACK, INSTANCES, ...relations(group), PRIORITY, ...RECOVERY];
  openForm(
    `Settings of ${group}`,
    filled([...fields, { ...OTHERS, example: 'after=db' }], current),
    (settings) => ({
      title: `Change ${group}`,
      group,
      path: `/groups/${group}/set`,
      body: { settings },
      words: ['group', 'set', group, ...assignments(settings)],
    }),
    {
      title: `Delete ${group}`,
      group,
      path: `/groups/${group}/delete`,
      body: { yes: true },
      words: ['group', 'delete', group, '--yes'],
      isRemoval: true,
    },
  );
}

/**
 * @param {import('./definition.js').Group} owner
 * @param {string} name
 * @param {Settings} current
 */
export function editResource({ name: group, resources }, name, current) {
  const [fullName, path] = [`${group}.${name}`, `/resources/${group}/${name}`];
  const canBeChecked = current.check || ['unit', 'command'].includes(resources[name].kind);
  const siblings = () => Object.keys(resources).filter((other) => other !== name);
  const fields = [
    ...parametersOf(resources[name]).map(([key, value]) => ({ name: key, value })),
    ...filled(canBeChecked ? [CHECK, ...CHECK_RULES] : [], current),
    ...filled([{ ...NAMES, name: 'needs', label: 'Needs these resources', suggestions: siblings }, RESTART], current),
    { ...OTHERS, example: 'start_s=60' },
  ];
  openForm(
    `Edit ${fullName}`,
    fields,
    async (settings) => {
      if (resources[name].kind === 'address') await completeAddress(settings);
      return {
        title: `Change ${fullName}`,
        group,
        path: `${path}/set`,
        body: { settings },
        words: ['resource', 'set', fullName, ...assignments(settings)],
      };
    },
    {
      title: `Remove ${fullName}`,
      group,
      path: `${path}/remove`,
      body: {},
      words: ['resource', 'remove', fullName],
      isRemoval: true,
    },
  );
}

/** @param {string} group */
export function addResource(group) {
  const fields = [
    { ...NAME, example: 'cache' },
    { name: 'kind', label: 'Type', isRequired: true, isShort: true, suggestions: () => COMMON_TYPES },
    { ...OTHERS, label: 'Parameters and settings, one KEY=VALUE per line', example: 'unit=redis' },
  ];
  openForm(`New resource in ${group}`, fields, async ({ [NAME.name]: name, kind, ...settings }) => {
    checkName(name);
    if (kind === 'address') await completeAddress(settings);
    return {
      title: `Add ${group}.${name}`,
      group,
      path: `/resources/${group}/${name}/add`,
      body: { resources: [{ name, kind, settings }] },
      words: ['resource', 'add', `${group}.${name}`, kind, ...assignments(settings)],
    };
  });
}
