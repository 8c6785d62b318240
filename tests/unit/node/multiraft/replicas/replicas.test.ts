/**
 * Goal: a node creates the replicas that it is invited to, and removes those that the manager's map places elsewhere,
 * neither too early nor partially. Method: a real log on a simulated disk, real cores, a bus on a virtual clock, and a
 * store that the test can stall.
 */

import test from '#ava';
import {
  isRingraftError,
  type NodeId,
  newestFeatureLevel,
  noReplica,
  type Pacer,
  replicaId,
  shardId,
  systemShardId,
} from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { LocalMap } from '../../../../../src/node/multiraft/map/local-map.js';
import { fixedDirectoryLevel } from '../../../../../src/node/multiraft/replicas/directory-level.js';
import { type ReplicaInvitation, Replicas } from '../../../../../src/node/multiraft/replicas/replicas.js';
import {
  type AdminRequest,
  adminSubject,
  type ClusterMap,
  type MapShard,
} from '../../../../../src/protocol/wire/index.js';
import type { FirstStartStage, StateMachine } from '../../../../../src/storage/state-machine/index.js';
import { DamagedShards } from '../../../../../src/storage/state-machine/shards/damaged-shards.js';
import { groupsOf } from '../../../../support/builders/groups.js';
import { aClusterMap, aMapShard, defaultRaftTimings } from '../../../../support/builders/maps.js';
import { fakeHostContext } from '../../../../support/fakes/contexts.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { setReadonly } from '../../../../support/patching.js';
import { MemoryDisk } from '../../../../support/storage/memory-disk.js';
import { flushTurns, openLog } from '../../../../support/storage/wal-calls.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId];
const shard1 = shardId(1);
const arc = { id: shard1, arcStart: 0, arcEnd: 2 ** 32 };
const system = aMapShard({ id: systemShardId, arcStart: 0, arcEnd: 0 }, [n2]);

const mapWith = (shard: MapShard, epoch: number): ClusterMap =>
  aClusterMap([n1, n2, n3, n4], [shard], { epoch, system, replication: 3 });
const here = mapWith(aMapShard(arc, [n1, n2, n3]), 1);
const leavingHere = mapWith(aMapShard(arc, [n4, n2, n3], { leaving: [n1] }), 2);
const elsewhere = mapWith(aMapShard(arc, [n4, n2, n3]), 3);

type Setting = {
  readonly node?: NodeId;
  readonly map?: ClusterMap;
  readonly disk?: MemoryDisk;
  /** Whether the state of the previous incarnation is unreadable. */
  readonly isDamaged?: boolean;
  /** Whether the previous incarnation stopped during a removal. */
  readonly wasRemoving?: boolean;
};

class Fixture {
  readonly clock = new VirtualClock();
  readonly bus = new LocalBus(this.clock);
  /** The recorded actions, in order. */
  readonly actions: string[] = [];
  readonly abandoned: RaftGroup[] = [];
  readonly fatal: unknown[] = [];
  readonly disk: MemoryDisk;
  /** Releases a stalled removal, if there is one. */
  release: () => void = () => {};
  holdsRemovals = false;
  removalWork: Pacer | undefined;
  readonly damage = new DamagedShards(() => {});
  leaderlessDemand = 0;
  replicas = undefined as unknown as Replicas;
  readonly groups = groupsOf([], this.clock, (error) => this.fatal.push(error));
  maps: LocalMap;

  private constructor(readonly setting: Setting) {
    this.disk = setting.disk ?? new MemoryDisk();
    this.maps = new LocalMap(setting.map ?? { ...here, epoch: 0 });
  }

  static async start(setting: Setting = {}): Promise<Fixture> {
    const fixture = new Fixture(setting);
    await fixture.open();
    return fixture;
  }

