/**
 * Goal: opening a consumer costs little, however large its bucket is and however many open with it, and its count is right.
 * Method: consumers' sources read from a store in memory, which counts their work.
 */
import test from '#ava';
import { systemClock as clock } from '../../../../../src/base/index.js';
import { ConsumerMemoryBudget } from '../../../../../src/gateway/jetstream-api/consumers/budget.js';
import { ListingStarts } from '../../../../../src/gateway/jetstream-api/consumers/listing-starts.js';
import { OrderedBucketSource } from '../../../../../src/gateway/jetstream-api/consumers/ordered-bucket-source.js';
import { parseConsumerSettings } from '../../../../../src/gateway/jetstream-api/consumers/settings.js';
import { CommandKind, Mark } from '../../../../../src/protocol/wire/index.js';
import { numberedKeys, type OrderedLeader, orderedLeader } from '../../../../support/storage/ordered-leader.js';
import { until } from '../../../../support/until.js';

function openerOf({ reads, bucket }: OrderedLeader, warn = (): void => {}, nowMs = (): number => 0) {
  let inboxCount = 0;
  const deps = {
    // By default the clock stands still, so that no count is cut short on a slow machine.
    clock: { nowMs },
    logger: { warn, debug() {} },
    bus: { newInbox: () => `pin${++inboxCount}` },
    watches: { ordered: reads },
    listingStarts: new ListingStarts(clock),
    pageBudget: new ConsumerMemoryBudget(2 ** 30, () => false),
  };
  return async (filter = '>', policy = 'last_per_subject'): Promise<OrderedBucketSource> => {
    const subjectFields = { name: undefined, filter: undefined, replyTo: '_INBOX.b' };
    const config = { deliver_policy: policy, filter_subject: `$KV.b.${filter}` };
    const settings = parseConsumerSettings('b', subjectFields, config, 'name');
    const source = new OrderedBucketSource(deps as never, bucket, settings as never);
    await source.open();
    return source;
  };
}

async function listed(source: OrderedBucketSource): Promise<string[]> {
  const entries: string[] = [];
  while (source.pending > 0) for (const { key, value } of (await source.next()) ?? []) entries.push(`${key}=${value}`);
  return entries;
}

const keys = numberedKeys(1500);
const withValue = (value: string): string[] => keys.map((key) => `${key}=${value}`);

async function filledLeader(history = 1): Promise<OrderedLeader> {
  const leader = await orderedLeader(history);
  for (let times = 0; times < history; times++) await leader.write(keys, { value: 'old' });
  return leader;
}

test('opening a watch reads a few entries, whatever the size of the bucket', async (t) => {
  const leader = await filledLeader();
  const source = await openerOf(leader)();
  t.like(leader.takeWork(), { requests: 2, versions: 16, indexEntries: 256 });
  t.is(source.pending, keys.length);
  await leader.write(keys.slice(0, 100), { value: 'new' });
  t.deepEqual(await listed(source), withValue('old'));
});

test('a watch of a few keys with a prefix does not search a large bucket', async (t) => {
  const leader = await filledLeader(3);
  await leader.write(['own.a', 'own.b'], { value: 'v' });
  t.is((await openerOf(leader)('own.>')).pending, 2);
  t.like(leader.takeWork(), { requests: 1, indexEntries: 0 });
});

test('the count leaves out what is not delivered, in a bucket of one page', async (t) => {
  const leader = await orderedLeader();
  await leader.write([...numberedKeys(600), 'no subject'], { value: 'v' });
  t.is((await openerOf(leader)()).pending, 600);
});

test('the count leaves out what is not delivered, if one page has the newest versions of a long history', async (t) => {
  const leader = await orderedLeader(42);
  for (let times = 0; times < 42; times++) await leader.write([...numberedKeys(99), 'no subject'], { value: 'v' });
  t.is((await openerOf(leader)()).pending, 99);
});

