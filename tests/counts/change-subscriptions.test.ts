/**
 * Goal: a change costs the leader only its own shard, however many shards it leads and however many other buckets are
 * watched. Method: a change server over a real change ring, whose calls into the store and the Raft groups are counted.
 */
import test from '#ava';
import { type BucketId, emptyBytes, type ShardId } from '../../src/base/index.js';
import { ChangeServer, type ChangeServerDeps } from '../../src/node/multiraft/changes/change-server.js';
import type { RaftGroup } from '../../src/node/multiraft/groups/group.js';
import type { BusMessage } from '../../src/protocol/transport/index.js';
import {
  decodeChangesResponse,
  encodeChangesRequest,
  KeyChange,
  maxStreamCreditBytes,
  type ShardChanges,
  streamHeader,
} from '../../src/protocol/wire/index.js';
import { ChangeRing } from '../../src/storage/state-machine/index.js';
import { VirtualClock } from '../support/virtual-clock.js';

const watchedBucket = 1 as BucketId;
const unwatchedBucket = 60_000 as BucketId;

/** A leader at which another node has subscribed to the buckets from 1 to `bucketCount`, in all shards. */
function leaderOf(shardCount: number, bucketCount: number) {
  const ring = new ChangeRing();
  const shards = Array.from({ length: shardCount }, (_, index) => (index + 1) as ShardId);
  const heads = shards.map(() => ({ lastChangePosition: 0, revision: 0 }));
  const headOf = (shardId: number) => heads[shardId - 1] as (typeof heads)[number];
  const group = { isReadable: true, raft: { isLeader: true, hasQuorumContact: () => true } };
  const pages: ShardChanges[][] = [];
  let calls = 0;
  const counted = <Result>(result: Result): Result => {
    calls++;
    return result;
  };
  let receive = (_: Partial<BusMessage>): void => {};
  const server = new ChangeServer({
    clock: new VirtualClock(),
    options: { cluster: 'test', nodeId: 'n1' },
    bus: {
      maxPayloadBytes: 1_000_000,
      newInbox: () => 'inbox.1',
      subscribe: (_lane: string, _subject: string, handler: typeof receive) => (receive = handler),
      publish: (_lane: string, _subject: string, payload: Buffer) => pages.push(decodeChangesResponse(payload).shards),
    },
    groups: { get: () => counted(group) },
    localMap: { hasSplits: false },
    store: {
      setKeepsChangeValues: () => {},
      revisionOf: (shardId: number) => counted(headOf(shardId).revision),
      changesSince: (shardId: number, since: number, bucketId: BucketId) =>
        counted(ring.changesSince(headOf(shardId), since, bucketId)),
      changedKeysSince: (shardId: number, since: number, buckets: Set<BucketId>) =>
        counted(ring.keysSince(headOf(shardId), since, buckets)),
    },
  } as unknown as ChangeServerDeps);
  server.start();
  for (let bucketId = watchedBucket; bucketId <= bucketCount; bucketId++) {
    const since = shards.map(() => 1);
    const payload = encodeChangesRequest({ type: 'changes', bucketId, shards, since, waitMs: 1000, isFresh: false });
    receive({ payload, replyTo: 'reply', headers: { [streamHeader]: String(maxStreamCreditBytes) } });
  }
  /** Returns the number of calls that the change has cost, and the pages that it has caused. */
  return (shardId: number, bucketId: BucketId) => {
    calls = 0;
    headOf(shardId).revision++;
    ring.append(headOf(shardId), KeyChange.Delete, bucketId, Buffer.from('key'), emptyBytes, 0);
    server.onApplied({ shardId } as RaftGroup);
    server.flush();
    const describe = ({ shard, revision, changes }: ShardChanges) => ({ shard, revision, changes: changes.length });
    return { calls, pages: pages.splice(0).map((page) => page.map(describe).sort((a, b) => a.shard - b.shard)) };
  };
}

test('a change costs the same with 256 shards and 100 watched buckets as with 2 shards and one', (t) => {
  const [small, large] = [leaderOf(2, 1), leaderOf(256, 100)].map((write) => [
    write(1, watchedBucket),
    write(2, watchedBucket),
    write(2, unwatchedBucket),
    write(1, watchedBucket),
  ]);
  t.deepEqual(large, small);
  t.deepEqual(
    large?.map(({ pages }) => pages),
    [
      [[{ shard: 1, revision: 1, changes: 1 }]],
      [[{ shard: 2, revision: 1, changes: 1 }]],
      [],
      [
        [
          { shard: 1, revision: 2, changes: 1 },
          { shard: 2, revision: 2, changes: 0 },
        ],
      ],
    ],
  );
});