  private store(): StateMachine {
    const { isDamaged = false } = this.setting;
    const nothing = { shardId: shard1, appliedIndex: 0, appliedTerm: 0, needsSnapshot: isDamaged };
    return {
      openShard: async () => ({
        ...nothing,
        configuration: { voters: [], outgoing: [], learners: [], learnersNext: [] },
      }),
      createShard: () => {},
      isShardOpen: () => isDamaged,
      damagedShards: this.damage,
      foregroundActivity: () => 0,
      clearShard: async () => void this.actions.push('cleared'),
      stateReplacer: { hasUnfinishedPreload: async () => false },
      hasStateOf: async () => false,
      hasUnfinishedReplacement: async (id: number) => this.setting.wasRemoving === true && id === shard1,
      removeShard: async (id: number, work: Pacer) => {
        this.removalWork = work;
        const recovered = (await openLog(MemoryDisk.fromImage(this.disk.image()))).recoveredGroups.has(shardId(id));
        this.actions.push(`data of ${id} removed, ${recovered ? 'its replica in the log' : 'its replica gone'}`);
        if (this.holdsRemovals) await new Promise<void>((resolve) => (this.release = resolve));
      },
    } as unknown as StateMachine;
  }

  private async open(): Promise<void> {
    const { clock, bus, maps: localMap } = this;
    const wal = await openLog(this.disk);
    const reached: FirstStartStage = this.setting.disk === undefined ? 'none' : 'done';
    const directoryLevel = {
      ...fixedDirectoryLevel,
      raise: async (level: number) =>
        void (level > fixedDirectoryLevel.current && this.actions.push(`marked for ${level}`)),
    };
    const context = fakeHostContext({
      clock,
      bus,
      localMap,
      directoryLevel,
      groups: this.groups,
      wal,
      store: this.store(),
      leaderlessStore: { foregroundActivity: () => this.leaderlessDemand },
      nodeMetadata: { firstStartStage: async () => reached, saveFirstStartStage: async () => {} },
      options: {
        nodeId: this.setting.node ?? n1,
        version: 'test',
        incarnation: 1,
        cluster: 'test',
        canBootstrap: true,
        raft: { ...defaultRaftTimings, maxAppendBytes: 1000, maxInflightAppends: 4, maxUncommittedBytes: 100_000 },
        limits: {} as never,
      },
    });
    const removalListeners = [{ onRemoved: (group: RaftGroup): void => void this.abandoned.push(group) }];
    const persistMap = async (): Promise<void> => void this.actions.push(`map ${localMap.current.epoch} kept`);
    this.replicas = new Replicas({ ...context, removalListeners, persistMap });
    await this.replicas.open();
    this.replicas.start();
  }

  /** Advances time by `durationMs`, and lets the disk finish its work. */
  async pass(durationMs: number): Promise<void> {
    for (let part = 0; part < 5; part++) {
      await this.clock.advance(durationMs / 5);
      await flushTurns(5);
    }
  }

  get group(): RaftGroup | undefined {
    return this.groups.get(shard1);
  }

  get waiting(): readonly number[] {
    return [...this.replicas.replicasAwaitingRebuild].map((replica) => Number(replica.shardId));
  }

  invite(fields: Partial<ReplicaInvitation> = {}): string {
    try {
      this.replicas.acceptInvitation({ ...invitation, ...fields });
      return 'accepted';
    } catch (error) {
      return isRingraftError(error) ? error.code : String(error);
    }
  }

  /** Makes the shard's leader admit any replica that asks. */
  takeIn(node: NodeId, level?: number): void {
    this.bus.subscribe('client', adminSubject('test', node), ({ payload, replyTo }) => {
      const request = JSON.parse(payload.toString()) as AdminRequest;
      if (request.op !== 'replaceReplica' || replyTo === undefined) return;
      this.bus.publish('client', replyTo, Buffer.from(JSON.stringify({ member: request.newReplicaId, level })));
    });
  }
}

const invitation: ReplicaInvitation = {
  op: 'hostReplica',
  shardId: 1,
  term: 5,
  configurationIndex: 20,
  members: [2, 3],
};

test('an invitation to a shard that the map places here creates a replica with an unused id', async (t) => {
  const fixture = await Fixture.start({ node: n4, map: here });
  fixture.replicas.adoptMap(leavingHere);
  t.is(fixture.group, undefined);
  fixture.takeIn(n2);
  t.is(fixture.invite(), 'accepted');
  t.is(fixture.invite(), 'accepted', 'twice is once');
  t.deepEqual(fixture.waiting, [1]);
  await fixture.pass(1000);
  t.true((fixture.group?.replicaId ?? noReplica) >= 65_536);
  t.deepEqual(fixture.actions, ['map 2 kept', 'cleared'], 'the map that places it here first');
  t.deepEqual(fixture.waiting, []);
});