test('the count leaves out expired values that are not reclaimed yet, if one page has the others', async (t) => {
  const leader = await orderedLeader();
  await leader.write(numberedKeys(1320), { value: 'v', expiresAtMs: 1500 });
  await leader.write(numberedKeys(100, 'live'), { value: 'v' });
  leader.setWallMs(2000);
  t.is((await openerOf(leader)()).pending, 100);
});

test('a consumer that ends while its page is waiting does not report a lost pin', async (t) => {
  const leader = await filledLeader();
  let warnings = 0;
  const source = await openerOf(leader, () => void warnings++)();
  await source.next();
  await leader.write(['a'], { value: 'v' });
  const waiting = source.next();
  source.close();
  await waiting;
  t.is(warnings, 0);
});

test('a large bucket without a deliverable entry announces none', async (t) => {
  const leader = await orderedLeader();
  await leader.write(numberedKeys(1500, 'no subject'), { value: 'v' });
  t.is((await openerOf(leader)()).pending, 0);
});

test('a listing that was announced has all its entries, even if a purge removes every key', async (t) => {
  const leader = await filledLeader();
  const source = await openerOf(leader)();
  await leader.write(keys, { kind: CommandKind.Trim, revision: 10_000 });
  t.deepEqual(await listed(source), withValue('old'));
});

test('consumers that open together share one count, one pin and its pages', async (t) => {
  const leader = await filledLeader();
  const open = openerOf(leader);
  const sources = await Promise.all(Array.from({ length: 300 }, () => open('k.*')));
  t.deepEqual([...new Set(sources.map(({ pending }) => pending))], [keys.length]);
  t.deepEqual(leader.pinStates(), [true]);
  const [last, ...readers] = sources.splice(0, 4) as [OrderedBucketSource, ...OrderedBucketSource[]];
  for (const source of sources) source.close();
  await leader.write(keys, { value: 'new' });
  t.deepEqual(await Promise.all(readers.map(listed)), Array(3).fill(withValue('old')));
  t.true(leader.takeWork().versions < 2 * keys.length);
  t.deepEqual(await listed(last), withValue('old'), 'the pin stays for its last reader');
  await until('the pin is released', () => leader.pinStates()[0] === false);
});

test('a consumer does not share a start that began before its request', async (t) => {
  const leader = await orderedLeader();
  const open = openerOf(leader);
  const { read } = leader.reads;
  let later: Promise<OrderedBucketSource> | undefined;
  const readThenWrite: typeof read = async (...args) => {
    const page = await read(...args);
    if (later === undefined) {
      await leader.write(['a'], { value: 'v' });
      later = open('a');
    }
    return page;
  };
  Object.assign(leader.reads, { read: readThenWrite });
  t.deepEqual([(await open('a')).pending, (await later)?.pending], [0, 1]);
});

test('the listings of a node send their leader two reads at a time', async (t) => {
  const leader = await filledLeader();
  const open = openerOf(leader);
  const sources = [await open(), await open(), await open(), await open()];
  // The first entries were read for the opening.
  for (const source of sources) await source.next();
  leader.takeWork();
  await Promise.all(sources.map((source) => source.next()));
  t.is(leader.takeWork().maxRunning, 2);
});

test('a search for the first entry that runs out of time names its cause', async (t) => {
  const leader = await orderedLeader();
  let nowMs = 0;
  leader.onRead(async () => {
    nowMs += 5000;
  });
  const open = openerOf(leader, undefined, () => nowMs);
  const manyKeys = numberedKeys(9000);
  await leader.write(manyKeys, { value: 'v', expiresAtMs: 1500 });
  await t.throwsAsync(open('*.absent'), { code: 'TIMEOUT', message: /use a filter/ });
  const expired = { code: 'TIMEOUT', message: /many keys have just expired/ };
  leader.setWallMs(2000);
  await t.throwsAsync(open(), expired);
  await leader.write(manyKeys, { kind: CommandKind.Delete, value: String.fromCharCode(Mark.Hidden) });
  await t.throwsAsync(open(), expired);
});
