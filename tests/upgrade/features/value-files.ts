/** Large values that the release moved to value files, plain and compressed, are read and can be changed. */
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Store } from '../../../src/index.js';
import { collect } from '../../support/collect.js';
import { until } from '../../support/until.js';
import { createBucket, type FeatureScenario } from './feature.js';

export const largeBucket = 'large';

function isInValueFile(dataDirectory: string, bytes: Buffer): boolean {
  const directory = join(dataDirectory, 'state', 'values');
  return readdirSync(directory).some((name) => readFileSync(join(directory, name)).includes(bytes));
}

export const valueFiles: FeatureScenario = async (_t, { cluster, released }) => {
  const randomValue = randomBytes(20_000);
  const values = new Map<string, Buffer>();
  for (let at = 0; at < 8; at++) {
    values.set(`compressible/${at}`, Buffer.from(`line of document ${at}\n`.repeat(2000)));
    values.set(`random/${at}`, at === 0 ? randomValue : randomBytes(600 * at));
  }
  await createBucket(released, largeBucket);
  await released.store.bucket(largeBucket).putMany(values);
  // The directory of a chunk has the key of each value, also of a compressed one.
  const markers = [randomValue, Buffer.from('compressible/0')];
  await until('every node of the release has the values in a value file', () =>
    cluster.nodeIds.every((id) => markers.every((marker) => isInValueFile(cluster.dataDirectoryOf(id), marker))),
  );

  async function intactKeys(store: Store): Promise<readonly string[]> {
    const entries = await collect(store.bucket(largeBucket).scan());
    return entries.filter(({ key, value }) => values.get(key)?.equals(value)).map(({ key }) => key);
  }

  return async (t, present, peer) => {
    const keys = [...values.keys()].sort();
    for (const { build, store } of new Set([peer, present])) {
      t.strictSame(await intactKeys(store), keys, `the ${build.name} client reads every value`);
    }
    for (const [key, value] of values) {
      await present.store.bucket(largeBucket).append(key, 'more');
      values.set(key, Buffer.concat([value, Buffer.from('more')]));
    }
    t.strictSame(await intactKeys(peer.store), keys, 'an append builds on each');
  };
};
