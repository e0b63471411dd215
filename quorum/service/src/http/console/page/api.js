// Requests to the node, through whatever has served this page.

const SESSION = 'qctl-session';

/** Why a request failed, as the service words it. `status` is 0 when nothing answered. */
export class Refusal extends Error {
  constructor(status, { error = {}, login } = {}) {
    super(error.message ?? 'there was no answer');
    Object.assign(this, { status, login, code: error.code, next: error.next, outcome: error.outcome ?? 'unknown' });
  }
}

/** The browser's storage for this origin. Where that is forbidden, values last as long as the page. */
export const stored = (() => {
  try {
    return window.localStorage;
  } catch {
    return {};
  }
})();

let onLocked = () => {};

/** Names who is called when a request needs a login. */
export const whenLocked = (handler) => (onLocked = handler);

async function send(path, body, withinMs) {
  const headers = { 'qctl-within-ms': withinMs };
  if (body) headers['content-type'] = 'application/json';
  if (stored[SESSION]) headers.authorization = `Bearer ${stored[SESSION]}`;
  const request = { method: body ? 'POST' : 'GET', headers, body: body && JSON.stringify(body) };
  let response, text;
  try {
    // The service answers at its time limit with what it still waits for, so it gets a little longer.
    response = await fetch(path, { ...request, signal: AbortSignal.timeout(withinMs + 1000) });
    text = await response.text();
  } catch (error) {
    throw Object.assign(new Refusal(0), { isUnreachable: error.name !== 'TimeoutError' });
  }
  if (response.ok) return text;
  const isJson = response.headers.get('content-type')?.startsWith('application/json');
  const refusal = new Refusal(response.status, isJson ? JSON.parse(text) : {});
  if (response.status === 401) onLocked(refusal);
  throw refusal;
}

export const get = async (path, withinMs = 8000) => JSON.parse(await send(`/v1${path}`, undefined, withinMs));
export const post = async (path, body, withinMs = 10_000) =>
  JSON.parse((await send(`/v1${path}`, body, withinMs)) || '{}');

/** An answer with one document on each line. */
export async function getLines(path) {
  const text = await send(`/v1${path}`, undefined, 20_000);
  return text
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line));
}

/** Trades the secret of a link of `qctl console` for a session. */
export async function enter(link) {
  stored[SESSION] = JSON.parse(await send('/console/enter', { link }, 10_000)).session;
}

export const hasSession = () => Boolean(stored[SESSION]);

export async function logOut() {
  await post('/logout', {});
  delete stored[SESSION];
}
