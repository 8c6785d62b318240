/** Goal: siblings are listed and exported, and are siblings again after an import, however often it is repeated. */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import type { BatchOperation, BatchResult, ScanItem, Settled } from '../../../../src/protocol/calls/index.js';
import type { MergeKind } from '../../../../src/protocol/wire/index.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';

type Held = { readonly value: Buffer; readonly number: number };

/**
 * A bucket that keeps the values that a write had not seen. A context is the number of the last write that was seen.
 */
class SideBySide extends FakeClient {
  readonly held = new Map<string, readonly Held[]>();
  readonly ttls: (number | undefined)[] = [];
  expiresAtMs: number | undefined;
  private last = 0;

  constructor(kind: MergeKind = 'siblings') {
    super();
    const merging = { kind, writeQuorum: 2, readQuorum: 2, isStrict: false };
    const buckets = [aBucket({ mode: 'leaderless', merging })];
    this.clusterMap = { map: aClusterMap([nodeId('n1')], [], { buckets }), leaders: [] };
  }

  hold(key: string, ...values: readonly (string | Buffer)[]): this {
    this.held.set(
      key,
      values.map((value) => ({ value: Buffer.from(value as string), number: ++this.last })),
    );
    return this;
  }

  override async lookUp() {
    const merged = { context: String(this.last), copies: 2, quorum: 'met' } as const;
    return { item: undefined, consistency: 'quorum' as const, maybeStale: true, ...merged };
  }

  private write(operation: BatchOperation): void {
    if (operation.op !== 'put') throw new RangeError(operation.op);
    const key = operation.key.toString();
    const seen = Number(operation.options?.context ?? this.last);
    this.ttls.push(operation.options?.ttlMs);
    const left = (this.held.get(key) ?? []).filter(({ number }) => number > seen);
    this.held.set(key, [...left, { value: Buffer.from(operation.value as Buffer), number: ++this.last }]);
  }

  override async batch(_bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]> {
    for (const operation of operations) this.write(operation);
    return operations.map(() => ({ ok: true, result: { op: 'put', result: { revision: 0 } } }));
  }

  override async putMany(bucket: string, pairs: readonly (readonly [string | Uint8Array, string | Uint8Array])[]) {
    await this.batch(
      bucket,
      pairs.map(([key, value]) => ({ op: 'put', key, value })),
    );
    return pairs.map(() => ({ ok: true as const, result: { revision: 0 } }));
  }

  override async *scan(): AsyncGenerator<ScanItem> {
    for (const [key, held] of this.held) {
      const values = held.map(({ value }) => value);
      const item = { key: Buffer.from(key), value: values[0] as Buffer, revision: 0 };
      const expiry = this.expiresAtMs === undefined ? {} : { expiresAtMs: this.expiresAtMs };
      yield { ...item, ...(values.length > 1 ? { siblings: values } : {}), ...expiry };
    }
  }

  get values(): Readonly<Record<string, readonly string[]>> {
    return Object.fromEntries(
      [...this.held].map(([key, held]) => [key, held.map(({ value }) => value.toString('latin1'))]),
    );
  }
}

const bytes = Buffer.of(0xff, 0);
const filled = (): SideBySide => new SideBySide().hold('cart', 'pears', bytes, 'a,"b"\n').hold('one', 'figs');
const values = { cart: ['pears', '\xff\0', 'a,"b"\n'], one: ['figs'] };

test('scan prints each sibling, and says that there are several', async (t) => {
  const client = new SideBySide().hold('cart', 'pears', 'plums').hold('one', 'figs');
  const raw = await kvctl(['scan', '-o', 'raw'], { client });
  t.is(raw.out.toString(), 'cart\tpears\ncart\tplums\none\tfigs\n');
  t.is(raw.err, '1 key has siblings (concurrent values); `kvctl get KEY` shows how to resolve them\n');
  t.regex((await kvctl(['scan', '-b', 'carts'], { client })).err, /`kvctl get KEY -b carts`/);
  const table = await kvctl(['scan'], { client });
  t.is(
    table.out.toString(),
    'KEY   REVISION  VALUE\ncart         -  pears\ncart         -  plums\none          -  figs\n',
  );
  const json = await kvctl(['scan', '-o', 'json'], { client });
  t.deepEqual(JSON.parse(json.out.toString()), [
    { key: 'cart', value: 'pears', siblings: ['pears', 'plums'] },
    { key: 'one', value: 'figs' },
  ]);
  t.is(json.err, '');
});

for (const format of ['ndjson', 'csv', 'tsv'] as const) {
  test(`${format} restores all siblings, also repeatedly`, async (t) => {
    const source = filled();
    const { out, code, err } = await kvctl(['export', '--format', format], { client: source });
    t.is(code, 0, err);
    const target = new SideBySide().hold('cart', 'old', 'older');
    for (let times = 0; times < 2; times++) {
      const imported = await kvctl(['import', '--format', format], { client: target, input: [out] });
      t.is(imported.code, 0, imported.err);
      t.regex(imported.err, /^imported 2 keys/);
      t.deepEqual(target.values, values);
    }
  });
}

test('what scan prints as JSON can be imported, too', async (t) => {
  const { out } = await kvctl(['scan', '-o', 'json'], { client: filled() });
  const target = new SideBySide();
  t.is((await kvctl(['import'], { client: target, input: [out] })).code, 0);
  t.deepEqual(target.values, values);
});

test('all siblings keep their TTL', async (t) => {
  const source = filled();
  source.expiresAtMs = Date.now() + 3_600_000;
  const { out } = await kvctl(['export'], { client: source });
  const target = new SideBySide();
  await kvctl(['import'], { client: target, input: [out] });
  t.is(target.ttls.length, 4);
  t.true(target.ttls.every((ttlMs) => ttlMs !== undefined && ttlMs > 0 && ttlMs <= 3_600_000));
});

test('a bucket with one value per key refuses a key with siblings', async (t) => {
  const { out } = await kvctl(['export'], { client: filled() });
  for (const client of [new FakeClient(), new SideBySide('newest')]) {
    const { code, err } = await kvctl(['import'], { client, input: [out] });
    t.is(code, 2);
    t.regex(err, /line 1, key "cart": the key has 3 siblings, but bucket default holds one value per key/);
  }
});

test('other buckets are exported without a siblings column', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a', 'b');
  const { out } = await kvctl(['export', '--format', 'csv'], { client });
  t.is(out.toString(), 'key,value,encoding,expiresAtMs,export\na,b,utf8,,"begin, end 1"\n');
});

test('a sibling list that is not a list, or lacks the value, is reported with its line', async (t) => {
  for (const [siblings, said] of [
    ['"pears"', /line 1, key "a": "siblings" must be a JSON list/],
    ['[1]', /line 1, key "a": "siblings" must be a JSON list/],
    ['["plums","figs"]', /line 1, key "a": "siblings" must include the record's "value"/],
  ] as const) {
    const input = [Buffer.from(`{"key":"a","value":"pears","siblings":${siblings}}\n`)];
    const { code, err } = await kvctl(['import'], { client: new SideBySide(), input });
    t.is(code, 2);
    t.regex(err, said);
  }
});
