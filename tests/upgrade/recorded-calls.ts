/** Calls every method of the TypeScript client as programs do, and records its result or error. */

import type { DirectClient } from '../../src/client/direct/index.js';
import type { BatchOperation, ScanOptions } from '../../src/protocol/calls/index.js';
import { refusalWithoutResend } from '../support/real-cluster/resent-writes.js';
import { until } from '../support/until.js';
import { maskKeyResponse, maskState } from './comparison.js';
import type { Recording } from './recording.js';

type Failure = { readonly code?: string; readonly happened?: string; readonly fields?: unknown };

/** Rejects with the refusal of a write that was sent only once. */
async function throwRefusal(write: () => Promise<unknown>): Promise<void> {
  const failure = await refusalWithoutResend(() =>
    write().then(
      () => undefined,
      (error) => error,
    ),
  );
  if (failure !== undefined) throw failure;
}

export async function recordCalls(client: DirectClient, recording: Recording, bucket: string): Promise<void> {
  let callCount = 0;
  const call = async <T>(
    description: string,
    work: () => Promise<T>,
    mask = maskKeyResponse,
  ): Promise<T | undefined> => {
    const label = `client ${++callCount} ${description}`;
    try {
      const result = await work();
      recording.add(label, mask(result));
      return result;
    } catch (error) {
      const { code, happened, fields } = error as Failure;
      recording.add(label, maskKeyResponse({ code, happened, fields }));
      return undefined;
    }
  };
  const scanAll = async (options: ScanOptions) => {
    const items: unknown[] = [];
    for await (const item of client.scan(bucket, options)) items.push(item);
    return items;
  };
  const bytes = Buffer.from([0, 255, 10]);
  const putResult = await call('put', () => client.put(bucket, 'k', 'one'));
  const revision = putResult?.revision ?? 0;
  await call('put if absent', () => client.put(bucket, 'k', 'two', { ifAbsent: true }));
  await call('put if revision', () => client.put(bucket, 'k', 'two', { ifRevision: revision }));
  await call('put if an old revision', () => client.put(bucket, 'k', 'three', { ifRevision: revision }));
  await call('put if value', () => client.put(bucket, 'k', 'three', { ifValue: Buffer.from('two') }));
  for (const consistency of ['linearizable', 'lease', 'quorum'] as const) {
    await call(`get ${consistency}`, () => client.get(bucket, 'k', { consistency }));
  }
  // A replica may rightly lag for a moment.
  const currentEntry = await until('a replica has the last value', async () => {
    const entry = await client.get(bucket, 'k', { consistency: 'one' });
    return entry?.value.toString() === 'three' && entry;
  });
  await call('get one', async () => currentEntry);
  await call('get a missing key', () => client.get(bucket, 'nothing'));
  await call('get from no bucket', () => client.get('nowhere', 'k'));
  await call('lookUp', () => client.lookUp(bucket, 'nothing'));
  await call('exists', () => client.exists(bucket, 'k'));
  await call('put bytes', () => client.put(bucket, bytes, bytes, { ttlMs: 3_600_000 }));
  await call('get bytes', () => client.get(bucket, bytes));
  await call('put too much', () => throwRefusal(() => client.put(bucket, 'large', Buffer.alloc(524_289))));
  await call('incr', () => client.incr(bucket, 'visits', 41));
  await call('incr text', () => throwRefusal(() => client.incr(bucket, 'k')));
  await call('append', () => client.append(bucket, 'log', 'one,'));
  await call('touch', () => client.touch(bucket, 'log', 60_000));
  await call('putMany', () =>
    client.putMany(
      bucket,
      ['a', 'b', 'c'].map((key) => [key, key] as const),
    ),
  );
  await call('getMany', () => client.getMany(bucket, ['a', 'nothing', 'c']));
  await call('scan', () => scanAll({ prefix: Buffer.from('a') }));
  await call('scan backwards', () => scanAll({ reverse: true, limit: 2, keysOnly: true }));
  await call('count', () => client.count(bucket));
  const operations: readonly BatchOperation[] = [
    { op: 'get', key: 'a' },
    { op: 'put', key: 'd', value: 'd' },
    { op: 'incr', key: 'visits/batch', by: 2 },
    { op: 'delete', key: 'nothing' },
  ];
  await call('batch', () => client.batch(bucket, operations));
  await call('deleteMany', () => client.deleteMany(bucket, ['a', 'b', 'nothing']));
  await call('delete', () => client.delete(bucket, 'k'));
  await call('map', () => client.map(), maskState);
  await call('nodeStatus', () => client.admin.nodeStatus('n3'), maskState);
  await call('nodeStatus of a shard', () => client.admin.nodeStatus('n3', undefined, 2), maskState);
  await call('nodeStatus of nobody', () => client.admin.nodeStatus('n9'));
  await call('transferLeader of no shard', () => client.admin.transferLeader(99, 'n1', 60_000));
  await call('rebuildReplica of no shard', () => client.admin.rebuildReplica(99, 'n1', 60_000));
  await call('manage', () => client.admin.manage({ op: 'view' }), maskState);
}
