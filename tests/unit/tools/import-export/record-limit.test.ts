/** Goal: every format holds a record to 8 MiB, and an import keeps no more of a file than it needs. Method: endless inputs whose bytes are counted. */
import { gzipSync } from 'node:zlib';
import test from '#ava';
import { type ImportOptions, openRecords } from '../../../../src/tools/import-export/formats.js';
import { storeRecords } from '../../../../src/tools/import-export/importer.js';
import { type ImportedRecord, isBadRecord, type ParsedRecord } from '../../../../src/tools/import-export/record.js';
import { maxRecordTextLength } from '../../../../src/tools/import-export/record-limits.js';
import { maxCells, parseRowAt } from '../../../../src/tools/import-export/table/table-rows.js';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';

const chunkBytes = 64 * 1024;

const usual: ImportOptions = {
  format: undefined,
  path: undefined,
  encoding: undefined,
  redisDatabase: undefined,
  keyEncoding: 'utf8',
  valueEncoding: 'utf8',
  nowMs: 1000,
  notify: () => {},
};

async function* inChunks(bytes: Buffer): AsyncGenerator<Buffer> {
  for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
}

async function recordsOf(input: AsyncIterable<Buffer>, options: Partial<ImportOptions> = {}): Promise<ParsedRecord[]> {
  const all: ParsedRecord[] = [];
  for await (const group of (await openRecords(input, { ...usual, ...options })).records) all.push(...group);
  return all;
}

const endless: readonly (readonly [what: string, start: string, filler: string, options?: Partial<ImportOptions>])[] = [
  ['a row of empty cells', 'key,value\na,b', ','],
  ['a row of empty quoted cells', 'key,value\na,b', ',""'],
  ['a quotation of many lines', 'key,value\na,"', '\n'.padStart(64)],
  ['a row of tabs', 'key\tvalue\na\tb', '\t'],
  ['a row of escaped line ends', 'key\tvalue\na\tb', '\\\n'.padStart(64), { quoting: 'backslash' }],
  ['a JSON line of blanks', '{"key":"a","value":"b"}\n', ' '],
  ['an element of a JSON list', '[{"key":"a","value":[', '0,'],
  ['a value of a JSON object', '{"a":"', 'x', { format: 'map' }],
  ['a pair of etcd', '{"header":{},"kvs":[{', '\n', { format: 'etcd' }],
  ['an entry of Consul', '[{"key":"', 'k', { format: 'consul' }],
];

for (const [what, start, filler, options] of endless) {
  test(`${what} that never ends is refused once it has 8 MiB`, async (t) => {
    const chunk = Buffer.from(filler.repeat(chunkBytes / filler.length));
    let readBytes = 0;
    async function* input(): AsyncGenerator<Buffer> {
      yield Buffer.from(start);
      for (; readBytes < 8 * maxRecordTextLength; readBytes += chunk.length) yield chunk;
    }
    await t.throwsAsync(recordsOf(input(), options), { code: 'BAD_REQUEST', message: /line \d: .*8 MiB/ });
    t.true(readBytes <= maxRecordTextLength + 2 * chunkBytes, `${readBytes} bytes were read`);
  });
}

test('a row within the limit may end in millions of empty cells, but a cell behind them is not dropped', async (t) => {
  const padding = ','.repeat(maxCells + 5);
  const [padded, long] = await recordsOf(inChunks(Buffer.from(`key,value\na,b${padding}\nc,d${padding}x,,\n`)));
  t.like(padded, { key: Buffer.from('a'), value: Buffer.from('b') });
  t.regex(long !== undefined && isBadRecord(long) ? long.error.message : '', /^line 3: the row has at least \d+ cells/);
  for (const [start, quoting] of [
    ['a', 'none'],
    ['"a"', 'csv'],
    ['\\n', 'backslash'],
  ] as const) {
    t.is(parseRowAt({ text: start + padding, isLast: true }, 0, { delimiter: ',', quoting })?.cells.length, maxCells);
  }
});

test('the message about a row does not repeat a whole wide heading', async (t) => {
  const heading = Array.from({ length: 20_000 }, (_, at) => `column-${at}`).join();
  const [row] = await recordsOf(inChunks(Buffer.from(`${heading}\nalone\n`)), { key: 'column-0' });
  t.true(row !== undefined && isBadRecord(row) && row.error.message.length < 2100);
});

test('gzip inside gzip has a limit', async (t) => {
  let packed = Buffer.from('key,value\na,b\n');
  for (let layers = 0; layers < 32; layers++) packed = gzipSync(packed);
  t.is((await recordsOf(inChunks(packed))).length, 1);
  await t.throwsAsync(recordsOf(inChunks(gzipSync(packed))), { message: /gzip more than 32 times/ });
});

