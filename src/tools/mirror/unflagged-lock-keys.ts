/**
 * Finds the keys of locks, semaphores and elections by their names (src/client/locks/lock-queue.ts). A mirror whose progress
 * lacks `omitsLeased` may have copied them. In a promoted bucket they would hold their locks forever.
 */
import type { MirrorTarget } from '../../router/mirror/index.js';

/** Each pattern begins with a name that has a tag. */
const queueKeyPattern = /^(.*\{[^}]+\}.*)\/(lock|semaphore|election)\/q?[0-9a-f]{16}$/s;
const ticketKeyPattern = /\{[^}]+\}.*\/tickets\/(lock|semaphore|election)(-holders\/|-order\/\d{16}-)q[0-9a-f]{16}$/s;

/**
 * The result includes the leader's value key of every election that has a candidate, although that key may not exist.
 */
export async function findLockKeys(target: Pick<MirrorTarget, 'keys'>): Promise<readonly Buffer[]> {
  const lockKeys = new Set<string>();
  for await (const keys of target.keys()) {
    for (const { key } of keys) {
      const text = key.toString('latin1');
      const [, name, kind] = queueKeyPattern.exec(text) ?? [];
      if (kind !== undefined || ticketKeyPattern.test(text)) lockKeys.add(text);
      if (kind === 'election') lockKeys.add(`${name}/leader`);
    }
  }
  // Elected leaders' value keys come first. They are found through the candidates' keys, so those must still exist if
  // the removal is interrupted.
  const leaderRank = (text: string): number => Number(text.endsWith('/leader'));
  return [...lockKeys].sort((a, b) => leaderRank(b) - leaderRank(a)).map((text) => Buffer.from(text, 'latin1'));
}
