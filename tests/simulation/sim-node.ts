/** A node of a run: the real host, log, store and transport code on a simulated machine. It may die and be started again. */
import {
  AssertionError,
  firstFeatureLevel,
  isRingraftError,
  type Logger,
  messageOf,
  type NodeId,
  newestFeatureLevel,
  supports,
} from '../../src/base/index.js';
import {
  beginningOf,
  ClusterNode,
  type ClusterNodeOptions,
  type ClusterNodeParts,
  type DiskUsage,
  decodeSavedMap,
  type FailureDetectorOptions,
  type Origin,
} from '../../src/node/cluster/index.js';
import { DiskRoom, type DiskSpace, Host, type HostOptions, LocalMap } from '../../src/node/multiraft/index.js';
import { type ClusterMap, generationOf } from '../../src/protocol/wire/index.js';
import { type Engine, WaitingEngine } from '../../src/storage/engine/index.js';
import {
  leaderlessPart,
  NodeMetadata,
  StateMachine,
  type StateMachineOptions,
  valueRules,
} from '../../src/storage/state-machine/index.js';
import { loadCompression, SeparatingEngine, type ValueLimits } from '../../src/storage/value-files/index.js';
import { openWal, type Wal } from '../../src/storage/wal/index.js';
import { type Checks, Violation } from './checks.js';
import type { IndexJudge } from './index-judge.js';
import { type ClockFault, Life } from './life.js';
import { mutation } from './mutants.js';
import type { Endpoint, Network } from './network.js';
import { Machine } from './sim-disk.js';
import { valueDirectory } from './value-disk.js';
import type { World } from './world.js';

export type NodeSettings = {
  readonly raft: HostOptions['raft'];
  readonly limits: HostOptions['limits'];
  readonly segmentBytes: number;
  readonly cacheBytes: number;
  readonly sessions?: StateMachineOptions['sessions'];
  readonly changeBytes?: number;
  readonly upkeep?: Pick<StateMachineOptions, 'removals' | 'minHintsPerPass'>;
  /** Absent: all values stay in the tree. */
  readonly valueLimits?: ValueLimits;
};

export type NodeParts = {
  readonly world: World;
  readonly network: Network;
  readonly checks: Checks;
  readonly map: ClusterMap;
  readonly settings: NodeSettings;
  readonly trace: (node: string, what: string, fields?: Readonly<Record<string, unknown>>) => void;
  /** When the feature level rises to 2: each node hears of it a little later, and of a life that begins then as well. */
  readonly levelRisesAtMs?: number;
  /** Maps that follow the first one, with the time from which on nodes hear of them: each life begins with the first. */
  readonly laterMaps?: readonly { readonly map: ClusterMap; readonly fromMs: number }[];
  readonly indexes?: IndexJudge;
  /** A life of the node has begun to serve. */
  readonly onServing?: (node: SimNode) => void;
  /** A life of the node has opened its state machine, and has applied nothing yet. */
  readonly onStore?: (store: StateMachine, node: SimNode) => void;
  /** Of a cluster that manages itself; absent: a bare host over `map`, of which nothing but the level changes. */
  readonly managed?: ManagedParts;
};

export type ManagedParts = {
  readonly originOf: (node: NodeId) => Origin;
  readonly gossip: Partial<FailureDetectorOptions>;
  /** Stands between a node and its log, at each start. */
  readonly watchLog: (node: NodeId, wal: Wal) => Wal;
  /** The machine is empty from now on. */
  readonly onWiped: (node: NodeId) => void;
  /** A node has saved this map durably. */
  readonly onMapSaved: (map: ClusterMap) => void;
};

/** What a node tells of its program, which must not differ from run to run. */
const program = { pid: 1, memory: { residentBytes: 100_000_000, heapBytes: 50_000_000 } };
/** 2020-01-01, from where lives are numbered by the second (`NodeMetadata.nextIncarnation`). */
const incarnationEpochSeconds = 1_577_836_800;

/** So little that shards are written apart from one another, as large ones are, and seldom all that is applied. */
const pending = { bytesOfShard: 2048, bytes: 6144, added: 30, ageMs: 250, recordsATurn: 3 };

const compression = await loadCompression();

