/**
 * The leaderless workload and its final checks. After the faults end, replicas are equal, no acknowledged write is
 * lost, every node gives the same response, fallback replicas hold nothing, and nothing remains of deleted keys.
 */

import type { ShardId } from '../../../src/base/index.js';
import type { CrdtObject } from '../../../src/node/leaderless/crdt/crdt-object.js';
import { bucketOfName, keyOfName } from '../../../src/node/leaderless/replicas/object-key.js';
import type { StoredReplica } from '../../../src/node/leaderless/replicas/stored-replica.js';
import { arcIndexAt, ringHash } from '../../../src/protocol/ring/index.js';
import {
  type ClusterMap,
  ConsistencyLevel,
  type MapBucket,
  type MapShard,
  OperationKind,
} from '../../../src/protocol/wire/index.js';
import { AdvertisedClockCheck } from '../checkers/advertised-clocks.js';
import { LeaderlessClocks } from '../checkers/leaderless-clocks.js';
import { describeWrite, LeaderlessLedger, type RecordedWrite } from '../checkers/leaderless-ledger.js';
import { Violation } from '../checkers/raft-checks.js';
import type { SimRunCounts } from '../run.js';
import type { SimNode } from '../world/sim-node.js';
import type { SimTrace, SimWorld } from '../world/world.js';
import { leaderlessReplicasOf, leaderlessUnsettledReason, replicaNodesAmong } from './leaderless-buckets.js';
import { type AcknowledgedWrite, LeaderlessClients, type LeaderlessLoadOptions } from './leaderless-clients.js';
import type { Workload } from './workload.js';

export type LeaderlessLoadDeps = {
  readonly world: SimWorld;
  readonly nodes: () => readonly SimNode[];
  /** The current nodes, for a cluster whose membership changes. */
  readonly members?: () => readonly SimNode[];
  readonly map: () => ClusterMap;
  readonly buckets: readonly MapBucket[];
  readonly trace: SimTrace;
};

const healthCheckIntervalMs = 25;
/** A disk with slower writes counts as faulty. */
const maxWriteMs = 20;
/** The prefix of leaderless keys in the engine. The rest of such a key has the usual layout. */
const leaderlessTag = 0x4c;
const dataTag = 0x64;
const systemTag = 0x73;
const dataHeaderBytes = 8;

export class LeaderlessLoad implements Workload {
  readonly ledger: LeaderlessLedger;
  readonly clients: LeaderlessClients;
  private readonly advertisedClocks: AdvertisedClockCheck;
  private readonly lastUnhealthyMs = new Map<SimNode, number>();
  private readonly clocks: LeaderlessClocks;
  private isSettled = false;

  constructor(
    private readonly deps: LeaderlessLoadDeps,
    options: LeaderlessLoadOptions,
  ) {
    this.clocks = new LeaderlessClocks(deps.world, deps.nodes);
    this.ledger = new LeaderlessLedger(
      () => deps.world.currentProcess ?? '?',
      deps.trace,
      (write) => this.checkWrite(write),
      (expiresAtMs) => this.clocks.checkExpiry(expiresAtMs),
    );
    this.advertisedClocks = new AdvertisedClockCheck(() => deps.world.currentProcess ?? '?');
    this.clients = new LeaderlessClients(
      {
        ...deps,
        ledger: this.ledger,
        wallClockRange: () => ({
          earliestMs: this.isSettled ? Math.min(...this.clocks.nodeTimesMs) : 0,
          latestMs: this.isSettled ? this.clocks.removedUpToMs : this.clocks.hiddenUpToMs,
        }),
        isSettled: () => this.isSettled,
        wasHealthy: (node, sinceMs) => (this.lastUnhealthyMs.get(node) ?? 0) < sinceMs,
      },
      options,
    );
  }

  get counts(): Pick<SimRunCounts, 'leaderless'> {
    return { leaderless: { writes: this.ledger.size, reads: this.clients.readCount } };
  }

  start(): void {
    this.ledger.open();
    this.advertisedClocks.open();
    this.trackHealth();
    this.clocks.start();
    this.clients.start();
  }

