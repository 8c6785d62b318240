/**
 * Goal: the history of an ordered bucket names every key, even if a value that is read separately has been overwritten.
 * Method: one scripted page, and scripted results of gets.
 */
import test from '#ava';
import { systemClock as clock } from '../../../../src/base/index.js';
import { KvBucket } from '../../../../src/client/nats-kv/bucket.js';
import { NoopKvCodecs } from '../../../../src/client/nats-kv/keys.js';

/** The page lacks the values of the keys that begin with `large`. `current` has the only retained revision of those keys. */
async function historyOf(keys: readonly string[], current: Record<string, number>): Promise<readonly string[]> {
  const events = keys.map((key, at) => ({
    op: 'put',
    key,
    revision: at + 1,
    writtenAtMs: 1,
    ...(!key.startsWith('large') && { value: 'v' }),
  }));
  const page = { events, since: '1', caughtUp: true, sequence: { ttlMs: 0, nowMs: 1 } };
  const requester = {
    clock,
    fetchBucketKind: async () => ({ isOrdered: true }),
    findLiveNode: async () => undefined,
    request: async () => ({ data: Buffer.from(JSON.stringify(page)), headers: new Map() }),
  };
  const bucket = new KvBucket({ requester, name: 'b', codec: NoopKvCodecs() } as never);
  bucket['readStored'] = async (rawKey, revision = current[rawKey]) =>
    revision !== undefined && revision === current[rawKey]
      ? { rawKey, revision, bytes: new Uint8Array(), operation: 'PUT' }
      : null;
  const lines: string[] = [];
  for await (const { key, revision, delta } of await bucket.history()) lines.push(`${key} ${revision} ${delta}`);
  return lines;
}

test('a key whose listed versions are gone comes last, with its newest version', async (t) => {
  const lines = await historyOf(['large1', 'large2', 'a'], { large1: 5, large2: 4 });
  t.deepEqual(lines, ['a 3 2', 'large2 4 1', 'large1 5 0']);
});

test('a key with a later listed version is not repeated, and the last entry has delta 0', async (t) => {
  t.deepEqual(await historyOf(['large1', 'large1', 'large2'], { large1: 2 }), ['large1 2 0']);
});
