/** A simulated node: the real host, log, store and transport code on a simulated machine. It can crash and restart. */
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
  NameClaim,
  type Origin,
} from '../../src/node/cluster/index.js';
import { type ClaimedDirectory, claimDataDirectory } from '../../src/node/daemon/identity.js';
import { type DiskSpace, DiskSpaceMonitor, Host, type HostOptions, LocalMap } from '../../src/node/multiraft/index.js';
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
import { NodeServices } from './node-services.js';
import { delaySnapshots } from './retention.js';
import { Machine } from './sim-disk.js';
import { valueDirectory } from './value-disk.js';
import type { World } from './world.js';

export type NodeSettings = {
  readonly raft: HostOptions['raft'];
  readonly limits: HostOptions['limits'];
  readonly segmentBytes: number;
  readonly cacheBytes: number;
  readonly sessions?: StateMachineOptions['sessions'];
  readonly snapshotDelayMs?: number;
  readonly changeBytes?: number;
  readonly upkeep?: Pick<StateMachineOptions, 'removals' | 'minHintsPerPass'>;
  /** If absent, all values stay in the LSM tree. */
  readonly valueLimits?: ValueLimits;
  readonly cpu?: { readonly isContended: boolean } | undefined;
};

export type NodeParts = {
  readonly world: World;
  readonly network: Network;
  readonly checks: Checks;
  readonly map: ClusterMap;
  readonly settings: NodeSettings;
  readonly trace: (node: string, what: string, fields?: Readonly<Record<string, unknown>>) => void;
  /** When the feature level rises to 2. Each node learns of it a little later, and again after each restart. */
  readonly levelRisesAtMs?: number;
  /** Later maps, each with the time from which nodes learn of it. Every incarnation starts with the first map. */
  readonly laterMaps?: readonly { readonly map: ClusterMap; readonly fromMs: number }[];
  readonly indexes?: IndexJudge;
  /** Called when an incarnation of the node starts serving. */
  readonly onServing?: (node: SimNode) => void;
  /** Called when an incarnation has opened its state machine, before it applies anything. */
  readonly onStore?: (store: StateMachine, node: SimNode) => void;
  /** The parts of a self-managed node. If absent, the node is a bare host on `map`, in which only the level changes. */
  readonly managed?: ManagedParts;
};

export type ManagedParts = {
  readonly originOf: (node: NodeId) => Origin;
  readonly gossip: Partial<FailureDetectorOptions>;
  /** Wraps the node's log at each start. */
  readonly watchLog: (node: NodeId, wal: Wal) => Wal;
  /** Called when the node's machine is wiped. */
  readonly onWiped: (node: NodeId) => void;
  /** Called when a node has saved this map durably. */
  readonly onMapSaved: (id: NodeId, map: ClusterMap) => void;
};

/** The process information that a node reports. It is fixed, to keep runs deterministic. */
const program = { pid: 1, memory: { residentBytes: 100_000_000, heapBytes: 50_000_000 } };
/** 2020-01-01. Incarnations are numbered in seconds since then (`NodeMetadata.nextIncarnation`). */
const incarnationEpochSeconds = 1_577_836_800;

/** So small that shards are flushed separately, as large ones are, and seldom with all applied entries. */
const pending = { bytesOfShard: 2048, bytes: 6144, added: 30, ageMs: 250, recordsATurn: 3 };

const compression = await loadCompression();

/** Whether the error is an injected disk failure, the only allowed reason for a node to stop. */
const isInjected = (error: unknown): boolean => {
  for (let at = error; at instanceof Error; at = at.cause)
    if ('code' in at && (at.code === 'EIO' || at.code === 'ENOSPC')) return true;
  return false;
};

export class SimNode {
  readonly clockFault: ClockFault = { rate: 1, wallOffsetMs: 0 };
  life: Life | undefined;
  endpoint: Endpoint | undefined;
  directory: ClaimedDirectory | undefined;
  host: Host | undefined;
  store: StateMachine | undefined;
  objects: StateMachine | undefined;
  cluster: ClusterNode | undefined;
  /** They run only once a test starts them. */
  services: NodeServices | undefined;
  diskSpace: DiskSpaceMonitor | undefined;
  private engine: WaitingEngine | undefined;
  private wal: Wal | undefined;
  private isStopping = false;
  /** The reason that the node gave for refusing to start, or for its exit. */
  refusal: string | undefined;
  /** The last map that the node saved. */
  lastMap: ClusterMap | undefined;
  starts = 0;
  /** Whether the node stays down, because it has not joined yet or has left. */
  isRetired = false;
  /** Whether the node was declared dead, and still has its disk from that time. */
  mayBeLost = false;
  /** Whether a single disk of the cluster was rolled back. If not, evidence of a rollback is a bug. */
  expectsOlderDisks = false;
  /** The highest feature level of the installed version, which the next incarnation runs. */
  highestLevel = newestFeatureLevel;
  /** `kvd --replace-cluster`, for the next incarnation. */
  replaces: readonly string[] = [];
  /** Whether the node may exit with this error, at its start or later. It then stays down. */
  mayExitWith: (error: unknown) => boolean = () => false;

