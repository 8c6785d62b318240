/** The console's read requests for mirrors and slow operations. */

import { operationNameOf } from '../../protocol/operations/index.js';
import { bucketNameById, fetchTraffic, mainStepsOf, slowestOf } from '../../router/admin-tasks/index.js';
import { fetchMirrors, lagMs, mirrorStateOf, otherSiteLagMs } from '../mirror/index.js';
import { type ConsoleDeps, nodeTimeoutMs } from './deps.js';
import { keyDisplayName } from './key-display.js';
import type { MirrorSummary, SlowOperationList } from './messages/monitoring.js';

const maxSlowOperations = 100;

export async function listMirrors({ client, clock, timeoutMs }: ConsoleDeps): Promise<readonly MirrorSummary[]> {
  const mirrors = await fetchMirrors(client, timeoutMs);
  const nowMs = clock.wallMs();
  return mirrors.map((mirror) => {
    const { bucket, status } = mirror;
    return {
      bucket: bucket.name,
      source: `${bucket.mirror.bucket} of ${bucket.mirror.from}`,
      state: mirrorStateOf(status),
      behindMs: lagMs(mirror, nowMs) ?? null,
      otherBehindMs: otherSiteLagMs(mirror, nowMs) ?? null,
      changes: status?.changes ?? 0,
      node: status?.node ?? null,
      problem: status?.problem ?? null,
    };
  });
}

export async function listSlowOperations({ client }: ConsoleDeps): Promise<SlowOperationList> {
  const { map, nodes, silent } = await fetchTraffic(client, nodeTimeoutMs);
  const operations = slowestOf(nodes, maxSlowOperations).map((slowOperation) => {
    const { tookMs, atMs, node } = slowOperation;
    const key = Buffer.from(slowOperation.key, 'base64');
    return {
      tookMs,
      atMs,
      node,
      shard: slowOperation.shardId,
      operation: operationNameOf(slowOperation.kind),
      steps: mainStepsOf(slowOperation),
      bucket: bucketNameById(map, slowOperation.bucketId),
      id: key.toString('base64url'),
      name: keyDisplayName(key),
    };
  });
  return { operations, silent };
}
