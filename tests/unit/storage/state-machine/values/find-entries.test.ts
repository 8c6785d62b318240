/**
 * Goal: a query for many index entries finds exactly their matches, page by page, on every engine, including unflushed
 * changes.
 * Method: random indexes and queries, compared with a filter over a sorted list.
 */
import test from '#ava';
import { bytesToMapKey, emptyBytes, keyAfter, randomBetween, seededRandom } from '../../../../../src/base/index.js';
import {
  IndexQueries,
  type IndexQueriesDeps,
} from '../../../../../src/node/multiraft/operations/scans/index-queries.js';
import { encodeIndexEntry } from '../../../../../src/protocol/indexes/entries.js';
import type { ScanRequest } from '../../../../../src/protocol/wire/index.js';
import { type Engine, engineTypes, openEngine } from '../../../../../src/storage/engine/index.js';
import { secondaryIndexKey } from '../../../../../src/storage/state-machine/indexes/field-keys.js';
import { IndexChanges } from '../../../../../src/storage/state-machine/indexes/index-changes.js';
import { writeBatch } from '../../../../../src/storage/state-machine/records/ranges.js';
import { type EntryQuery, findEntries } from '../../../../../src/storage/state-machine/values/find-entries.js';
import { testSeed } from '../../../../support/seed.js';
import { indexOn } from '../../../../support/storage/index-fixture.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

type Parts = Parameters<typeof findEntries>[0];
type Page = Parameters<Parameters<typeof findEntries>[3]>[1];

const index = indexOn(1, '$.n');
const record = Buffer.from([1]);
/** Negative integers end in 0xff bytes. */
const entries = Array.from({ length: 300 }, (_, at) => encodeIndexEntry(at % 2 === 0 ? at - 150 : `text${at}`));
/** So many keys have this entry that an iterator stops before their end. */
const popular = entries[40] as Buffer;

async function allPlaces(engine: Engine, changes: IndexChanges, query: Omit<EntryQuery, 'gte'>): Promise<string[]> {
  const places: string[] = [];
  for (let gte = emptyBytes; ;) {
    const { pairs, more, resumeAfter } = await new Promise<Page>((resolve, reject) =>
      findEntries({ engine } as Parts, [changes], { ...query, gte }, (error, page) =>
        error ? reject(error) : resolve(page),
      ),
    );
    places.push(...pairs.map(({ key }) => bytesToMapKey(key)));
    if (!more) return places;
    gte = keyAfter(resumeAfter);
  }
}

for (const type of engineTypes) {
  test(`${type}: a query for many entries finds exactly their matches`, (t) =>
    inDirectory('find-entries', async (directory) => {
      t.log(`seed ${testSeed}`);
      const random = seededRandom(testSeed);
      const isDrawn = (oneIn: number): boolean => randomBetween(random, 1, oneIn) === 1;
      const engine = openEngine(type, directory);
      await engine.open();
      const batch = engine.batch();
      const changes = new IndexChanges();
      const present: { readonly entry: Buffer; readonly key: string }[] = [];
      for (const entry of entries) {
        for (let at = 0; at < (entry === popular ? 1200 : 2); at++) {
          const key = `${isDrawn(10) || (entry === popular && at < 1000) ? 'elsewhere' : 'key'}${at}`;
          const name = secondaryIndexKey(index, Buffer.concat([entry, Buffer.from(key)]));
          const isStored = isDrawn(2);
          const isChanged = isDrawn(5);
          if (isStored) batch.put(name, record);
          if (isChanged) changes.set(bytesToMapKey(name), isStored ? null : record);
          if (isStored !== isChanged && key.startsWith('key')) present.push({ entry, key });
        }
      }
      await writeBatch(batch, false);
      const accept = (key: Buffer): boolean => key.toString().startsWith('key');
      for (const [oneIn, limit, maxBytes] of [
        [1, 1000, 1e6],
        [2, 60, 1e6],
        [5, 1000, 2000],
        [30, 20, 1e6],
        [100, 1000, 1e6],
      ] as const) {
        const asked = [...entries.filter(() => isDrawn(oneIn)), popular, popular];
        const expected = present
          .filter(({ entry }) => asked.includes(entry))
          .map(({ entry, key }) => bytesToMapKey(entry) + key);
        t.deepEqual(
          await allPlaces(engine, changes, { index, entries: asked, limit, maxBytes, accept }),
          expected.sort(),
        );
      }
      await engine.close();
    }));
}

test('a query names at most 1,024 entries', (t) => {
  const bucket = { id: index.bucketId, isRemoved: false, indexes: [index] };
  const queries = new IndexQueries({ localMap: { bucket: () => bucket } } as unknown as IndexQueriesDeps);
  const sendRequest = (count: number) =>
    queries.resolveQuery({
      query: { indexId: index.id, entries: new Array(count).fill(popular) },
    } as unknown as ScanRequest);
  t.is(sendRequest(1024)?.index.id, index.id);
  t.throws(() => sendRequest(1025), { code: 'BAD_REQUEST', message: /at most 1024 entries/ });
});
