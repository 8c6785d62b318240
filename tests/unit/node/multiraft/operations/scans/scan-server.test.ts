/**
 * Goal: a scan page holds nothing from a replica whose state was replaced while the page was read. Method: the server
 * over an in-memory bus, and a store whose reads the test completes.
 */
import test from '#ava';
import { newestFeatureLevel, shardId } from '../../../../../../src/base/index.js';
import { ScanServer } from '../../../../../../src/node/multiraft/operations/scans/scan-server.js';
import { LargeResponsePacer } from '../../../../../../src/protocol/transport/index.js';
import {
  ConsistencyLevel,
  codeNumber,
  decodeScanPage,
  encodeScanRequest,
  errorCodeOf,
  type ShardScanPage,
} from '../../../../../../src/protocol/wire/index.js';
import { groupsOf } from '../../../../../support/builders/groups.js';
import { fakeHostContext } from '../../../../../support/fakes/contexts.js';
import { LocalBus } from '../../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../../support/virtual-clock.js';

const shards = [1, 2].map(shardId);
const page = { pairs: [{ key: Buffer.from('k'), value: Buffer.from('v'), revision: 1 }], more: false };

function fixture() {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const raft = { configuration: { voters: [1, 2, 3] } };
  const groups = shards.map((id) => ({ shardId: id, isReadable: true, installCount: 0, raft }));
  const damagedShards = { indexDamage: undefined as string | undefined };
  const confirmations: ((confirmed: boolean) => void)[] = [];
  const reads: { readonly share: number; readonly done: () => void }[] = [];
  const store = {
    isDropped: () => false,
    leasesOf: () => ({ size: 0 }),
    damagedShards,
    scan: (_bucket: number, { share }: { share: number }, done: (error: undefined, found: unknown) => void) =>
      void reads.push({ share, done: () => done(undefined, { ...page, resumeAfter: Buffer.alloc(0) }) }),
  };
  const context = fakeHostContext({
    bus,
    clock,
    store: store as never,
    localMap: {
      bucket: () => ({}),
      shard: () => ({}),
      childShardsOf: () => [],
      current: { level: newestFeatureLevel, shards: [1, 2, 3, 4].map((id) => ({ id })) },
    } as never,
    // Twice as many shards as a scan requests.
    groups: groupsOf([...groups, { shardId: shardId(3) }, { shardId: shardId(4) }]),
  });
  const server = new ScanServer({
    ...context,
    largeResponses: new LargeResponsePacer(bus, clock),
    readBarrier: {
      confirm: (_group, _policy, done) => void confirmations.push((isConfirmed) => done(isConfirmed ? 1 : undefined)),
    },
    scanSnapshots: undefined as never,
    leaderless: () => undefined,
    pointOperationCount: () => 0,
  });
  server.start();
  const sendRequest = async (
    level: ConsistencyLevel,
    timeoutMs = 0,
    shardCount = 4,
  ): Promise<{ page?: ShardScanPage }> => {
    const none = Buffer.alloc(0);
    const request = encodeScanRequest({
      bucketId: 1 as never,
      gte: none,
      lt: none,
      limit: 1000,
      keysOnly: false,
      reverse: false,
      level,
      shards,
      maxBytes: 0,
      shardCount,
      mapEpoch: 0,
      withOver: false,
      timeoutMs,
    });
    const answered: { page?: ShardScanPage } = {};
    void bus.request('_kv.test.scan.n1', request).then(({ payload }) => {
      answered.page = decodeScanPage(payload);
    });
    await clock.advance(5);
    return answered;
  };
  return { clock, groups, damage: damagedShards, raft, confirmations, reads, sendRequest, server };
}

type Moment = 'before it was asked' | 'before it was read' | 'while it was read';