test('records that wait to be stored keep their text only for --skip-errors, and it counts towards their batch', async (t) => {
  const source = ' '.repeat(2 ** 20);
  async function* groups(): AsyncGenerator<readonly ImportedRecord[]> {
    for (let line = 1; line <= 8; line++)
      yield [{ key: Buffer.from(`k${line}`), value: Buffer.from('v'), line, source }];
  }
  for (const onRejected of [undefined, () => {}]) {
    const held: number[] = [];
    const onStored = (records: readonly ImportedRecord[]) =>
      held.push(records.reduce((sum, record) => sum + (record.source?.length ?? 0), 0));
    await storeRecords(new FakeClient(), 'default', groups(), {
      timeoutMs: 1000,
      signal: new AbortController().signal,
      onRejected,
      onStored,
    });
    t.deepEqual(held, onRejected === undefined ? [0] : [4 * source.length, 4 * source.length]);
  }
});

const lengthOf = (bytes: number): Buffer => Buffer.of(0x80, bytes >>> 24, bytes >>> 16, bytes >>> 8, bytes);
const stringOf = (text: string): Buffer => Buffer.concat([lengthOf(text.length), Buffer.from(text)]);
/** Version 4 has no checksum. */
const dumpOf = (...pairs: readonly (readonly [string, Buffer])[]): Buffer =>
  Buffer.concat([
    Buffer.from('REDIS0004'),
    ...pairs.flatMap(([key, value]) => [Buffer.of(0), stringOf(key), value]),
    Buffer.of(255),
  ]);

test('a Redis string beyond the limit is neither read nor decompressed, and --prefix can leave it out', async (t) => {
  const packed = Buffer.concat([Buffer.of(0xc3, 2), lengthOf(500_000_000), Buffer.of(0, 0x61)]);
  const dump = dumpOf(
    ['big', stringOf('x'.repeat(maxRecordTextLength + 1))],
    ['bomb', packed],
    ['small', stringOf('v')],
  );
  const [big, bomb, small] = await recordsOf(inChunks(dump));
  t.like(big, { source: `{"key":"big","valueBytes":${maxRecordTextLength + 1}}`, error: { code: 'BAD_REQUEST' } });
  t.regex(bomb !== undefined && isBadRecord(bomb) ? bomb.error.message : '', /500000000 bytes .*8 MiB/);
  t.like(small, { value: Buffer.from('v') });
  const { code, err } = await kvctl(['import', '--prefix', 's'], { client: new FakeClient(), input: [dump] });
  t.is(code, 0, err);
  const skipping = await kvctl(['import', '--skip-errors', '/dev/null'], { client: new FakeClient(), input: [dump] });
  t.is(skipping.code, 8, 'the rejects file gets only the length of such a value');
});

test('a Redis key beyond the limit is a bad record, and does not end an import that leaves it out', async (t) => {
  const runs = 40_000;
  // One literal byte, and back references that each repeat it 264 times.
  const lzf = Buffer.concat([Buffer.of(0, 0x6b), Buffer.alloc(3 * runs, Buffer.of(0xe0, 255, 0))]);
  const packed = Buffer.concat([Buffer.of(0xc3), lengthOf(lzf.length), lengthOf(1 + 264 * runs), lzf]);
  const [string, list, database] = [Buffer.of(0), Buffer.of(1), (id: number) => Buffer.of(254, id)];
  for (const key of [stringOf('k'.repeat(1 + 264 * runs)), packed]) {
    const dump = Buffer.concat([
      Buffer.from('REDIS0004'),
      string,
      key,
      stringOf('v'),
      list,
      key,
      Buffer.of(1),
      stringOf('item'),
      string,
      stringOf('small'),
      stringOf('v'),
      database(1),
      string,
      key,
      stringOf('v'),
      Buffer.of(255),
    ]);
    const [long, ...others] = await recordsOf(inChunks(dump));
    t.like(long, { source: JSON.stringify({ key: 'k'.repeat(65_536), keyBytes: 10_560_001, valueBytes: 1 }) });
    t.regex(long !== undefined && isBadRecord(long) ? long.error.message : '', /a key of 10560001 bytes .*8 MiB/);
    t.like(others, { length: 1, 0: { key: Buffer.from('small') } });
    const { code, err } = await kvctl(['import', '--prefix', 's'], { client: new FakeClient(), input: [dump] });
    t.is(code, 0, err);
  }
});
