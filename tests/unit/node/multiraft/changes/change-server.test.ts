/**
 * Goal: a leader that cannot confirm its leadership does not delay the other shards, and no response exceeds the
 * message size. Method: stubs of the shards led by this node, and a virtual clock.
 */
import test from '#ava';
import type { BucketId, NodeId, ShardId } from '../../../../../src/base/index.js';
import { ChangeServer, type ChangeServerDeps } from '../../../../../src/node/multiraft/changes/change-server.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { type ChangeFeedResponse, encodeChangesResponse, KeyChange } from '../../../../../src/protocol/wire/index.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const usualQuery = { type: 'changes', waitMs: 0, isFresh: false, bucketId: 1 as BucketId } as const;

test('a request for the committed position gets every shard that can be confirmed, within a second', async (t) => {
  const clock = new VirtualClock();
  const raft = { isLeader: true, hasQuorumContact: () => true };
  const groups = new Map([1, 2].map((shardId) => [shardId, { shardId, isReadable: true, raft, leaderNode: 'n1' }]));
  const late: ((index: number) => void)[] = [];
  const server = new ChangeServer({
    clock,
    bus: { maxPayloadBytes: 1_000_000 },
    options: { cluster: 'test', nodeId: 'n1' as NodeId },
    groups: { get: (shardId: number) => groups.get(shardId) },
    localMap: { hasSplits: false },
    store: { setKeepsChangeValues: () => {}, revisionOf: () => 7, changesSince: () => [] },
    readBarrier: {
      confirm: ({ shardId }: RaftGroup, _policy: string, tell: (index: number) => void) => {
        if (shardId === 1) tell(3);
        else late.push(tell);
      },
    },
  } as unknown as ChangeServerDeps);
  const responses: ChangeFeedResponse[] = [];
  const request = { ...usualQuery, shards: [1, 2] as ShardId[], since: [8, 8] };
  server.handleRequest({ ...request, isFresh: true }, (response) => responses.push(response));
  await clock.advance(1000);
  const told = responses.map(({ shards, notLed }) => [shards.map(({ shard, revision }) => [shard, revision]), notLed]);
  t.deepEqual(told, [[[[1, 7]], [2]]]);
  for (const tell of late) tell(3);
  await clock.advance(1000);
  t.is(responses.length, 1);
});

/** Polls shards that each have one new value of `valueBytes`, until all are received. Returns the responses. */
function pollAll(scene: PollScene): ChangeFeedResponse[] {
  const { maxPayloadBytes, shardCount, valueBytes, keyBytes = 1, ledCount = shardCount } = scene;
  const shards = Array.from({ length: shardCount }, (_, at) => at + 1);
  const change = { revision: 1, kind: KeyChange.Put, bucketId: 1, key: Buffer.alloc(keyBytes), expiresAtMs: 0 };
  const group = (shardId: number) => ({
    shardId,
    isReadable: true,
    leaderNode: 'n'.repeat(60),
    raft: { isLeader: shardId <= ledCount, hasQuorumContact: () => true },
  });
  const server = new ChangeServer({
    clock: new VirtualClock(),
    bus: { maxPayloadBytes },
    groups: { get: group },
    localMap: { hasSplits: false },
    store: {
      setKeepsChangeValues: () => {},
      revisionOf: () => 1,
      changesSince: (_: number, known: number) => (known === 0 ? [{ ...change, value: Buffer.alloc(valueBytes) }] : []),
    },
  } as unknown as ChangeServerDeps);
  const responses: ChangeFeedResponse[] = [];
  const since = shards.map(() => 1);
  while (since.slice(0, ledCount).includes(1) && responses.length < shardCount) {
    const request = { ...usualQuery, shards: shards as ShardId[], since };
    server.handleRequest(request, (response) => responses.push(response));
    for (const { shard, revision } of responses.at(-1)?.shards ?? []) since[shard - 1] = revision + 1;
  }
  return responses;
}

type PollScene = {
  maxPayloadBytes: number;
  shardCount: number;
  valueBytes: number;
  keyBytes?: number;
  ledCount?: number;
};

const scenes: Record<string, PollScene & { readonly lacksValue: boolean }> = {
  'large values in many shards': { maxPayloadBytes: 2 ** 20, shardCount: 32, valueBytes: 65_536, lacksValue: false },
  'a value nearly as large as a message': {
    maxPayloadBytes: 32_768,
    shardCount: 2,
    valueBytes: 32_760,
    lacksValue: true,
  },
  'a value that fits only without its long key': {
    maxPayloadBytes: 81_920,
    shardCount: 2,
    valueBytes: 64_000,
    keyBytes: 20_000,
    lacksValue: true,
  },
  'many shards that other nodes lead': {
    maxPayloadBytes: 32_768,
    shardCount: 1024,
    ledCount: 40,
    valueBytes: 1000,
    lacksValue: false,
  },
};

for (const [name, scene] of Object.entries(scenes)) {
  test(`every response fits into a message, and no change is lost: ${name}`, (t) => {
    const { maxPayloadBytes, shardCount, ledCount = shardCount, lacksValue } = scene;
    const responses = pollAll(scene);
    for (const response of responses) {
      const { length } = encodeChangesResponse(response);
      t.true(length <= maxPayloadBytes, `${length} bytes`);
      t.is(response.notLed.length, shardCount - ledCount);
    }
    const changes = responses.flatMap(({ shards }) => shards.flatMap((shard) => shard.changes));
    t.deepEqual(
      changes.map((change) => change.lacksValue),
      Array(ledCount).fill(lacksValue),
    );
  });
}

test('a shard that fills every response does not starve the other shards', (t) => {
  const shards = [1, 2, 3, 4];
  const change = {
    kind: KeyChange.Put,
    bucketId: 1,
    key: Buffer.from('k'),
    value: Buffer.alloc(10_000),
    expiresAtMs: 0,
  };
  const server = new ChangeServer({
    clock: new VirtualClock(),
    bus: { maxPayloadBytes: 32_768 },
    groups: { get: () => ({ isReadable: true, raft: { isLeader: true, hasQuorumContact: () => true } }) },
    localMap: { hasSplits: false },
    store: {
      setKeepsChangeValues: () => {},
      revisionOf: () => 1000,
      changesSince: (_: number, known: number) => [1, 2].map((step) => ({ ...change, revision: known + step })),
    },
  } as unknown as ChangeServerDeps);
  const since = shards.map(() => 1);
  for (let poll = 0; poll < 40; poll++) {
    const request = { ...usualQuery, shards: shards as ShardId[], since };
    server.handleRequest(request, (response) => {
      for (const { shard, revision } of response.shards) since[shard - 1] = revision + 1;
    });
  }
  t.true(
    since.every((next) => next > 5),
    since.join(' '),
  );
});
