"""Scripts that the rows run inside the page."""

# The lowest contrast between any visible text and its background, by WCAG, and that text.
LOWEST_CONTRAST = r"""(() => {
  const channels = (colour) => colour.match(/[\d.]+/g).map(Number);
  const linear = (value) => (value <= 10 ? value / 3294.6 : ((value / 255 + 0.055) / 1.055) ** 2.4);
  const light = ([r, g, b]) => 0.2126 * linear(r) + 0.7152 * linear(g) + 0.0722 * linear(b) + 0.05;
  const behind = (one) => {
    const colour = channels(getComputedStyle(one).backgroundColor);
    return colour[3] === 0 ? behind(one.parentElement) : colour;
  };
  const hasText = (one) =>
    one.checkVisibility() && [...one.childNodes].some((node) => node.data?.trim());
  return [...document.body.querySelectorAll('*')].filter(hasText).map((one) => {
    const ratio = light(channels(getComputedStyle(one).color)) / light(behind(one));
    return [Math.max(ratio, 1 / ratio), one.textContent];
  }).sort((a, b) => a[0] - b[0])[0];
})()"""

# Notes every sentence that the page shows, however briefly.
RECORD_SENTENCES = """
window.sentences = [];
window.watched = document.getElementById('sentence');
new MutationObserver(() => sentences.push(watched.textContent))
  .observe(watched, { subtree: true, childList: true, characterData: true });
"""

# The service refuses markup as a name. This plays one that does not, by changing every answer.
RENAME = """
const real = fetch;
window.fetch = async (path, options) => {
  const answer = await real(path.replaceAll(MARKUP, 'a'), options);
  const text = (await answer.text()).replace(/"(alpha|a|web|service)"/g, JSON.stringify(MARKUP));
  return new Response(text, answer);
};
"""

# Sends requests without a button, and returns the status of the answer.
STATUS = "import('/page/api.js').then((api) => api.{}).then(() => 200, (refusal) => refusal.status)"
STOP_WEB = STATUS.format("post('/groups/web/stop', {})")
READ_OUTPUT = STATUS.format("get('/output?group=app')")

# Gives web an address and a replicated database with a password, which these machines cannot run.
ADDRESS_AND_COPY = """
const real = fetch;
window.fetch = async (path, options) => {
  const answer = await real(path, options);
  if (path === '/v1/copies' && answer.ok)
    return Response.json([{ group: 'web', node: 'c', state: 'catching-up' }]);
  if (path !== '/v1/status') return answer;
  const status = await answer.json();
  Object.assign(status.groups.find((group) => group.name === 'web').resources, {
    address: { kind: 'address', state: 'online', parameters: { address: '192.0.2.50/24' } },
    data: { kind: 'postgresql', state: 'online', parameters: { data: '/db', password: 'hunter' } },
  });
  return Response.json(status);
};
"""