async function pageWithReplacement(
  level: ConsistencyLevel,
  moment: Moment | undefined,
  replace: (group: ReturnType<typeof fixture>['groups'][number]) => void,
) {
  const { clock, groups, confirmations, reads, sendRequest } = fixture();
  const [, second] = groups as [unknown, (typeof groups)[number]];
  if (moment === 'before it was asked') replace(second);
  const answered = await sendRequest(level);
  const [first, ...others] = confirmations;
  first?.(true);
  if (moment === 'before it was read') replace(second);
  for (const confirm of others) confirm(true);
  if (moment === 'while it was read') replace(second);
  for (const { done } of reads) done();
  await clock.advance(5);
  return { page: answered.page as ShardScanPage, reads };
}

test('a node with a damaged index leaves scans to other replicas, if there are any', async (t) => {
  const { clock, damage, raft, reads, sendRequest } = fixture();
  const found = await sendRequest(ConsistencyLevel.One);
  damage.indexDamage = 'a key is not there under its name';
  for (const { done } of reads) done();
  await clock.advance(5);
  t.deepEqual(
    [found.page?.code, found.page?.pairs.length, found.page?.notLed],
    [0, 0, [1, 2]],
    'found by this very scan',
  );
  t.deepEqual((await sendRequest(ConsistencyLevel.One)).page?.notLed, [1, 2]);
  raft.configuration.voters = [1];
  const alone = await sendRequest(ConsistencyLevel.One);
  for (const { done } of reads) done();
  await clock.advance(5);
  t.is(alone.page?.pairs.length, 1);
});

const levels = [ConsistencyLevel.Linearizable, ConsistencyLevel.One] as const;

for (const level of levels) {
  test(`level ${level}: a page has every shard whose replica stayed as it was`, async (t) => {
    const { page: found, reads } = await pageWithReplacement(level, undefined, () => {});
    t.deepEqual([found.pairs.length, found.notLed], [1, []]);
    // Half of the keys on the node belong to the requested shards.
    t.deepEqual(
      reads.map(({ share }) => share),
      [0.5],
    );
  });

  test(`level ${level}: a replica that is being replaced, or was meanwhile, has nothing in a page`, async (t) => {
    const begun = (group: { isReadable: boolean; installCount: number }): void => {
      group.isReadable = false;
      group.installCount++;
    };
    const done = (group: { installCount: number }): void => void group.installCount++;
    if (level === ConsistencyLevel.Linearizable) {
      const { page: none, reads } = await pageWithReplacement(level, 'before it was read', begun);
      t.deepEqual([none.pairs.length, none.notLed, reads], [0, [1, 2], []]);
    }
    const before = await pageWithReplacement(level, 'before it was asked', begun);
    t.deepEqual([before.page.pairs.length, before.page.notLed], [1, [2]]);
    for (const replace of [begun, done]) {
      const { page: found } = await pageWithReplacement(level, 'while it was read', replace);
      t.deepEqual([found.code, found.pairs.length, found.notLed], [0, 0, [1, 2]]);
    }
  });
}

test('a scan must name the number of shards in its map, and one with more shards is sent elsewhere', async (t) => {
  const { sendRequest } = fixture();
  t.like(await sendRequest(ConsistencyLevel.One, 0, 0), { page: { code: codeNumber('BAD_REQUEST') } });
  t.like(await sendRequest(ConsistencyLevel.One, 0, 5), { page: { code: 0, notLed: shards } });
});

test('two pages are read at a time; a queued one is dropped at its timeout, and refused when the node stops', async (t) => {
  const { clock, reads, sendRequest, server } = fixture();
  const responses = [];
  for (const timeoutMs of [0, 0, 100, 0, 0]) responses.push(await sendRequest(ConsistencyLevel.One, timeoutMs));
  await clock.advance(200);
  t.is(reads.length, 2);
  reads[0]?.done();
  t.is(reads.length, 3);
  server.stop();
  for (const { done } of reads.slice(1)) done();
  await clock.advance(5);
  t.deepEqual(
    responses.map(({ page }) => page?.pairs.length || errorCodeOf(page?.code ?? 0)),
    [1, 1, 'TIMEOUT', 1, 'BUSY'],
  );
  t.like(server.counters, { scans: 5, scansWaiting: 0, scansDropped: 1, scansRefused: 1 });
});
