// The last line of the page: which machine answers, how old its picture is, and whether it hears the owner.

import { byId, fill, h } from './dom.js';
import { isStale, picture } from './feed.js';
import { span } from './words.js';

export function showSource() {
  const { seen_by: own, owner, role, position } = picture.status;
  const age = Date.now() - picture.confirmedAt;
  const contact = {
    owner: `${own} owns the quorum disk`,
    member: `${own} is in contact with the owner, ${owner}`,
  }[role];
  const marked = (tone, text) => h('span', { class: `marked ${tone} ${tone === 'good' ? '' : 'toned'}` }, text);
  fill(
    byId('source'),
    marked(isStale() ? 'unknown' : 'good', `Answered by ${own}, ${age < 1500 ? 'just now' : `${span(age)} ago`}`),
    !isStale() &&
      (contact
        ? h('span', {}, contact)
        : marked('warn', `${own} cannot reach an owner, so this view may be stale`)),
    h('span', { title: 'Position of its database replica' }, `position ${position}`),
  );
}