test('a new replica starts in a directory marked for the level that its leader names, whatever the map says', async (t) => {
  const fixture = await Fixture.start({ node: n4, map: here });
  fixture.replicas.adoptMap(leavingHere);
  fixture.takeIn(n2, newestFeatureLevel);
  fixture.invite();
  await fixture.pass(1000);
  t.deepEqual(fixture.actions, ['map 2 kept', `marked for ${newestFeatureLevel}`, 'cleared']);
  const asked = fixture.bus.published.find(({ subject }) => subject === adminSubject('test', n2));
  t.is(JSON.parse(asked?.payload.toString() ?? '').level, newestFeatureLevel, 'it says what it speaks');
});

test('an invitation is BUSY while the map places no replica here, or the shard is being removed', async (t) => {
  const stranger = await Fixture.start({ node: n4, map: here });
  t.is(stranger.invite(), 'BUSY');
  t.is(stranger.invite({ shardId: 99 }), 'BUSY');
  const fixture = await Fixture.start();
  fixture.holdsRemovals = true;
  fixture.replicas.confirmMap(elsewhere);
  await fixture.pass(10);
  t.is(fixture.group, undefined);
  fixture.replicas.adoptMap(mapWith(aMapShard(arc, [n1, n2, n3]), 4));
  t.is(fixture.invite(), 'BUSY', 'the data of the old one are not gone yet');
  t.deepEqual(fixture.waiting, []);
  fixture.release();
  await fixture.pass(10);
  t.is(fixture.invite(), 'accepted');
  t.deepEqual(fixture.waiting, [1]);
});

test('a start finishes an interrupted removal without pauses', async (t) => {
  const { clock, removalWork } = await Fixture.start({ map: elsewhere, wasRemoving: true });
  clock.skip(5);
  await clock.until((removalWork as Pacer).pace());
  t.is(clock.nowMs(), 5);
});

test('a removal gives way to a move, unless that move brings the shard back', async (t) => {
  const fixture = await Fixture.start();
  const { clock, replicas } = fixture;
  fixture.holdsRemovals = true;
  replicas.confirmMap(elsewhere);
  await fixture.pass(10);
  const work = fixture.removalWork as Pacer;
  const pauseMsWith = async (map: ClusterMap): Promise<number> => {
    replicas.adoptMap(map);
    await clock.until(work.pace());
    clock.skip(1);
    const startedMs = clock.nowMs();
    await clock.until(work.pace());
    return clock.nowMs() - startedMs;
  };
  t.is(await pauseMsWith(elsewhere), 0);
  t.is(await pauseMsWith(mapWith(aMapShard(arc, [n4, n2], { leaving: [n3] }), 4)), 200);
  t.is(await pauseMsWith(mapWith(aMapShard(arc, [n1, n4, n2], { leaving: [n3] }), 5)), 0);
});

test('a removal gives way to the clients of leaderless buckets', async (t) => {
  const fixture = await Fixture.start();
  const { clock, replicas } = fixture;
  fixture.holdsRemovals = true;
  replicas.confirmMap(elsewhere);
  await fixture.pass(10);
  const work = fixture.removalWork as Pacer;
  await clock.until(work.pace());
  await clock.until(work.pace());
  fixture.leaderlessDemand = 100;
  clock.skip(1);
  const startedMs = clock.nowMs();
  await clock.until(work.pace());
  t.is(clock.nowMs() - startedMs, 19);
});

test('a removal that other work waits for keeps a fifth of a busy node', async (t) => {
  const fixture = await Fixture.start();
  const { clock, replicas } = fixture;
  fixture.holdsRemovals = true;
  replicas.confirmMap(elsewhere);
  await fixture.pass(10);
  replicas.hurryRemovals();
  const work = fixture.removalWork as Pacer;
  await clock.until(work.pace());
  await clock.until(work.pace());
  fixture.leaderlessDemand = 100;
  clock.skip(1);
  const startedMs = clock.nowMs();
  await clock.until(work.pace());
  t.is(clock.nowMs() - startedMs, 4);
});

