/**
 * Compares calls that overlap. The writes of one connection take effect in the order in which they were sent, so a burst has
 * one right result. Reads and watches beside a burst have many, and are checked for what all of them have in common.
 * JetStream is excused from that, because a watcher of nats-server 2.9 can miss the last write of a key.
 */
import { isDeepStrictEqual } from 'node:util';
import type { PushConsumer } from '@nats-io/jetstream';
import { type KV, Kvm } from '@nats-io/kv';
import { randomBetween, seededRandom } from '../../../src/base/index.js';
import { collect } from '../collect.js';
import { until } from '../until.js';
import { ComparedBucket } from './bucket.js';
import { CallSource, type DrawnKvCall, isWrite, type KvWriteCall } from './calls.js';
import { formatDifference } from './compare.js';
import type { ComparedServer } from './servers.js';

export type OverlapRun = { readonly seed: number; readonly rounds: number; readonly bucket?: string };

type ComparisonSide = { readonly kv: KV; readonly calls: ComparedBucket; readonly skipsReaderChecks: boolean };

const toJson = (value: unknown): string => JSON.stringify(value);

/** `create` may take several requests, whose order among the other writes is open. */
const isSingleRequestWrite = (call: DrawnKvCall): call is KvWriteCall => isWrite(call) && call.type !== 'create';
const isRead = (call: DrawnKvCall): call is DrawnKvCall => ['get', 'keys', 'history', 'status'].includes(call.type);

/** Runs the writes beside gets and a watch. Returns their answers, and then what is wrong with those readers. */
async function runBurst(
  { kv, calls, skipsReaderChecks }: ComparisonSide,
  writes: readonly KvWriteCall[],
): Promise<readonly unknown[]> {
  const write = () => Promise.all(writes.map((call) => calls.resultOf(call)));
  if (skipsReaderChecks) return [...(await write()), { wrongGets: [], unwatched: [], unordered: [] }];
  const keys = [...new Set(writes.map(({ key }) => key))];
  const revisions = () => Promise.all(keys.map(async (key) => (await kv.get(key))?.revision ?? 0));
  const watch = await kv.watch({ include: 'updates' });
  const watchedRevisions: number[] = [];
  const watching = (async () => {
    for await (const { revision } of watch) watchedRevisions.push(revision);
  })();
  const revisionsBefore = await revisions();
  const [results, revisionsDuring] = await Promise.all([write(), revisions()]);
  const revisionsAfter = await revisions();
  const writtenRevisions = revisionsAfter.filter((revision, at) => revision !== revisionsBefore[at]);
  await until(
    'the watch has the last write',
    () => Math.max(0, ...watchedRevisions) >= Math.max(0, ...writtenRevisions),
  );
  watch.stop();
  await watching;
  const isBetween = (at: number): boolean =>
    (revisionsDuring[at] ?? 0) >= (revisionsBefore[at] ?? 0) && (revisionsDuring[at] ?? 0) <= (revisionsAfter[at] ?? 0);
  const readerProblems = {
    wrongGets: keys.filter((_, at) => !isBetween(at)),
    unwatched: writtenRevisions.filter((revision) => !watchedRevisions.includes(revision)),
    unordered: watchedRevisions.filter((revision, at) => revision <= (watchedRevisions[at - 1] ?? 0)),
  };
  return [...results, readerProblems];
}