/** Whether a node may stop for this: an injected failure of its disk, and nothing else. */
const isInjected = (error: unknown): boolean => {
  for (let at = error; at instanceof Error; at = at.cause)
    if ('code' in at && (at.code === 'EIO' || at.code === 'ENOSPC')) return true;
  return false;
};

export class SimNode {
  readonly machine: Machine;
  readonly clockFault: ClockFault = { rate: 1, wallOffsetMs: 0 };
  life: Life | undefined;
  endpoint: Endpoint | undefined;
  host: Host | undefined;
  store: StateMachine | undefined;
  objects: StateMachine | undefined;
  cluster: ClusterNode | undefined;
  room: DiskRoom | undefined;
  private engine: WaitingEngine | undefined;
  private wal: Wal | undefined;
  private isStopping = false;
  /** Why it does not start, once it said so. */
  refusal: string | undefined;
  /** The last one that it has saved. */
  lastMap: ClusterMap | undefined;
  starts = 0;
  /** Nobody starts it: it does not take part yet, or no more. */
  isRetired = false;
  /** It was taken for dead, and its disk is of that time. */
  mayBeLost = false;
  /** Some disk of its cluster was rolled back alone. Otherwise a node that finds a proof of that has found a bug. */
  expectsOlderDisks = false;
  /** Of the version that is installed: the greatest feature level that its next life speaks. */
  highestLevel = newestFeatureLevel;

  constructor(
    readonly id: NodeId,
    private readonly parts: NodeParts,
  ) {
    this.machine = new Machine(parts.world);
  }

  get isUp(): boolean {
    return this.life !== undefined && !this.life.isDead;
  }

  get isOld(): boolean {
    return this.highestLevel < newestFeatureLevel;
  }

  /** Another version is installed; the node, which is down or not, runs it from its next start on. */
  install(isOld: boolean): void {
    this.highestLevel = isOld ? firstFeatureLevel : newestFeatureLevel;
  }

  get isServing(): boolean {
    return this.isUp && this.host !== undefined;
  }

  /** Whether a life that begins so much later, knowing nothing of this one, would have no greater number. */
  isAheadOfClock(laterMs: number): boolean {
    const { life, host } = this;
    if (life === undefined || host === undefined) return true;
    const seconds = Math.floor((life.clock.wallMs() + laterMs) / 1000) - incarnationEpochSeconds;
    return seconds <= host.status.incarnation;
  }

  start(): void {
    if (this.isUp || this.isRetired) return;
    const { world, network } = this.parts;
    this.starts++;
    const life = new Life(this.id, world, this.clockFault);
    this.life = life;
    this.machine.boot(life);
    this.endpoint = network.connect(this.id, life);
    this.refusal = undefined;
    life.schedule(1, () => void this.run(life, this.endpoint as Endpoint).catch((error) => this.refused(life, error)));
  }

  private refused(life: Life, error: unknown): void {
    if (life.isDead) return;
    this.trace('refused to start', { error: messageOf(error) });
    if (this.wasTooOld(error) || this.wasLost(error)) return;
    if (isInjected(error)) {
      // Whoever runs the node tries again.
      this.refusal = messageOf(error);
      this.crash(false);
      this.parts.world.at(300, () => this.start());
      return;
    }
    this.parts.world.fail(error);
  }

  /** Whoever runs the node reads why it stopped, and installs a newer version. */
  private wasTooOld(error: unknown): boolean {
    if (!this.isOld || !isRingraftError(error, 'CONFIG') || !error.message.includes('feature level')) return false;
    this.install(false);
    this.crash(false);
    this.parts.world.at(300, () => this.start());
    return true;
  }

  /** A forced recovery has gone on without it. */
  private wasLost(error: unknown): boolean {
    if (!this.mayBeLost || !isRingraftError(error, 'CONFIG') || !error.message.includes('was recovered without'))
      return false;
    this.isRetired = true;
    this.crash(false);
    return true;
  }

