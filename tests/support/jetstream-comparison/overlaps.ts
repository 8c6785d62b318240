/**
 * Compares calls that overlap. The writes of one connection take effect in the order in which they were sent, so a burst has
 * one right result. Reads and watches beside a burst have many, and are checked for what all of them have in common.
 * JetStream is excused from that, because a watcher of nats-server 2.9 can miss the last write of a key.
 */
import { isDeepStrictEqual } from 'node:util';
import type { PushConsumer } from '@nats-io/jetstream';
import { type KV, Kvm } from '@nats-io/kv';
import { randomBetween, seededRandom } from '../../../src/base/index.js';
import { collect } from '../kv-checks.js';
import { until } from '../until.js';
import { ComparedBucket } from './bucket.js';
import { type Call, CallSource, isWrite, type Write } from './calls.js';
import { difference } from './compare.js';
import type { Server } from './servers.js';

export type OverlapRun = { readonly seed: number; readonly rounds: number; readonly bucket?: string };

type Side = { readonly kv: KV; readonly calls: ComparedBucket; readonly isExcused: boolean };

const show = (value: unknown): string => JSON.stringify(value);

/** `create` may take several requests, whose order among the other writes is open. */
const isOneWrite = (call: Call): call is Write => isWrite(call) && call.type !== 'create';
const isRead = (call: Call): call is Call => ['get', 'keys', 'history', 'status'].includes(call.type);

/** Runs the writes beside gets and a watch. Returns their answers, and then what is wrong with those readers. */
async function burst({ kv, calls, isExcused }: Side, writes: readonly Write[]): Promise<readonly unknown[]> {
  const write = () => Promise.all(writes.map((call) => calls.answer(call)));
  if (isExcused) return [...(await write()), { wrongGets: [], unwatched: [], unordered: [] }];
  const keys = [...new Set(writes.map(({ key }) => key))];
  const revisions = () => Promise.all(keys.map(async (key) => (await kv.get(key))?.revision ?? 0));
  const watch = await kv.watch({ include: 'updates' });
  const seen: number[] = [];
  const watching = (async () => {
    for await (const { revision } of watch) seen.push(revision);
  })();
  const before = await revisions();
  const [answers, during] = await Promise.all([write(), revisions()]);
  const after = await revisions();
  const written = after.filter((revision, at) => revision !== before[at]);
  await until('the watch has the last write', () => Math.max(0, ...seen) >= Math.max(0, ...written));
  watch.stop();
  await watching;
  const isBetween = (at: number): boolean =>
    (during[at] ?? 0) >= (before[at] ?? 0) && (during[at] ?? 0) <= (after[at] ?? 0);
  const readers = {
    wrongGets: keys.filter((_, at) => !isBetween(at)),
    unwatched: written.filter((revision) => !seen.includes(revision)),
    unordered: seen.filter((revision, at) => revision <= (seen[at - 1] ?? 0)),
  };
  return [...answers, readers];
}

/** Returns nothing if both servers agree, and otherwise a report with the seed. */
export async function compareOverlaps(real: Server, candidate: Server, run: OverlapRun): Promise<string | undefined> {
  const { seed, bucket = `overlaps-${seed}` } = run;
  const random = seededRandom(seed);
  const source = new CallSource(random, { isBefore210: real.isBefore210 || candidate.isBefore210 });
  const name = `KV_${bucket}`;
  const open = async (server: Server): Promise<Side> => {
    const { manager } = server;
    const kv = await new Kvm(manager.jetstream()).create(bucket, { ...source.settings });
    return { kv, calls: new ComparedBucket(kv, { manager, name }), isExcused: !('cluster' in server) };
  };
  const sides = await Promise.all([open(real), open(candidate)]);
  let report: string | undefined;
  let revision = 0;

  function draw<Wanted extends Call>(count: number, isWanted: (call: Call) => call is Wanted): Wanted[] {
    const calls: Wanted[] = [];
    while (calls.length < count) calls.push(...[source.next()].filter(isWanted));
    return calls;
  }

  async function compare(what: string, calls: readonly Call[], make: (side: Side) => Promise<readonly unknown[]>) {
    if (report !== undefined) return;
    const [expected = [], found = []] = await Promise.all(sides.map(make));
    const at = expected.findIndex((answer, index) => !isDeepStrictEqual(answer, found[index]));
    const heading = `TEST_SEED=${seed}, bucket ${show(source.settings)}, after revision ${revision}: ${what}`;
    const sent = calls.slice(0, at + 1).map(show);
    if (at >= 0)
      report = difference([heading, ...sent, `answer ${at + 1} differs`].join('\n'), expected[at], found[at]);
    // A delete has no revision in its answer.
    for (const [index, call] of calls.entries())
      if (isWrite(call) && (expected[index] === null || typeof expected[index] === 'number'))
        revision = source.noteWrite(call.key);
  }

  for (let round = 0; round < run.rounds && report === undefined; round++) {
    const writes = draw(randomBetween(random, 2, round % 2 === 0 ? 10 : 300), isOneWrite);
    await compare('a burst of writes', writes, (side) => burst(side, writes));

    const [key, value] = [`new.${round}`, { text: 'v', bytes: 5 }];
    const creates = new Array<Write>(8).fill({ type: 'create', key, value });
    await compare('creations of one key', creates, async ({ calls }) => {
      const answers = await Promise.all(creates.map((call) => calls.answer(call)));
      return answers.sort((one, other) => (show(one) < show(other) ? -1 : 1));
    });

    const chain = Array.from(
      { length: 20 },
      (_, at): Write => ({ type: 'update', key, value, revision: revision + at }),
    );
    await compare('updates that each expect the one before', chain, (side) => burst(side, chain));

    const reads: Call[] = [...draw(12, isRead), { type: 'history', filter: '>', headersOnly: false }];
    await compare('reads at once', reads, ({ calls }) => Promise.all(reads.map((call) => calls.answer(call))));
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
export async function missedUnderWrites({ manager }: Server, seed: number): Promise<Record<string, number>> {
  const history = 64;
  const random = seededRandom(seed);
  const kv = await new Kvm(manager.jetstream()).create(`listed-${seed}`, { history });
  const keys = Array.from({ length: 1500 }, (_, at) => `key.${at}`);
  const put = (some: readonly string[]) => Promise.all(some.map((key) => kv.put(key, key.padEnd(200))));
  for (let at = 0; at < keys.length; at += 500) await put(keys.slice(at, at + 500));
  const listings = {
    keys: () => collect(kv.keys()),
    watch: () => announcedKeys(kv, {}),
    filtered: () => announcedKeys(kv, { key: 'key.*', headers_only: true }),
    history: () => announcedKeys(kv, { include: 'history' }),
  };
  const missed: Record<string, number> = {};
  for (const [how, list] of Object.entries(listings)) {
    let isListing = true;
    const writing = (async () => {
      const first = randomBetween(random, 0, 99);
      for (let times = 0; times < 25 && isListing; times++)
        await put(keys.filter((_, at) => at % 100 === (first + times) % 100));
    })();
    const listing = list().finally(() => {
      isListing = false;
    });
    const [listed] = await Promise.all([listing, writing]);
    missed[how] = keys.length - new Set(listed).size;
  }
  await kv.destroy();
  return missed;
}
