/**
 * Goal: while a new replica receives a snapshot, its move shows bytes instead of a log position that stands still.
 * Method: a fake manager reports the moves, and fake nodes report the snapshots that they send.
 */
import test from '#ava';
import { nodeId, RingraftError, shardId } from '../../../../../src/base/index.js';
import type { MoveView, SentSnapshot } from '../../../../../src/protocol/wire/index.js';
import { aLeader, aNode, clusterReporting, followerOnNode } from '../../../../support/builders/statuses.js';
import { aMove, aNodeView, aView, fakeManager, threeNodes } from '../../../../support/builders/views.js';
import { type FakeClient, fastForwardClock, kvctl } from '../../../../support/fakes/fake-client.js';

const atStart = aMove({ progress: { matchIndex: 0, lastIndex: 200 } });

const sent = (fields: Partial<SentSnapshot> = {}): SentSnapshot => ({
  shardId: shardId(7),
  to: nodeId('n4'),
  bytes: 93e6,
  ...fields,
});

/** n1 sends nothing, n2 sends the snapshots, and n4 does not respond. */
function sending(sendingSnapshots: readonly SentSnapshot[], moves: readonly MoveView[] = [atStart]): FakeClient {
  const client = clusterReporting(
    aNode('n1', [aLeader()]),
    aNode('n2', [followerOnNode(2)], { sendingSnapshots }),
    aNode('n3', [followerOnNode(3)]),
  );
  client.onManage = fakeManager([aView([...threeNodes(), aNodeView('n4')], { moves })]);
  return client;
}

const listings = [
  ['cluster', 'status'],
  ['shard', 'moves'],
];

test('the list of moves shows the bytes of a snapshot, and the entries of a move without one', async (t) => {
  for (const argv of listings) {
    const client = sending([sent({ part: 0.25 })], [atStart, aMove({ shardId: shardId(8) })]);
    const { code, out, err } = await kvctl(argv, { client });
    t.is(code, 0, err);
    t.deepEqual(String(out).trimEnd().split('\n').slice(-3), [
      'SHARD  FROM  TO  PHASE                  ENTRIES                          SNAPSHOT    AGE',
      '    7  n1    n4  copying data                 -  25 % (93.0 MB of about 372.0 MB)  1.5 s',
      '    8  n1    n4  copying data  25 % (50 of 200)                                 -  1.5 s',
    ]);
  }
});

test('in JSON a move gains `snapshot`, and `progress` still counts entries', async (t) => {
  for (const argv of listings) {
    const client = sending([sent({ part: 0.25 })], [atStart, aMove({ shardId: shardId(8) })]);
    t.deepEqual(JSON.parse(String((await kvctl([...argv, '-o', 'json'], { client })).out)).moves, [
      { ...atStart, snapshot: { bytes: 93e6, totalBytes: 372e6 } },
      aMove({ shardId: shardId(8) }),
    ]);
  }
});

const listed = async (client: FakeClient): Promise<string> => String((await kvctl(['shard', 'moves'], { client })).out);

test('the total is left out until it can be estimated', async (t) => {
  for (const fields of [{}, { part: 0 }, { part: 0.001 }]) {
    t.regex(await listed(sending([sent(fields)])), /copying data +- +93\.0 MB +1\.5 s\n$/);
  }
});

test('the snapshots for several new replicas of a shard are added up, and other snapshots are ignored', async (t) => {
  const others = [sent({ to: nodeId('n3'), part: 0.5 }), sent({ shardId: shardId(8), part: 0.5 })];
  t.regex(await listed(sending(others)), /ENTRIES +AGE\n.* 0 % \(0 of 200\)/);
  const both = [sent({ part: 0.25 }), sent({ to: nodeId('n5'), bytes: 279e6, part: 0.75 })];
  const move = { ...atStart, to: ['n4', 'n5'].map(nodeId) };
  t.regex(await listed(sending([...others, ...both], [move])), / 50 % \(372\.0 MB of about 744\.0 MB\)/);
});

test('after a change of leader, the snapshot that has started again is shown', async (t) => {
  const client = sending([]);
  client.statusOf = (id) =>
    aNode(id, [], { sendingSnapshots: [sent(id === 'n2' ? { part: 0.25 } : { bytes: 186e6, part: 0.5 })] });
  t.regex(await listed(client), / 25 % \(93\.0 MB of about 372\.0 MB\)/);
});

test('no node is queried unless a replica is copied, and a denied query only costs the bytes', async (t) => {
  let queries = 0;
  const denying = (move: MoveView): FakeClient => {
    const client = sending([], [move]);
    client.statusOf = () => {
      queries++;
      throw new RingraftError('DENIED', 'not for this login');
    };
    return client;
  };
  t.regex(await listed(denying(aMove({ phase: 'cleaning' }))), /removing the old replica/);
  t.is(queries, 0);
  t.regex(await listed(denying(atStart)), /copying data +0 % \(0 of 200\)/);
  t.is(queries, 4);
});

test('shard move --wait shows the bytes, in a line for every 10 %', async (t) => {
  const client = sending([]);
  const clock = fastForwardClock();
  client.statusOf = (id) => {
    const seconds = 1 + Math.floor(clock.nowMs() / 1000);
    return aNode(id, [], id === 'n2' ? { sendingSnapshots: [sent({ bytes: seconds * 1e6, part: seconds / 20 })] } : {});
  };
  const argv = ['shard', 'move', '7', '--from', 'n1', '--to', 'n4', '--wait-timeout', '4s'];
  const { err } = await kvctl(argv, { client, clock });
  t.deepEqual(err.match(/^shard 7 from.*/gm)?.slice(), [
    'shard 7 from n1 to n4    0 %  1.0 MB of about 20.0 MB  copying data',
    'shard 7 from n1 to n4   10 %  2.0 MB of about 20.0 MB  copying data',
    'shard 7 from n1 to n4   20 %  4.0 MB of about 20.0 MB  copying data',
  ]);
});
