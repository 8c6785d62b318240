/**
 * The nodes that were added to or removed from a local cluster since its configuration was written. The list is stored
 * beside the data, so that `kvctl up` starts the current members.
 */
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withStateLock } from './state-lock.js';

/** An added node starts with `--join`, and gets its configuration from the cluster. */
export type AddedNode = { readonly id: string; readonly zone: string; readonly weight: number };

export type Membership = { readonly added: readonly AddedNode[]; readonly removed: readonly string[] };

const fileName = 'membership.json';

export function readMembership(directory: string): Membership {
  try {
    return JSON.parse(readFileSync(join(directory, fileName), 'utf8')) as Membership;
  } catch {
    return { added: [], removed: [] };
  }
}

function changeMembership(directory: string, change: (membership: Membership) => Membership): void {
  withStateLock(directory, () => {
    const path = join(directory, fileName);
    writeFileSync(`${path}.new`, `${JSON.stringify(change(readMembership(directory)), null, 2)}\n`);
    renameSync(`${path}.new`, path);
  });
}

export function recordAdded(directory: string, node: AddedNode): void {
  changeMembership(directory, ({ added, removed }) => ({
    added: [...added.filter(({ id }) => id !== node.id), node],
    removed: removed.filter((id) => id !== node.id),
  }));
}

export function recordNodeRemoved(directory: string, removedId: string): void {
  changeMembership(directory, ({ added, removed }) => ({
    added: added.filter(({ id }) => id !== removedId),
    removed: [...removed.filter((id) => id !== removedId), removedId],
  }));
}

/** Call this when the cluster's data is deleted. */
export function removeMembership(directory: string): void {
  rmSync(join(directory, fileName), { force: true });
}
