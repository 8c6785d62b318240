/**
 * The applications of a soak run, in a process of their own, so that their memory and latency are not the checker's. One
 * store lives for the whole run and works at a fixed rate. Beside it, visitors connect, work and leave.
 * All keys come from fixed sets.
 *
 * The arguments are the configuration file, the bucket, the seed and the servers. The process answers each message of
 * its parent with an `ApplicationsReport`, and ends with its parent.
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect as connectNats, nkeyAuthenticator } from 'nats';
import { isRingraftError, messageOf, randomBetween, seededRandom, systemClock } from '../../../../src/base/index.js';
import { connect, json, type Store } from '../../../../src/client/sdk/index.js';
import { loadClientConfig } from '../../../../src/protocol/config/index.js';
import { startOpenLoop } from '../../chaos/open-loop.js';

/** What has happened since the previous report. */
export type ApplicationsReport = {
  readonly heapBytes: number;
  /** The long-lived store's reads and writes, including those that failed. */
  readonly calls: readonly (readonly [startWallMs: number, elapsedMs: number])[];
  /** Every piece of work that has ended, with `ok`, or with its kind and the code of its error. */
  readonly outcomes: readonly (readonly [startWallMs: number, elapsedMs: number, outcome: string])[];
  readonly progress: Readonly<Record<string, number>>;
  readonly problems: readonly string[];
};

const [config = '', bucketName = '', seed = '', ...servers] = process.argv.slice(2);
const random = seededRandom(Number(seed));
const keyOf = (prefix: string, keyCount: number): string => `${prefix}.${randomBetween(random, 1, keyCount)}`;

const progress = {
  reads: 0,
  writes: 0,
  'large writes': 0,
  transactions: 0,
  audits: 0,
  expiries: 0,
  closes: 0,
  disappearances: 0,
};
const calls: [number, number][] = [];
const outcomes: [number, number, string][] = [];
const problems: string[] = [];

/** The codes with which a call may fail during a fault. The verdict limits how often it does at other times. */
const faultCodes = ['TIMEOUT', 'UNREACHABLE', 'NO_LEADER', 'BUSY', 'CONFLICT', 'SNAPSHOT_LOST', 'NatsError'];

function repeat(name: keyof typeof progress, perSecond: number, work: () => Promise<unknown>): void {
  const run = async (): Promise<void> => {
    const [startWallMs, startMs] = [Date.now(), performance.now()];
    let outcome = 'ok';
    try {
      await work();
      progress[name]++;
    } catch (error) {
      const code = isRingraftError(error) ? error.code : (error as Error).name;
      if (!faultCodes.includes(code)) problems.push(`${name}: ${code}: ${messageOf(error)}`);
      outcome = `${name}: ${code}`;
    }
    outcomes.push([startWallMs, performance.now() - startMs, outcome]);
  };
  startOpenLoop(
    systemClock,
    random,
    perSecond,
    () => true,
    () => void run(),
  );
}

async function timed(call: () => Promise<unknown>): Promise<void> {
  const [startWallMs, startMs] = [Date.now(), performance.now()];
  await call().finally(() => calls.push([startWallMs, performance.now() - startMs]));
}

const store = await connect({ config, servers });
const bucket = store.bucket(bucketName);
const accounts = store.bucket(bucketName, { codec: json<number>() });
const accountKeys = Array.from({ length: 16 }, (_, index) => `account.${index + 1}`);

function transfer(through: Store): Promise<void> {
  const balances = through.bucket(bucketName, { codec: json<number>() });
  const [from, to] = [keyOf('account', accountKeys.length), keyOf('account', accountKeys.length)];
  return through.transact(async (t) => {
    t.put(balances, from, ((await t.get(balances, from)) ?? 0) - 1);
    t.put(balances, to, ((await t.get(balances, to)) ?? 0) + 1);
  });
}

async function audit(): Promise<void> {
  const total = (await accounts.getTogether(accountKeys)).reduce((sum, entry) => sum + (entry?.value ?? 0), 0);
  if (total !== 0) problems.push(`the accounts add up to ${total} instead of 0`);
}

/** Returns with the watch still open. */
async function visit(visitor: Store): Promise<void> {
  const visited = visitor.bucket(bucketName);
  const key = keyOf('visit', 1000);
  const watch = visited.watch({ key, signal: AbortSignal.timeout(10_000) });
  await Promise.all([
    watch.next(),
    visited.put(key, randomBytes(100), { ttl: randomBetween(random, 1000, 10_000) }),
    visited.incr(keyOf('counter', 100)),
    transfer(visitor),
  ]);
}

async function visitAndClose(): Promise<void> {
  const visitor = await connect({ config, servers });
  await visit(visitor).finally(() => visitor.close());
}

const { nats } = loadClientConfig(config);
const authenticator = nkeyAuthenticator(Buffer.from(readFileSync(nats.nkeySeedFile ?? '', 'utf8').trim()));

/** The connection ends under the store, which therefore cannot tell the nodes that it leaves. */
async function visitAndDisappear(): Promise<void> {
  const tls = { caFile: nats.tls?.caFile ?? '' };
  const connection = await connectNats({ servers, tls, authenticator, inboxPrefix: nats.inboxPrefix ?? '' });
  await connect({ connection })
    .then(visit)
    .finally(() => connection.close());
}

async function watchVisits(): Promise<void> {
  const revisions = new Map<string, number>();
  for await (const event of bucket.watch({ prefix: 'visit.' })) {
    if (event.type === 'reset') revisions.clear();
    if (event.type === 'reset' || event.type === 'caughtUp') continue;
    if (event.revision < (revisions.get(event.key) ?? 0)) problems.push(`a watch saw ${event.key} go back`);
    revisions.set(event.key, event.revision);
    if (event.type === 'expire') progress.expiries++;
  }
}

/** The keys of a group have the same hash tag. */
const drawGroup = (): string => `small.{${randomBetween(random, 1, 50)}}`;

function putIntoGroup(): Promise<unknown> {
  const group = drawGroup();
  return Promise.all(Array.from({ length: 40 }, () => bucket.put(keyOf(group, 100), randomBytes(400))));
}

repeat('reads', 4, () => timed(() => bucket.get(keyOf(drawGroup(), 100))));
// The writes are large enough that the engine is compacted, and the value files are collected, several times an hour.
repeat('writes', 3, () => timed(putIntoGroup));
repeat('large writes', 0.5, () => bucket.put(keyOf('large', 50), randomBytes(80_000)));
repeat('transactions', 0.25, () => transfer(store));
repeat('audits', 0.1, audit);
repeat('closes', 0.2, visitAndClose);
repeat('disappearances', 0.2, visitAndDisappear);
void watchVisits()
  .then(() => 'without an error', messageOf)
  .then((reason) => problems.push(`the long-lived watch has ended: ${reason}`));

process.on('disconnect', () => process.exit());
process.on('message', () => {
  const heapBytes = process.memoryUsage().heapUsed;
  const report: ApplicationsReport = {
    heapBytes,
    progress,
    calls: calls.splice(0),
    outcomes: outcomes.splice(0),
    problems: problems.splice(0),
  };
  process.send?.(report);
  for (const name of Object.keys(progress) as (keyof typeof progress)[]) progress[name] = 0;
});
process.send?.('ready');