  stop(): void {
    this.clients.stop();
  }

  /** Call when the run ends, however it ends. */
  close(): void {
    this.ledger.close();
    this.advertisedClocks.close();
  }

  /** Call after every event of the node. */
  observe(node: SimNode): void {
    this.advertisedClocks.observe(node);
    this.clocks.observe(node);
  }

  private checkWrite(write: RecordedWrite): void {
    this.clocks.checkWrite(write);
    const { buckets } = this.deps;
    const ttlMs = buckets.find(({ id }) => id === bucketOfName(write.name))?.ttlMs ?? 0;
    if (write.change.kind !== OperationKind.Increment || ttlMs === 0) return;
    if (write.entry?.expiresAtMs === 0)
      throw new Violation('time', `${describeWrite(write)} has not the TTL of its bucket`);
  }

  private trackHealth(): void {
    const { world, nodes } = this.deps;
    for (const node of nodes()) {
      const { faults } = node.machine;
      const isHealthy =
        node.isServing &&
        node.process?.isPaused === false &&
        faults.maxWriteMs <= maxWriteMs &&
        faults.hangsUntilMs <= world.nowMs &&
        !faults.isFull;
      if (!isHealthy) this.lastUnhealthyMs.set(node, world.nowMs);
    }
    world.schedule(healthCheckIntervalMs, () => this.trackHealth());
  }

  private replicaNodesOf(shard: MapShard): readonly SimNode[] {
    return replicaNodesAmong(this.deps.nodes(), shard);
  }

  /** Whether each of the node's replicas may be lost, because another complete replica has all its data. */
  canLoseNode(node: SimNode): boolean {
    const otherNodes = this.deps.nodes().filter((other) => other !== node);
    return [...leaderlessReplicasOf(node.host)].every(([shardId, { state }]) =>
      otherNodes.some((other) => {
        const otherReplica = leaderlessReplicasOf(other.host).get(shardId);
        return otherReplica?.isComplete === true && otherReplica.state.clock.includes(state.clock);
      }),
    );
  }

  /** Checks that no write is lost and that the replicas are equal. */
  async checkAtRest(untilMs: number): Promise<void> {
    const { world, buckets, nodes, members = nodes } = this.deps;
    let nextCheckMs = 0;
    let unsettledReason: string | undefined = '';
    const isSettled = (): boolean => {
      if (world.nowMs < nextCheckMs) return false;
      nextCheckMs = world.nowMs + 50;
      const previousReason = unsettledReason;
      unsettledReason = this.clients.isIdle
        ? leaderlessUnsettledReason(this.deps.map(), members())
        : 'clients wait for answers';
      if (!this.clocks.areAllCorrect) unsettledReason ??= 'a node goes by a wrong time';
      if (unsettledReason !== undefined && unsettledReason !== previousReason)
        this.deps.trace('check', unsettledReason);
      return unsettledReason === undefined;
    };
    await world.runUntil(untilMs, isSettled);
    if (unsettledReason !== undefined) throw new Violation('liveness', `leaderless copies: ${unsettledReason}`);
    this.isSettled = true;
    for (const acknowledged of this.clients.acknowledged) this.checkAcknowledged(acknowledged);
    await this.compareReplicas();
    const keys = new Set([...this.ledger.keyNames].map((name) => name));
    let pendingReads = 0;
    for (const name of keys) {
      const bucket = buckets.find(({ id }) => id === bucketOfName(name));
      if (bucket === undefined) continue;
      for (const node of members().filter(({ isServing }) => isServing)) {
        for (const level of [ConsistencyLevel.One, ConsistencyLevel.Quorum]) {
          pendingReads++;
          this.clients.read(bucket, keyOfName(name).key.toString(), level, node).then(
            () => pendingReads--,
            (error: unknown) => world.fail(error),
          );
        }
      }
    }
    await world.runUntil(world.nowMs + 10_000, () => pendingReads === 0);
    if (pendingReads > 0) throw new Violation('liveness', 'leaderless buckets are not read');
    await world.runUntil(world.nowMs + 10_000, () => !this.clients.hasPendingAttempts);
  }

