/** Values that go to value files on a real cluster, and the files of its nodes. */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { forEachChunk } from '../../../src/tools/load-generator/index.js';
import type { TestCluster } from '../cluster.js';

export const mebibyte = 1024 * 1024;
/** The cache is so small that reads go to the files. */
export const settings = { engine: { cacheBytes: mebibyte } };
const sizes = [600, 5000, 70_000, 300_000];

export async function valueFileFixture(cluster: TestCluster, keyCount: number) {
  const client = await cluster.client();
  let round = 0;

  /** Alternates between random bytes and text. */
  function valueAt(at: number): Buffer {
    const bytes = sizes[at % sizes.length] as number;
    if (at % 8 >= 4) return Buffer.alloc(bytes, `{"key":${at},"round":${round}},`);
    return createHash('shake256', { outputLength: bytes }).update(`${at} ${round}`).digest();
  }

  const forEachKey = (work: (at: number) => Promise<unknown>): Promise<void> =>
    forEachChunk({ count: keyCount, chunkSize: 1, concurrency: 8 }, async (at) => void (await work(at)));

  async function writeAll(): Promise<void> {
    round++;
    await forEachKey((at) => client.put('default', `key-${at}`, valueAt(at)));
  }

  async function wrongKeys(bucket = 'default'): Promise<readonly number[]> {
    const mismatchedKeys: number[] = [];
    await forEachKey(async (at) => {
      if ((await client.get(bucket, `key-${at}`))?.value.equals(valueAt(at)) !== true) mismatchedKeys.push(at);
    });
    return mismatchedKeys;
  }

  function filesOf(node: string): readonly string[] {
    const directory = join(cluster.dataDirectoryOf(node), 'state', 'values');
    return existsSync(directory) ? readdirSync(directory).map((name) => join(directory, name)) : [];
  }

  const bytesOf = (node: string): number =>
    filesOf(node).reduce((sum, path) => sum + (statSync(path, { throwIfNoEntry: false })?.size ?? 0), 0);

  async function isIntact(node: string): Promise<boolean> {
    const status = await client.admin.nodeStatus(node, 1000).catch(() => undefined);
    const { code } = await cluster.kvctl(['shard', 'check']);
    return status?.shards.every(({ damage }) => damage === null) === true && code === 0;
  }

  return { client, writeAll, wrongKeys, filesOf, bytesOf, isIntact };
}
