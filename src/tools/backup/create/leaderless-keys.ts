/**
 * Reads the keys of a leaderless bucket, merged from all replicas. This is not a snapshot: each key has the value that
 * it had when it was read.
 */
import { hasCode, noResponseCodes, pause, RingraftError } from '../../../base/index.js';
import type { ShownBucket } from '../../../router/admin-tasks/index.js';
import { type CopyingDeps, decodeChunk, type LineStream } from './stream-copier.js';

const requestTimeoutMs = 10_000;
const maxTries = 20;
const retryMs = 300;

/** Any of `nodes` can coordinate the read. `onUnresponsive` gets the nodes that did not respond to the coordinator. */
export const leaderlessStream = (
  { client, clock }: Pick<CopyingDeps, 'client' | 'clock'>,
  nodes: readonly string[],
  { id: bucket }: ShownBucket,
  onUnresponsive: (nodes: readonly string[]) => void,
): LineStream => ({
  name: `bucket/${bucket}`,
  read: async (after) => {
    const request = { op: 'mergedKeys', bucket, ...(after === undefined ? {} : { after }) } as const;
    let failure: unknown;
    for (let tries = 0; tries < maxTries; tries++) {
      try {
        const response = await client.admin.askForBackup(
          nodes[tries % nodes.length] as string,
          request,
          requestTimeoutMs,
        );
        if (!('lines' in response))
          throw new RingraftError(
            'BAD_REQUEST',
            'a node sent an unexpected response to a backup request; check that kvctl and the nodes run compatible releases',
          );
        onUnresponsive(response.piece.silent ?? []);
        return decodeChunk(response.piece, response.lines);
      } catch (error) {
        if (!hasCode(error, noResponseCodes, 'NOT_FOUND')) throw error;
        failure = error;
      }
      await pause(clock, retryMs);
    }
    throw failure;
  },
});