  private async run(life: Life, bus: Endpoint): Promise<void> {
    const { world, map, checks } = this.parts;
    const { segmentBytes, cacheBytes, sessions, changeBytes, upkeep, valueLimits, ...settings } = this.parts.settings;
    const random = world.fork();
    const { clock } = life;
    const onFatal = (error: unknown): void => this.onFatal(life, error);
    const log = { directory: '/log', segmentBytes, clock };
    const room = await this.lookForRoom(life);
    const { indexes } = this.parts;
    const tree = indexes?.watchEngine(this, this.machine.store) ?? this.machine.store;
    const machineEngine = valueLimits === undefined ? tree : await this.withValueFiles(tree, valueLimits, life, room);
    const engine = new WaitingEngine(mutation.engine(machineEngine), clock, () => room.hasEngineRoom);
    room.onLook(() => engine.goOn());
    const opened = mutation.wal(await openWal(this.machine.disk, log));
    const wal = this.parts.managed?.watchLog(this.id, opened) ?? opened;
    const files = this.machine.files;
    const store = await StateMachine.open(engine, {
      clock,
      cacheBytes,
      files,
      onFailure: onFatal,
      pending,
      ...(sessions === undefined ? {} : { sessions }),
      ...(changeBytes === undefined ? {} : { changeBytes }),
      ...upkeep,
    });
    const objects = await StateMachine.open(leaderlessPart(engine), {
      clock,
      cacheBytes,
      files,
      onFailure: onFatal,
      pending,
    });
    this.parts.onStore?.(store, this);
    const apply = store.apply.bind(store);
    store.apply = (shardId, entries, done) => {
      const isSuperseded = this.host !== undefined && generationOf(this.host.maps.current) < checks.generation;
      for (const entry of isSuperseded ? [] : entries) checks.onApply(this.id, shardId, entry);
      if (indexes === undefined) apply(shardId, entries, done);
      // One after the other: after each of them index and data are to agree.
      else
        for (const entry of entries)
          apply(shardId, [entry], (applied) => {
            indexes.onApplied(this, store, shardId);
            done(applied);
          });
    };
    const notebook = new NodeMetadata(engine, clock);
    const saveMap = notebook.saveMap.bind(notebook);
    notebook.saveMap = async (bytes) => {
      await saveMap(bytes);
      this.lastMap = decodeSavedMap(bytes);
      this.parts.managed?.onMapSaved(this.lastMap);
    };
    const { directoryLevel } = this.machine;
    const parts = {
      clock,
      random,
      logger: this.logger(),
      bus,
      wal,
      store,
      objects,
      notebook,
      snapshotFiles: files,
      room,
      directoryLevel,
      program,
      onFatal,
    };
    const { highestLevel } = this;
    const options = { nodeId: this.id, cluster: map.cluster, version: 'simulated', highestLevel, ...settings };
    const cluster = await this.startCluster(life, parts, options);
    const host =
      cluster?.host ??
      (await Host.start(
        { ...parts, maps: new LocalMap(map) },
        { ...options, incarnation: await notebook.nextIncarnation(), mayFound: true },
      ));
    if (life.isDead) return;
    this.cluster = cluster;
    this.host = host;
    this.store = store;
    this.objects = objects;
    this.engine = engine;
    this.wal = wal;
    this.trace('serving');
    this.parts.onServing?.(this);
    if (cluster !== undefined) return;
    this.hearOfLevel(life, host);
    for (const { map: later, fromMs } of this.parts.laterMaps ?? []) {
      const afterMs = Math.max(0, fromMs - world.nowMs) + world.between(0, 300);
      life.clock.after(afterMs, () => host.adoptMap(later));
    }
  }

  private async withValueFiles(tree: Engine, limits: ValueLimits, { clock }: Life, room: DiskRoom): Promise<Engine> {
    const { values: disk, directoryLevel } = this.machine;
    const engine = new SeparatingEngine({
      ...{
        tree,
        disk,
        directory: valueDirectory,
        clock,
        logger: this.logger(),
        rules: valueRules,
        limits,
        compression,
      },
      maySeparate: () => supports(directoryLevel.current, 'valueFiles'),
      hasRoomFor: (bytes) => room.hasRoomFor(bytes),
      isShortOfRoom: () => room.state !== 'roomy',
    });
    await engine.open();
    const [problem] = await engine.apart.check();
    if (problem !== undefined) throw new Error(problem);
    engine.apart.startReclaiming();
    return engine;
  }

  /** Nothing is kept in a file here: another program takes only what it is given. */
  private async lookForRoom({ clock }: Life): Promise<DiskRoom> {
    const ballast = { heldBytes: 0, take: () => Promise.resolve(), giveBack: () => Promise.resolve() };
    const space = (): Promise<DiskSpace> => Promise.resolve(this.machine.space);
    const room = new DiskRoom({ clock, logger: this.logger(), space, ballast, reserveBytes: undefined });
    this.room = room;
    await room.start();
    return room;
  }