const waitsForRemoval: Record<string, (fixture: Fixture) => unknown> = {
  'a forced recovery': ({ replicas }) => replicas.hurryRemovals(),
  'the renewal of a damaged ordered index': ({ damage }) => damage.markIndexDamaged('a bad block'),
  'the renewal of an engine in which the leaving replica is damaged': ({ damage }) =>
    damage.markDamaged(shard1, 'a bad block'),
  'the replacement of a replica that has diverged': ({ groups }) =>
    groups.add({ shardId: shardId(2), damage: 'outvoted' } as RaftGroup),
};

for (const [what, beginWaiting] of Object.entries(waitsForRemoval)) {
  test(`a removal stops giving way to moves when ${what} waits for it`, async (t) => {
    const fixture = await Fixture.start();
    const { clock, replicas } = fixture;
    fixture.holdsRemovals = true;
    replicas.confirmMap(mapWith(aMapShard(arc, [n4, n2], { leaving: [n3] }), 4));
    await fixture.pass(10);
    const work = fixture.removalWork as Pacer;
    const pauseMs = async (): Promise<number> => {
      await clock.until(work.pace());
      clock.skip(1);
      const startedMs = clock.nowMs();
      await clock.until(work.pace());
      return clock.nowMs() - startedMs;
    };
    await pauseMs();
    t.is(await pauseMs(), 200);
    beginWaiting(fixture);
    t.is(await pauseMs(), 0);
  });
}

test('an invitation that names the replica there as a member changes nothing; one that does not replaces it', async (t) => {
  const fixture = await Fixture.start();
  const { group } = fixture as { group: RaftGroup };
  t.is(fixture.invite({ members: [1, 2, 3] }), 'accepted');
  t.is(fixture.group, group);
  t.is(fixture.invite({ members: [2, 3] }), 'accepted');
  t.is(fixture.group, undefined);
  t.true(group.isRemoved);
  t.deepEqual(fixture.abandoned, [group]);
  await fixture.pass(10);
  t.deepEqual(fixture.waiting, [1]);
  t.deepEqual(fixture.fatal, []);
});

test('an invitation from before the replica was admitted is stale', async (t) => {
  const fixture = await Fixture.start();
  const { group } = fixture as { group: RaftGroup };
  t.true(group.raft.configuration.voters.includes(replicaId(1)));
  const { configurationIndex, currentTerm } = group.raft;
  t.is(fixture.invite({ configurationIndex, term: currentTerm }), 'accepted');
  t.is(fixture.group, group, 'it knows of the same configuration, in which it is a member');
  setReadonly(group.raft, 'currentTerm', 6);
  t.is(fixture.invite({ term: 5 }), 'accepted');
  t.is(fixture.group, group, 'a leader of an earlier term');
  t.is(fixture.invite({ term: 6 }), 'accepted');
  t.is(fixture.group, undefined);
});

test('a replica that leads, or installs a snapshot, is not replaced for an invitation', async (t) => {
  const leading = await Fixture.start();
  setReadonly((leading.group as RaftGroup).raft, 'isLeader', true);
  leading.invite();
  t.not(leading.group, undefined);
  const installing = await Fixture.start();
  (installing.group as RaftGroup).isInstallingSnapshot = true;
  installing.invite();
  t.not(installing.group, undefined);
});

test('a replica is removed when the map of the manager places it elsewhere, and not while it is tolerated', async (t) => {
  const fixture = await Fixture.start();
  const { group } = fixture as { group: RaftGroup };
  fixture.replicas.confirmMap(leavingHere);
  t.is(fixture.group, group);
  fixture.replicas.adoptMap(elsewhere);
  t.is(fixture.group, undefined);
  t.true(group.isRemoved);
  await fixture.pass(10);
  t.is(fixture.replicas.removedCount, 1);
});

test('a map that the manager has not confirmed in this incarnation removes nothing, however new it is', async (t) => {
  const fixture = await Fixture.start();
  fixture.replicas.adoptMap(elsewhere);
  fixture.replicas.reconcile(0);
  t.not(fixture.group, undefined);
  t.false(fixture.replicas.confirmMap(elsewhere), 'it is no newer');
  t.is(fixture.group, undefined);
});

