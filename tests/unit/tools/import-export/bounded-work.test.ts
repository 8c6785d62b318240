/** Goal: the checks around an import take bounded memory and requests. Method: fake clients that count. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import type { ScanItem, ScanOptions } from '../../../../src/protocol/calls/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import type { MapBucket } from '../../../../src/protocol/wire/index.js';
import { warnOfUnsuitablePath } from '../../../../src/tools/cli/commands/listing/index-type-warnings.js';
import type { Context } from '../../../../src/tools/cli/frame/context.js';
import { DryRunClient, storeRecords } from '../../../../src/tools/import-export/index.js';
import type { ImportClient } from '../../../../src/tools/import-export/record.js';
import { FakeClient } from '../../../support/fakes/fake-client.js';

await initHash();

for (const [what, settings, ifAbsent] of [
  ['unique indexes', { indexes: [{ id: 1, name: 'e', on: '$.e', unique: 'kept' }] }, false],
  ['the quota', { maxBytes: 2 ** 40 }, false],
  ['repeated keys', {}, true],
] as const) {
  test(`a dry run stops remembering rows for ${what}, and says so`, async (t) => {
    const bucket = { id: 1, name: 'b', ...settings } as unknown as MapBucket;
    const client = new DryRunClient({ client: new FakeClient(), bucket, shards: undefined, timeoutMs: 1000 });
    for (let at = 0; at < 1000; at++) {
      await client.putMany('b', [[String(at).padEnd(60_000, 'k'), `{"e":${at}}`]], { ifAbsent });
    }
    t.regex([...client.skippedChecks].join('\n'), new RegExp(`^${what} beyond the first \\d+ rows$`, 'm'));
  });
}

/** Imports rows into a unique index where each key holds its own number. A request applies its writes in reverse. */
async function importUnique(rows: readonly (readonly [key: number, value: number])[]) {
  const owners = new Map(Array.from({ length: 2000 }, (_, at) => [String(at), String(at)]));
  let requests = 0;
  const putMany: ImportClient['putMany'] = async (_bucket, pairs) => {
    requests++;
    await new Promise(setImmediate);
    const outcomes = pairs.toReversed().map(([key, value]) => {
      if (owners.has(`${value}`)) return { ok: false, error: new RingraftError('NOT_UNIQUE', 'taken') } as const;
      owners.delete(`${key}`);
      owners.set(`${value}`, `${key}`);
      return { ok: true, result: undefined } as const;
    });
    return outcomes.reverse();
  };
  async function* groups() {
    yield rows.map(([key, value], at) => ({
      key: Buffer.from(`${key}`),
      value: Buffer.from(`${value}`),
      line: at + 1,
    }));
  }
  const { stored } = await storeRecords({ putMany } as ImportClient, 'b', groups(), {
    timeoutMs: 1000,
    signal: new AbortController().signal,
    onRejected: () => {},
    uniqueValuesOf: ({ value }) => [`${value}`],
  });
  return { stored, requests, owners };
}

test('each row may take the unique value that the row before it frees, across batches', async (t) => {
  t.like(await importUnique(Array.from({ length: 1200 }, (_, at) => [at, at - 1])), { stored: 1200 });
  const { owners } = await importUnique([
    [0, -1],
    [1, -2],
    [1, 0],
  ]);
  t.deepEqual([owners.get('0'), owners.get('-2')], ['1', undefined]);
});

test('real duplicates cost one more request for each batch', async (t) => {
  t.like(await importUnique(Array.from({ length: 1024 }, (_, at) => [5000 + at, at])), { stored: 0, requests: 4 });
});

test('the hint of a new index reads about 1 MB of values', async (t) => {
  let values = 0;
  class Counting extends FakeClient {
    override get(...args: Parameters<FakeClient['get']>) {
      values++;
      return super.get(...args);
    }
    override async *scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
      if (options.keysOnly !== true) values += this.entries.size;
      yield* super.scan(bucket, options);
    }
  }
  const client = new Counting();
  for (let at = 0; at < 10; at++) await client.put('b', `k${at}`, JSON.stringify({ n: '1', x: 'x'.repeat(700_000) }));
  const warnings: string[] = [];
  const context = { connectKeyClient: async () => client, warn: (text: string) => warnings.push(text) };
  await warnOfUnsuitablePath(context as unknown as Context, 'b', '$.n');
  t.deepEqual([values, warnings.length], [2, 1]);
});