  constructor(
    readonly id: NodeId,
    private readonly parts: NodeParts,
    /** The machine's name on the network and in the trace. It differs from `id` where two machines have one node id. */
    public name: string = id,
    readonly machine = new Machine(parts.world),
  ) {}

  get isUp(): boolean {
    return this.life !== undefined && !this.life.isDead;
  }

  get isOld(): boolean {
    return this.highestLevel < newestFeatureLevel;
  }

  /** Installs another version, which the node runs from its next start. */
  install(isOld: boolean): void {
    this.highestLevel = isOld ? firstFeatureLevel : newestFeatureLevel;
  }

  get isServing(): boolean {
    return this.isUp && this.host !== undefined;
  }

  /** Whether a wiped node that starts this much later would fail to get a higher incarnation number. */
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
    const life = new Life(this.name, world, this.clockFault);
    this.life = life;
    this.machine.boot(life);
    this.endpoint = network.connect(this.name, life);
    this.refusal = undefined;
    life.schedule(1, () => void this.run(life, this.endpoint as Endpoint).catch((error) => this.refused(life, error)));
  }

  private refused(life: Life, error: unknown): void {
    if (life.isDead) return;
    this.trace('refused to start', { error: messageOf(error) });
    if (this.wasTooOld(error) || this.exitsWith(error)) return;
    if (isInjected(error)) {
      // The operator tries again.
      this.refusal = messageOf(error);
      this.crash(false);
      this.parts.world.at(300, () => this.start());
      return;
    }
    this.parts.world.fail(error);
  }

  /** The operator reads why the node stopped, and installs a newer version. */
  private wasTooOld(error: unknown): boolean {
    if (!this.isOld || !isRingraftError(error, 'CONFIG') || !error.message.includes('feature level')) return false;
    this.install(false);
    this.crash(false);
    this.parts.world.at(300, () => this.start());
    return true;
  }

  /** Keeps the node down if a forced recovery has excluded it, or if the test expects this error. */
  private exitsWith(error: unknown): boolean {
    const isExcluded = isRingraftError(error, 'CONFIG') && error.message.includes('was recovered without');
    if (!(this.mayBeLost && isExcluded) && !this.mayExitWith(error)) return false;
    this.refusal = messageOf(error);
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
    const identity = { cluster: map.cluster, nodeId: this.id };
    const directoryLevel = await claimDataDirectory('/', identity, this.machine.identityFile);
    this.directory = directoryLevel;
    const diskSpace = await this.startDiskSpaceMonitor(life);
    const { indexes } = this.parts;
    const tree = indexes?.watchEngine(this, this.machine.store) ?? this.machine.store;
    const machineEngine =
      valueLimits === undefined ? tree : await this.withValueFiles(tree, valueLimits, life, diskSpace);
    const engine = new WaitingEngine(mutation.engine(machineEngine), clock, () => diskSpace.hasEngineRoom);
    diskSpace.onLook(() => engine.goOn());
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
    delaySnapshots(store, clock, settings.snapshotDelayMs);
    this.parts.onStore?.(store, this);
    const apply = store.apply.bind(store);
    store.apply = (shardId, entries, done) => {
      const isSuperseded = this.host !== undefined && generationOf(this.host.maps.current) < checks.generation;
      for (const entry of isSuperseded ? [] : entries) checks.onApply(this.id, shardId, entry);
      if (indexes === undefined) apply(shardId, entries, done);
      // Apply entries one at a time, to check after each that index and data agree.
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
      this.parts.managed?.onMapSaved(this.id, this.lastMap);
    };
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
      diskSpace,
      directoryLevel,
      program,
      cpu: this.parts.settings.cpu,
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
    this.services = new NodeServices(host, { ...parts, bus: cluster?.bus ?? bus }, options);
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

  private async withValueFiles(
    tree: Engine,
    limits: ValueLimits,
    { clock }: Life,
    diskSpace: DiskSpaceMonitor,
  ): Promise<Engine> {
    const { values: disk } = this.machine;
    const engine = new SeparatingEngine({
      tree,
      disk,
      directory: valueDirectory,
      clock,
      logger: this.logger(),
      rules: valueRules,
      limits,
      compression,
      maySeparate: () => supports(this.machine.markedLevel, 'valueFiles'),
      hasSpaceFor: (bytes) => diskSpace.hasSpaceFor(bytes),
      isLowOnSpace: () => diskSpace.state !== 'roomy',
    });
    await engine.open();
    const [problem] = await engine.apart.check();
    if (problem !== undefined) throw new Error(problem);
    engine.apart.startReclaiming();
    return engine;
  }

  /** Starts the disk space monitor without a ballast file: simulated faults set the free space directly. */
  private async startDiskSpaceMonitor({ clock }: Life): Promise<DiskSpaceMonitor> {
    const ballast = { heldBytes: 0, take: () => Promise.resolve(), giveBack: () => Promise.resolve() };
    const space = (): Promise<DiskSpace> => Promise.resolve(this.machine.space);
    const diskSpace = new DiskSpaceMonitor({ clock, logger: this.logger(), space, ballast, reserveBytes: undefined });
    this.diskSpace = diskSpace;
    await diskSpace.start();
    return diskSpace;
  }

  /** An incarnation starts with the saved map, which may predate the rise of the level. */
  private hearOfLevel(life: Life, host: Host): void {
    const { world, map, levelRisesAtMs = Number.POSITIVE_INFINITY } = this.parts;
    if (levelRisesAtMs === Number.POSITIVE_INFINITY) return;
    const afterMs = Math.max(0, levelRisesAtMs - world.nowMs) + world.between(0, 300);
    life.clock.after(afterMs, () => host.adoptMap({ ...map, epoch: map.epoch + 1, level: 2 }));
  }

  /** Starts the host with its cluster duties. Returns undefined for a bare host. */
  private async startCluster(
    life: Life,
    parts: Omit<ClusterNodeParts, 'diskUsage' | 'restart' | 'name'>,
    options: Omit<ClusterNodeOptions, 'origin'>,
  ): Promise<ClusterNode | undefined> {
    const { managed } = this.parts;
    if (managed === undefined) return undefined;
    const all = {
      ...options,
      origin: managed.originOf(this.id),
      gossip: managed.gossip,
      hostname: this.name,
      replaces: this.replaces,
    };
    const name = new NameClaim({ ...parts, ...options, location: { host: this.name, pid: program.pid } });
    const beginning = await beginningOf({ ...parts, name }, all);
    // A save may be durable although the incarnation that started it never saw it complete.
    managed.onMapSaved(this.id, beginning.map);
    if (life.isDead) return undefined;
    const diskUsage = (): Promise<DiskUsage> => Promise.resolve({ freeBytes: null, usedBytes: null });
    const restart = (): void => void this.restart().catch((error: unknown) => this.parts.world.fail(error));
    return ClusterNode.start({ ...parts, name, diskUsage, restart }, all, beginning);
  }

  /** Shuts down gracefully, as under a service manager: hands over what it can, and flushes everything to disk. */
  async stop(): Promise<void> {
    const { life, cluster, store, objects, wal } = this;
    if (life === undefined || cluster === undefined || this.isStopping) return;
    this.trace('stopping');
    this.isStopping = true;
    this.engine?.stopWaiting();
    await this.services?.stop(() => cluster.stop());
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

  /** Gives the stopped node an empty machine. */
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
    if (this.wasTooOld(error) || this.exitsWith(error)) return;
    // A stopping node does not wait for free space.
    const isExpected = isInjected(error) || (this.isStopping && isRingraftError(error, 'DISK_FULL'));
    if (error instanceof AssertionError || !isExpected) this.parts.world.fail(error);
    this.crash(false);
    // The operator restarts the node.
    this.parts.world.at(300, () => this.start());
  }

  /** Kills the process. With `power`, the machine fails too. */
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
    this.services = undefined;
    this.store = undefined;
    this.objects = undefined;
    this.diskSpace = undefined;
    this.engine = undefined;
    this.cluster = undefined;
    this.wal = undefined;
    this.isStopping = false;
  }

  private trace(what: string, fields: Readonly<Record<string, unknown>> = {}): void {
    this.parts.trace(this.name, what, fields);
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
