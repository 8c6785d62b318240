/**
 * The leaderless workload and its final checks. After the faults end, replicas are equal, no acknowledged write is
 * lost, every node gives the same response, fallback replicas hold nothing, and nothing remains of deleted keys.
 */
import { type ShardId, supports } from '../../src/base/index.js';
import type { CrdtObject } from '../../src/node/leaderless/crdt/crdt-object.js';
import { bucketOfName, keyOfName } from '../../src/node/leaderless/replicas/object-key.js';
import type { StoredReplica } from '../../src/node/leaderless/replicas/stored-replica.js';
import { arcAt, ringHash } from '../../src/protocol/ring/index.js';
import {
  type ClusterMap,
  ConsistencyLevel,
  type MapBucket,
  type MapShard,
  OperationKind,
} from '../../src/protocol/wire/index.js';
import { Violation } from './checks.js';
import { copiesOf, leftOfCopies, replicasAmong } from './leaderless-buckets.js';
import { type Acknowledged, LeaderlessClients, type LoadOptions } from './leaderless-clients.js';
import { LeaderlessClocks } from './leaderless-clocks.js';
import { type Deed, describe, Ledger } from './leaderless-ledger.js';
import { ToldClocks } from './leaderless-told.js';
import type { SimNode } from './sim-node.js';
import type { World } from './world.js';

export type LoadParts = {
  readonly world: World;
  readonly nodes: () => readonly SimNode[];
  /** The current nodes, for a cluster whose membership changes. */
  readonly members?: () => readonly SimNode[];
  readonly map: () => ClusterMap;
  readonly buckets: readonly MapBucket[];
  readonly trace: (node: string, what: string, fields?: Readonly<Record<string, unknown>>) => void;
};

const lookEveryMs = 25;
/** A disk with slower writes counts as faulty. */
const maxWriteMs = 20;
/** The prefix of leaderless keys in the engine. The rest of such a key has the usual layout. */
const leaderlessTag = 0x4c;
const dataTag = 0x64;
const systemTag = 0x73;
const dataHeaderBytes = 8;

export class LeaderlessLoad {
  readonly ledger: Ledger;
  readonly clients: LeaderlessClients;
  private readonly told: ToldClocks;
  private readonly unwellMs = new Map<SimNode, number>();
  private readonly clocks: LeaderlessClocks;
  private isSettled = false;

  constructor(
    private readonly parts: LoadParts,
    options: LoadOptions,
  ) {
    this.clocks = new LeaderlessClocks(parts.world, parts.nodes);
    this.ledger = new Ledger(
      () => parts.world.running ?? '?',
      parts.trace,
      (deed) => this.judgeWrite(deed),
      (expiresAtMs) => this.clocks.judgeExpiry(expiresAtMs),
    );
    this.told = new ToldClocks(() => parts.world.running ?? '?');
    this.clients = new LeaderlessClients(
      {
        ...parts,
        ledger: this.ledger,
        wall: () => ({
          earliestMs: this.isSettled ? Math.min(...this.clocks.timesMs) : 0,
          latestMs: this.isSettled ? this.clocks.removedUpToMs : this.clocks.hiddenUpToMs,
        }),
        isSettled: () => this.isSettled,
        wasWell: (node, sinceMs) => (this.unwellMs.get(node) ?? 0) < sinceMs,
      },
      options,
    );
  }

  get counts(): { readonly writes: number; readonly reads: number } {
    return { writes: this.ledger.size, reads: this.clients.reads };
  }

  start(): void {
    this.ledger.open();
    this.told.open();
    this.look();
    this.clocks.start();
    this.clients.start();
  }

  /** Call when the run ends, however it ends. */
  close(): void {
    this.ledger.close();
    this.told.close();
  }

  /** Call after every event of the node. */
  observe(node: SimNode): void {
    this.told.observe(node);
    this.clocks.observe(node);
  }

  private judgeWrite(deed: Deed): void {
    this.clocks.judgeWrite(deed);
    const { buckets, nodes } = this.parts;
    const level = nodes().find(({ id }) => id === deed.node)?.host?.maps.current.level ?? 0;
    const ttlMs = buckets.find(({ id }) => id === bucketOfName(deed.name))?.ttlMs ?? 0;
    if (deed.change.kind !== OperationKind.Increment || ttlMs === 0 || !supports(level, 'counterExpiry')) return;
    if (deed.entry?.expiresAtMs === 0) throw new Violation('time', `${describe(deed)} has not the TTL of its bucket`);
  }

  private look(): void {
    const { world, nodes } = this.parts;
    for (const node of nodes()) {
      const { weather } = node.machine;
      const isWell =
        node.isServing &&
        node.life?.isPaused === false &&
        weather.slowMs <= maxWriteMs &&
        weather.hangsUntilMs <= world.nowMs &&
        !weather.isFull;
      if (!isWell) this.unwellMs.set(node, world.nowMs);
    }
    world.at(lookEveryMs, () => this.look());
  }

  private replicasOf(shard: MapShard): readonly SimNode[] {
    return replicasAmong(this.parts.nodes(), shard);
  }

  /** Whether each of the node's replicas may be lost, because another complete replica has all its data. */
  maySpare(node: SimNode): boolean {
    const others = this.parts.nodes().filter((other) => other !== node);
    return [...copiesOf(node.host)].every(([shardId, { copy }]) =>
      others.some((other) => {
        const spare = copiesOf(other.host).get(shardId);
        return spare?.isWhole === true && spare.copy.clock.includes(copy.clock);
      }),
    );
  }

