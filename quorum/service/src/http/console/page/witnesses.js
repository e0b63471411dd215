// Witnesses, and the names of the quorum disks that machines host.

import { picture } from './feed.js';

/** A hosted disk's name: the kind of machine, its name, its addresses and its key. */
const HOSTED_DISK = /\b((?:node|witness):[^\s@]+)@(\S+)\/[0-9a-f]{64}/g;

/**
 * Shortens every hosted disk's name in a text to the form `witness:pi`.
 * @param {string} text
 */
export const withShortNames = (text) => text.replace(HOSTED_DISK, '$1');

/**
 * Returns the witnesses. The owner's report counts first, and then the answering node's probe.
 * @returns {{name: string, role: string, address: string, state: string}[]}
 */
export function witnesses() {
  return picture.hostedDisks
    .filter((disk) => disk.is_witness)
    .map(({ host, name, role, responds, wwid }) => {
      const reported = picture.status.disks?.list.find((one) => one.wwid === wwid)?.state;
      let state = responds || reported === 'current' ? 'online' : 'unknown';
      if (reported === 'not-responding' || responds === false) state = 'unreachable';
      return { name: host, role, address: name.replace(HOSTED_DISK, '$2'), state };
    });
}
