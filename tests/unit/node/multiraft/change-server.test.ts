/**
 * Goal: a leader that cannot confirm its leadership does not delay the other shards. Method: two shards led by this
 * node, and a virtual clock.
 */
import test from '#ava';
import type { NodeId, ShardId } from '../../../../src/base/index.js';
import { ChangeServer, type ChangeServerParts } from '../../../../src/node/multiraft/changes/change-server.js';
import type { Group } from '../../../../src/node/multiraft/groups/group.js';
import type { ChangesAnswer } from '../../../../src/protocol/wire/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('a request for the committed position gets every shard that can be confirmed, within a second', async (t) => {
  const clock = new VirtualClock();
  const raft = { isLeader: true, hearsQuorum: () => true };
  const groups = new Map([1, 2].map((shardId) => [shardId, { shardId, isReadable: true, raft, leaderNode: 'n1' }]));
  const late: ((index: number) => void)[] = [];
  const server = new ChangeServer({
    clock,
    bus: { maxPayloadBytes: 1_000_000 },
    options: { cluster: 'test', nodeId: 'n1' as NodeId },
    groups: { get: (shardId: number) => groups.get(shardId) },
    maps: { hasSplits: false },
    store: { rememberValues: () => {}, revisionOf: () => 7, changesSince: () => [] },
    reads: {
      confirm: ({ shardId }: Group, tell: (index: number) => void) => {
        if (shardId === 1) tell(3);
        else late.push(tell);
      },
    },
  } as unknown as ChangeServerParts);
  const answers: ChangesAnswer[] = [];
  const request = {
    shards: [1, 2] as ShardId[],
    since: [8, 8],
    waitMs: 0,
    removals: false,
    isOver: false,
    bucketId: 1,
  };
  server.ask({ ...request, isFresh: true }, (answer) => answers.push(answer));
  await clock.advance(1000);
  const told = answers.map(({ shards, notLed }) => [shards.map(({ shard, revision }) => [shard, revision]), notLed]);
  t.deepEqual(told, [[[[1, 7]], [2]]]);
  for (const tell of late) tell(3);
  await clock.advance(1000);
  t.is(answers.length, 1);
});