  /** Checks that no write is lost and that the replicas are equal. */
  async judge(untilMs: number): Promise<void> {
    const { world, buckets, nodes, members = nodes } = this.parts;
    let nextLookMs = 0;
    let left: string | undefined = '';
    const isSettled = (): boolean => {
      if (world.nowMs < nextLookMs) return false;
      nextLookMs = world.nowMs + 50;
      const before = left;
      left = this.clients.isIdle ? leftOfCopies(this.parts.map(), members()) : 'clients wait for answers';
      if (!this.clocks.areRight) left ??= 'a node goes by a wrong time';
      if (left !== undefined && left !== before) this.parts.trace('check', left);
      return left === undefined;
    };
    await world.runUntil(untilMs, isSettled);
    if (left !== undefined) throw new Violation('liveness', `leaderless copies: ${left}`);
    this.isSettled = true;
    for (const acknowledged of this.clients.acknowledged) this.judgeAcknowledged(acknowledged);
    await this.compareCopies();
    const keys = new Set([...this.ledger.names].map((name) => name));
    let reads = 0;
    for (const name of keys) {
      const bucket = buckets.find(({ id }) => id === bucketOfName(name));
      if (bucket === undefined) continue;
      for (const node of members().filter(({ isServing }) => isServing)) {
        for (const level of [ConsistencyLevel.One, ConsistencyLevel.Quorum]) {
          reads++;
          this.clients.read(bucket, keyOfName(name).key.toString(), level, node).then(
            () => reads--,
            (error: unknown) => world.fail(error),
          );
        }
      }
    }
    await world.runUntil(world.nowMs + 10_000, () => reads === 0);
    if (reads > 0) throw new Violation('liveness', 'leaderless buckets are not read');
    await world.runUntil(world.nowMs + 10_000, () => !this.clients.isOwed);
  }

  private judgeAcknowledged({ deed, copies, atMs }: Acknowledged): void {
    // Every disk that held the write was damaged.
    if (deed.forgottenBy.size >= copies) return;
    const shard = this.shardOf(deed.name);
    for (const node of this.replicasOf(shard)) {
      if (copiesOf(node.host).get(shard.id)?.copy.clock.has(deed.actor, deed.number) === true) continue;
      const what = `${describe(deed)}, answered at ${atMs.toFixed(0)} ms with ${copies} copies`;
      throw new Violation('durability', `${node.id} has lost ${what}`);
    }
  }

  private shardOf(name: string): MapShard {
    const { shards } = this.parts.map();
    const at = arcAt(
      shards.map(({ arcStart }) => arcStart),
      ringHash(keyOfName(name).key),
    );
    return shards[at] as MapShard;
  }

  /** Checks that the replicas of each key have the same entries. */
  private async compareCopies(): Promise<void> {
    for (const name of this.ledger.names) {
      const shard = this.shardOf(name);
      const objects = new Map<SimNode, CrdtObject>();
      for (const node of this.replicasOf(shard)) objects.set(node, await this.objectOf(node, shard.id, name));
      // A value may expire between two reads, so all objects are compared as of the last one.
      const states = new Map([...objects].map(([node, object]) => [this.stateOf(object), node]));
      if (states.size < 2) continue;
      const all = [...states].map(([state, { id }]) => `${id} ${state}`);
      throw new Violation('convergence', `copies of ${name.slice(1)} differ:\n  ${all.join('\n  ')}`);
    }
  }

  private async objectOf(node: SimNode, shardId: ShardId, name: string): Promise<CrdtObject> {
    const { world } = this.parts;
    const copy = copiesOf(node.host).get(shardId) as StoredReplica;
    let found: CrdtObject | undefined;
    node.life?.run(() =>
      copy.look(keyOfName(name), (object) => {
        found = object;
      }),
    );
    await world.runUntil(world.nowMs + 5000, () => found !== undefined);
    if (found === undefined) throw new Violation('liveness', `${node.id} does not find a key`);
    return found;
  }

  /** Ignores entries, and their tombstones, that may have expired by some node's clock. */
  private stateOf({ entries }: CrdtObject): string {
    const there = entries.filter(
      ({ expiresAtMs, isDeleted }) => !isDeleted && (expiresAtMs === 0 || expiresAtMs > this.clocks.removedUpToMs),
    );
    return JSON.stringify(there.map(({ value, ...entry }) => ({ ...entry, value: value.toString('latin1') })));
  }

  /** Checks what deleted keys and handed-off shards left in the engines. */
  judgeRemains(): void {
    for (const node of this.parts.nodes()) {
      for (const [key] of node.machine.engine.dump()) {
        if (key[0] !== leaderlessTag) continue;
        const remains = this.remainsAt(node, key.subarray(1));
        if (remains !== undefined) throw new Violation('remains', `${node.id} keeps ${remains}`);
      }
    }
  }

  private remainsAt(node: SimNode, key: Buffer): string | undefined {
    const { map } = this.parts;
    const shardId = key[0] === systemTag ? key.readUInt16BE(1) : undefined;
    const shard = shardId === undefined ? undefined : map().shards.find(({ id }) => id === shardId);
    if (shard !== undefined && !this.replicasOf(shard).includes(node)) return `a record of shard ${shard.id}`;
    if (key[0] !== dataTag) return undefined;
    const name = String.fromCharCode(key.readUInt16BE(1)) + key.subarray(dataHeaderBytes - 1).toString('latin1');
    return this.replicasOf(this.shardOf(name)).includes(node) ? undefined : `${name.slice(1)}, which is not its own`;
  }
}