  /** A life begins with the map as it was saved, which may be from before the level rose. */
  private hearOfLevel(life: Life, host: Host): void {
    const { world, map, levelRisesAtMs = Number.POSITIVE_INFINITY } = this.parts;
    if (levelRisesAtMs === Number.POSITIVE_INFINITY) return;
    const afterMs = Math.max(0, levelRisesAtMs - world.nowMs) + world.between(0, 300);
    life.clock.after(afterMs, () => host.adoptMap({ ...map, epoch: map.epoch + 1, level: 2 }));
  }

  /** As `serve.ts` does it; undefined: this is no node of a cluster that manages itself. */
  private async startCluster(
    life: Life,
    parts: Omit<ClusterNodeParts, 'diskUsage' | 'restart'>,
    options: Omit<ClusterNodeOptions, 'origin'>,
  ): Promise<ClusterNode | undefined> {
    const { managed } = this.parts;
    if (managed === undefined) return undefined;
    const all = { ...options, origin: managed.originOf(this.id), gossip: managed.gossip };
    const beginning = await beginningOf(parts, all);
    // A save may be durable although the life that began it never heard so.
    managed.onMapSaved(beginning.map);
    if (life.isDead) return undefined;
    const diskUsage = (): Promise<DiskUsage> => Promise.resolve({ freeBytes: null, usedBytes: null });
    const restart = (): void => void this.restart().catch((error: unknown) => this.parts.world.fail(error));
    return ClusterNode.start({ ...parts, diskUsage, restart }, all, beginning);
  }

  /** As a service manager stops it: what can be handed over is, and everything reaches the disk. */
  async stop(): Promise<void> {
    const { life, cluster, store, objects, wal } = this;
    if (life === undefined || cluster === undefined || this.isStopping) return;
    this.trace('stopping');
    this.isStopping = true;
    this.engine?.letGo();
    await cluster.stop();
    try {
      await objects?.close();
      await store?.close();
    } catch (error) {
      if (!isRingraftError(error, 'DISK_FULL')) throw error;
    }
    await wal?.close();
    if (this.life === life) this.crash(false);
  }

  private async restart(): Promise<void> {
    await this.stop();
    this.start();
  }

  /** The node, which is down, comes to an empty machine. */
  wipe(): void {
    this.trace('its disk was lost');
    this.machine.wipe();
    this.mayBeLost = false;
    this.lastMap = undefined;
    this.parts.managed?.onWiped(this.id);
  }

  private onFatal(life: Life, error: unknown): void {
    if (life.isDead) return;
    this.trace('fatal', { error: messageOf(error) });
    if (this.wasTooOld(error)) return;
    // Who stops does not wait for room.
    const isExpected = isInjected(error) || (this.isStopping && isRingraftError(error, 'DISK_FULL'));
    if (error instanceof AssertionError || !isExpected) this.parts.world.fail(error);
    this.crash(false);
    // Whoever runs the node starts it again.
    this.parts.world.at(300, () => this.start());
  }

  /** The process dies; with `power` the machine does. */
  crash(power: boolean): void {
    if (this.life === undefined) return;
    this.trace(power ? 'machine crashed' : 'process killed');
    this.life.end();
    if (this.endpoint !== undefined) {
      this.endpoint.lostUnsent = this.parts.world.chance(0.5);
      this.parts.network.disconnect(this.endpoint);
    }
    this.machine.crash(power);
    this.life = undefined;
    this.endpoint = undefined;
    this.host = undefined;
    this.store = undefined;
    this.objects = undefined;
    this.room = undefined;
    this.engine = undefined;
    this.cluster = undefined;
    this.wal = undefined;
    this.isStopping = false;
  }

  private trace(what: string, fields: Readonly<Record<string, unknown>> = {}): void {
    this.parts.trace(this.id, what, fields);
  }

  private logger(): Logger {
    const log = (fields: Readonly<Record<string, unknown>>, message: string): void => {
      this.trace(message, fields);
      if (this.expectsOlderDisks || !message.includes('older copy')) return;
      this.parts.world.fail(new Violation('lost writes', `${this.id}: ${message} ${JSON.stringify(fields)}`));
    };
    return { debug: log, info: log, warn: log, error: log };
  }
}
