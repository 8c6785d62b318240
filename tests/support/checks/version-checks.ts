/**
 * Shared checks of version history for every client, whichever subjects it uses. The bucket keeps three versions of
 * each key. Each check has its own keys below `root`.
 */
import assert from 'node:assert/strict';
import { isRingraftError } from '../../../src/base/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import type { KeyClientCheck } from './key-client-checks.js';

/** The operation of each version, and its value if it left one. */
export async function historyOf(
  client: KeyClient,
  bucket: string,
  key: string,
): Promise<readonly string[] | undefined> {
  const history = await client.history(bucket, key);
  return history?.versions.map(({ op, value }) => (op === 'put' ? value.toString() : op));
}

const isVersionNotKept = (error: unknown): boolean =>
  isRingraftError(error, 'NOT_FOUND') && error.fields.missing === 'version';

export const versionChecks: Readonly<Record<string, KeyClientCheck>> = {
  async 'versions are listed, the newest last, and read by their revisions'(client, bucket, root) {
    const key = `${root}k`;
    assert.equal(await client.history(bucket, key), undefined);
    const startedAtMs = Date.now();
    const revisions: number[] = [];
    for (const value of ['1', '2', '3']) revisions.push((await client.put(bucket, key, value)).revision);
    revisions.push((await client.incr(bucket, key, 39)).revision);
    const history = await client.history(bucket, key);
    assert.deepEqual(await historyOf(client, bucket, key), ['2', '3', '42']);
    assert.deepEqual(
      history?.versions.map(({ revision }) => revision),
      revisions.slice(1),
    );
    assert.deepEqual([history?.revision, history?.more, history?.consistency], [revisions[3], false, 'linearizable']);
    for (const { writtenAtMs = 0 } of history?.versions ?? []) assert(Math.abs(writtenAtMs - startedAtMs) < 120_000);
    const [first = 0, second = 0] = revisions;
    assert.equal((await client.get(bucket, key, { revision: second }))?.value.toString(), '2');
    await assert.rejects(client.get(bucket, key, { revision: first }), isVersionNotKept);
    for (const consistency of ['lease', 'quorum'] as const) {
      assert.equal((await client.history(bucket, key, { consistency }))?.versions.length, 3);
      assert.equal((await client.get(bucket, key, { revision: second, consistency }))?.value.toString(), '2');
      await assert.rejects(client.get(bucket, key, { revision: first, consistency }), isVersionNotKept);
    }
    const earlierHistory = await client.history(bucket, key, { revision: revisions[2] as number });
    assert.deepEqual(
      earlierHistory?.versions.map(({ value }) => value.toString()),
      ['2', '3'],
    );
  },

  async 'a key that was removed keeps its history until it is purged'(client, bucket, root) {
    const key = `${root}k`;
    await client.put(bucket, key, Buffer.from([0xff, 0]));
    const { revision } = await client.delete(bucket, key);
    assert.deepEqual(
      (await client.history(bucket, key))?.versions.map(({ op, value }) => [op, [...value]]),
      [
        ['put', [0xff, 0]],
        ['del', []],
      ],
    );
    await assert.rejects(client.get(bucket, key, { revision }), isVersionNotKept);
    assert.equal(await client.get(bucket, key), undefined);
    assert.equal(await client.exists(bucket, key), undefined);
    assert.equal((await client.delete(bucket, key)).found, false);
    assert.equal((await client.delete(bucket, key, { purge: true })).found, true);
    assert.equal(await client.history(bucket, key), undefined);
    assert.equal((await client.delete(bucket, key, { purge: true })).found, false);
  },

  async 'more than a message carries comes all the same'(client, bucket, root) {
    const key = `${root}k`;
    // In JSON each byte of these takes six.
    const values = ['1', '2', '3'].map((digit) => `${digit}${'\u0001'.repeat(150_000)}`);
    for (const value of values) await client.put(bucket, key, value);
    const history = await client.history(bucket, key, { timeoutMs: 60_000 });
    assert.equal(history?.versions.map(({ value }) => value.toString()).join('') === values.join(''), true);
  },
};
