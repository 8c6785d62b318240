/** The console's read requests for mirrors and slow operations. */
import { askTraffic, bucketNameIn, mainStepsOf, slowestOf } from '../../client/admin/index.js';
import { askMirrors, behindMs, otherBehindMs, stateOf } from '../../client/mirror/index.js';
import { nameOfKind } from '../../protocol/operations/index.js';
import type { MirrorSummary, SlowList } from './messages/monitoring.js';
import { type ConsoleParts, nodeTimeoutMs } from './parts.js';
import { keyName } from './shown-keys.js';

const maxSlowOperations = 100;

export async function listMirrors({ client, clock, timeoutMs }: ConsoleParts): Promise<readonly MirrorSummary[]> {
  const mirrors = await askMirrors(client, timeoutMs);
  const nowMs = clock.wallMs();
  return mirrors.map((mirror) => {
    const { bucket, status } = mirror;
    return {
      bucket: bucket.name,
      source: `${bucket.mirror.bucket} of ${bucket.mirror.from}`,
      state: stateOf(status),
      behindMs: behindMs(mirror, nowMs) ?? null,
      otherBehindMs: otherBehindMs(mirror, nowMs) ?? null,
      changes: status?.changes ?? 0,
      node: status?.node ?? null,
      problem: status?.problem ?? null,
    };
  });
}

export async function listSlowOperations({ client }: ConsoleParts): Promise<SlowList> {
  const { map, nodes, silent } = await askTraffic(client, nodeTimeoutMs);
  const operations = slowestOf(nodes, maxSlowOperations).map((one) => {
    const { tookMs, atMs, node } = one;
    const key = Buffer.from(one.key, 'base64');
    return {
      tookMs,
      atMs,
      node,
      shard: one.shardId,
      operation: nameOfKind(one.kind),
      steps: mainStepsOf(one),
      bucket: bucketNameIn(map, one.bucketId),
      id: key.toString('base64url'),
      name: keyName(key),
    };
  });
  return { operations, silent };
}