/** Returns nothing if both servers agree, and otherwise a report with the seed. */
export async function compareOverlaps(
  real: ComparedServer,
  candidate: ComparedServer,
  run: OverlapRun,
): Promise<string | undefined> {
  const { seed, bucket = `overlaps-${seed}` } = run;
  const random = seededRandom(seed);
  const source = new CallSource(random, { isBefore210: real.isBefore210 || candidate.isBefore210 });
  const name = `KV_${bucket}`;
  const open = async (server: ComparedServer): Promise<ComparisonSide> => {
    const { manager } = server;
    const kv = await new Kvm(manager.jetstream()).create(bucket, { ...source.settings });
    return { kv, calls: new ComparedBucket(kv, { manager, name }), skipsReaderChecks: !('cluster' in server) };
  };
  const sides = await Promise.all([open(real), open(candidate)]);
  let report: string | undefined;
  let revision = 0;

  function draw<Drawn extends DrawnKvCall>(count: number, isSuitable: (call: DrawnKvCall) => call is Drawn): Drawn[] {
    const calls: Drawn[] = [];
    while (calls.length < count) calls.push(...[source.next()].filter(isSuitable));
    return calls;
  }

  async function compare(
    description: string,
    calls: readonly DrawnKvCall[],
    runOn: (side: ComparisonSide) => Promise<readonly unknown[]>,
  ) {
    if (report !== undefined) return;
    const [expected = [], actual = []] = await Promise.all(sides.map(runOn));
    const at = expected.findIndex((result, index) => !isDeepStrictEqual(result, actual[index]));
    const heading = `TEST_SEED=${seed}, bucket ${toJson(source.settings)}, after revision ${revision}: ${description}`;
    const sentCalls = calls.slice(0, at + 1).map(toJson);
    if (at >= 0)
      report = formatDifference(
        [heading, ...sentCalls, `answer ${at + 1} differs`].join('\n'),
        expected[at],
        actual[at],
      );
    // A delete has no revision in its answer.
    for (const [index, call] of calls.entries())
      if (isWrite(call) && (expected[index] === null || typeof expected[index] === 'number'))
        revision = source.recordWrite(call.key);
  }

  for (let round = 0; round < run.rounds && report === undefined; round++) {
    const writes = draw(randomBetween(random, 2, round % 2 === 0 ? 10 : 300), isSingleRequestWrite);
    await compare('a burst of writes', writes, (side) => runBurst(side, writes));

    const [key, value] = [`new.${round}`, { text: 'v', bytes: 5 }];
    const creates = new Array<KvWriteCall>(8).fill({ type: 'create', key, value });
    await compare('creations of one key', creates, async ({ calls }) => {
      const results = await Promise.all(creates.map((call) => calls.resultOf(call)));
      return results.sort((one, other) => (toJson(one) < toJson(other) ? -1 : 1));
    });

    const chain = Array.from(
      { length: 20 },
      (_, at): KvWriteCall => ({ type: 'update', key, value, revision: revision + at }),
    );
    await compare('updates that each expect the one before', chain, (side) => runBurst(side, chain));

    const reads: DrawnKvCall[] = [...draw(12, isRead), { type: 'history', filter: '>', headersOnly: false }];
    await compare('reads at once', reads, ({ calls }) => Promise.all(reads.map((call) => calls.resultOf(call))));
  }
  await Promise.all([real, candidate].map(({ manager }) => manager.streams.delete(name)));
  return report;
}

/** The keys among the entries that a watch announces. The Go and Java clients end `keys` and `history` there too. */
async function announcedKeys(kv: KV, options: Parameters<KV['watch']>[0]): Promise<readonly string[]> {
  const entries = await kv.watch(options);
  const { num_pending } = await (entries as unknown as { _data: PushConsumer })._data.info(true);
  const keys: string[] = [];
  for await (const { key, delta } of entries) if (keys.push(key) >= num_pending || delta === 0) break;
  return keys;
}

/**
 * Lists a bucket in several ways while its keys are overwritten, and returns how many keys each listing lacks. No key
 * outgrows the history, because JetStream may then leave it out.
 */
export async function missedUnderWrites({ manager }: ComparedServer, seed: number): Promise<Record<string, number>> {
  const history = 64;
  const random = seededRandom(seed);
  const kv = await new Kvm(manager.jetstream()).create(`listed-${seed}`, { history });
  const keys = Array.from({ length: 1500 }, (_, at) => `key.${at}`);
  const put = (batchKeys: readonly string[]) => Promise.all(batchKeys.map((key) => kv.put(key, key.padEnd(200))));
  // A node gives up a write after 5 s, which a large burst can take on a busy machine.
  for (let at = 0; at < keys.length; at += 50) await put(keys.slice(at, at + 50));
  const listings = {
    keys: () => collect(kv.keys()),
    watch: () => announcedKeys(kv, {}),
    filtered: () => announcedKeys(kv, { key: 'key.*', headers_only: true }),
    history: () => announcedKeys(kv, { include: 'history' }),
  };
  const missedByListing: Record<string, number> = {};
  for (const [listingName, list] of Object.entries(listings)) {
    let isListing = true;
    const writing = (async () => {
      const first = randomBetween(random, 0, 99);
      for (let round = 0; round < 25 && isListing; round++)
        await put(keys.filter((_, at) => at % 100 === (first + round) % 100));
    })();
    const listing = list().finally(() => {
      isListing = false;
    });
    const [listedKeys] = await Promise.all([listing, writing]);
    missedByListing[listingName] = keys.length - new Set(listedKeys).size;
  }
  await kv.destroy();
  return missedByListing;
}