  private checkAcknowledged({ write, replicaCount, atMs }: AcknowledgedWrite): void {
    // Every disk that held the write was damaged.
    if (write.forgottenBy.size >= replicaCount) return;
    const shard = this.shardOf(write.name);
    for (const node of this.replicaNodesOf(shard)) {
      if (leaderlessReplicasOf(node.host).get(shard.id)?.state.clock.has(write.actor, write.counter) === true) continue;
      const description = `${describeWrite(write)}, answered at ${atMs.toFixed(0)} ms with ${replicaCount} copies`;
      throw new Violation('durability', `${node.id} has lost ${description}`);
    }
  }

  private shardOf(name: string): MapShard {
    const { shards } = this.deps.map();
    const shardIndex = arcIndexAt(
      shards.map(({ arcStart }) => arcStart),
      ringHash(keyOfName(name).key),
    );
    return shards[shardIndex] as MapShard;
  }

  /** Checks that the replicas of each key have the same entries. */
  private async compareReplicas(): Promise<void> {
    for (const name of this.ledger.keyNames) {
      const shard = this.shardOf(name);
      const objects = new Map<SimNode, CrdtObject>();
      for (const node of this.replicaNodesOf(shard)) objects.set(node, await this.objectOf(node, shard.id, name));
      // A value may expire between two reads, so all objects are compared as of the last one.
      const states = new Map([...objects].map(([node, object]) => [this.stateOf(object), node]));
      if (states.size < 2) continue;
      const descriptions = [...states].map(([state, { id }]) => `${id} ${state}`);
      throw new Violation('convergence', `copies of ${name.slice(1)} differ:\n  ${descriptions.join('\n  ')}`);
    }
  }

  private async objectOf(node: SimNode, shardId: ShardId, name: string): Promise<CrdtObject> {
    const { world } = this.deps;
    const replica = leaderlessReplicasOf(node.host).get(shardId) as StoredReplica;
    let storedObject: CrdtObject | undefined;
    node.process?.run(() =>
      replica.readObject(keyOfName(name), (object) => {
        storedObject = object;
      }),
    );
    await world.runUntil(world.nowMs + 5000, () => storedObject !== undefined);
    if (storedObject === undefined) throw new Violation('liveness', `${node.id} does not find a key`);
    return storedObject;
  }

  /** Ignores entries, and their tombstones, that may have expired by some node's clock. */
  private stateOf({ entries }: CrdtObject): string {
    const liveEntries = entries.filter(
      ({ expiresAtMs, isDeleted }) => !isDeleted && (expiresAtMs === 0 || expiresAtMs > this.clocks.removedUpToMs),
    );
    return JSON.stringify(liveEntries.map(({ value, ...entry }) => ({ ...entry, value: value.toString('latin1') })));
  }

  /** Checks what deleted keys and handed-off shards left in the engines. */
  checkLeftovers(): void {
    for (const node of this.deps.nodes()) {
      for (const [key] of node.machine.engine.dump()) {
        if (key[0] !== leaderlessTag) continue;
        const leftover = this.leftoverAt(node, key.subarray(1));
        if (leftover !== undefined) throw new Violation('remains', `${node.id} keeps ${leftover}`);
      }
    }
  }

  private leftoverAt(node: SimNode, key: Buffer): string | undefined {
    const { map } = this.deps;
    const shardId = key[0] === systemTag ? key.readUInt16BE(1) : undefined;
    const shard = shardId === undefined ? undefined : map().shards.find(({ id }) => id === shardId);
    if (shard !== undefined && !this.replicaNodesOf(shard).includes(node)) return `a record of shard ${shard.id}`;
    if (key[0] !== dataTag) return undefined;
    const name = String.fromCharCode(key.readUInt16BE(1)) + key.subarray(dataHeaderBytes - 1).toString('latin1');
    return this.replicaNodesOf(this.shardOf(name)).includes(node)
      ? undefined
      : `${name.slice(1)}, which is not its own`;
  }
}
