/** Goal: a replica is rebuilt only once its leader confirms the new id. Method: a scripted leader on a virtual clock. */
import test from '#ava';
import { type NodeId, type ReplicaId, shardId } from '../../../../../src/base/index.js';
import type { DamagedReplica } from '../../../../../src/node/multiraft/replicas/open-groups.js';
import { ReplicaRepair, type ReplicaRepairDeps } from '../../../../../src/node/multiraft/replicas/replica-repair.js';
import { adminSubject } from '../../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

test('malformed responses and those for another id are ignored, and a late confirmation counts', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const created: number[][] = [];
  const repair = new ReplicaRepair({
    bus,
    clock,
    logger: silentLogger,
    options: { cluster: 'test', nodeId: 'n1' },
    localMap: { shard: () => ({ replicas: [{ nodeId: 'n1' }, { nodeId: 'n2' }] }) },
    groups: {},
    createReplica: async (_shard: unknown, id: number, level: number) => created.push([id, level]),
    onCreated: () => {},
  } as unknown as ReplicaRepairDeps);
  let firstReplyTo: string | undefined;
  const leader = bus.subscribe('client', adminSubject('test', 'n2' as NodeId), ({ replyTo = '' }) => {
    firstReplyTo ??= replyTo;
    for (const text of ['', '7', '{"member":8}']) bus.publish('client', replyTo, Buffer.from(text));
  });
  repair.add({ shardId: shardId(1) } as DamagedReplica, 7 as ReplicaId);
  repair.start();
  await clock.advance(1000);
  leader.unsubscribe();
  await clock.advance(90_000);
  t.deepEqual(created, []);
  bus.publish('client', firstReplyTo as string, Buffer.from('{"member":7,"level":3}'));
  await clock.advance(10);
  t.deepEqual(created, [[7, 3]]);
  repair.stop();
  t.is(clock.pendingTimers, 0);
});