test('the tombstone of a removed replica is logged before its data are deleted, so that no start brings it back', async (t) => {
  const fixture = await Fixture.start();
  fixture.replicas.confirmMap(elsewhere);
  await fixture.pass(10);
  t.deepEqual(fixture.actions, ['data of 1 removed, its replica gone']);
  fixture.disk.crash();
  const again = await Fixture.start({ disk: fixture.disk, map: elsewhere });
  t.is(again.group, undefined);
  t.deepEqual(again.waiting, []);
});

test('a damaged replica whose shard has moved away is removed from the log, whose segments it would pin forever', async (t) => {
  const { disk } = await Fixture.start();
  disk.crash();
  const fixture = await Fixture.start({ disk, map: here, isDamaged: true });
  t.deepEqual(fixture.waiting, [1]);
  fixture.replicas.confirmMap(elsewhere);
  await fixture.pass(10);
  t.deepEqual(fixture.actions, ['data of 1 removed, its replica gone']);
});

test('a replica that leads or installs a snapshot is removed once it stops doing so, without another map', async (t) => {
  for (const hold of ['isLeader', 'installing'] as const) {
    const fixture = await Fixture.start();
    const { group } = fixture as { group: RaftGroup };
    const set = (value: boolean): void => {
      if (hold === 'installing') group.isInstallingSnapshot = value;
      else setReadonly(group.raft, 'isLeader', value);
    };
    set(true);
    setReadonly(group.raft, 'isConfigurationCommitted', false);
    fixture.replicas.confirmMap(elsewhere);
    fixture.replicas.reconcile(0);
    t.is(fixture.group, group, hold);
    set(false);
    fixture.replicas.reconcile(0);
    t.is(fixture.group, undefined, hold);
    await fixture.pass(10);
    t.is(fixture.replicas.removedCount, 1, hold);
  }
});

test('a node requests a replica that is placed here without an invitation, once the manager has confirmed the map', async (t) => {
  const fixture = await Fixture.start({ node: n4, map: here });
  fixture.replicas.adoptMap(leavingHere);
  for (let time = 0; time < 3; time++) fixture.replicas.reconcile(0);
  t.deepEqual(fixture.waiting, [], 'the map may be old');
  fixture.replicas.confirmMap(elsewhere);
  fixture.replicas.reconcile(0);
  t.deepEqual(fixture.waiting, [], 'an invitation is waited for a moment');
  fixture.replicas.reconcile(0);
  t.deepEqual(fixture.waiting, [1]);
});

test('a pending replica is not created if the map places it elsewhere meanwhile', async (t) => {
  const fixture = await Fixture.start({ node: n4, map: here });
  fixture.replicas.adoptMap(leavingHere);
  fixture.invite();
  fixture.replicas.confirmMap(mapWith(aMapShard(arc, [n1, n2, n3]), 4));
  t.deepEqual(fixture.waiting, []);
  t.is(fixture.group, undefined);
});

test('the first replica in the map is the preferred leader as soon as the map is adopted', async (t) => {
  const fixture = await Fixture.start();
  t.is(fixture.group?.preferredNode, n1);
  fixture.replicas.adoptMap(mapWith(aMapShard(arc, [n3, n1, n2]), 2));
  t.is(fixture.group?.preferredNode, n3);
});

test('a leader invites the node that should have a replica, and names the members', async (t) => {
  const fixture = await Fixture.start();
  const { group } = fixture as { group: RaftGroup };
  setReadonly(group.raft, 'isLeader', true);
  setReadonly(group.raft, 'isConfigurationCommitted', true);
  fixture.replicas.adoptMap(mapWith(aMapShard(arc, [n1, n2, n4], { leaving: [n3] }), 2));
  t.true(fixture.replicas.reconcile(0));
  const sent = fixture.bus.published.filter(({ subject }) => subject === adminSubject('test', n4));
  t.deepEqual(
    sent.map(({ payload }) => JSON.parse(payload.toString())),
    [{ op: 'hostReplica', shardId: 1, term: 0, configurationIndex: 0, members: [1, 2, 3] }],
  );
  t.like(fixture.replicas.buildShardReports()[0], { phase: 'waiting', missing: [n4], epoch: 1 });
});
