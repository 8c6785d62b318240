/** A simulated node: the real host, log, store and transport code on a simulated machine. It can crash and restart. */
import {
  AssertionError,
  isRingraftError,
  isServedLevel,
  type Logger,
  messageOf,
  type NodeId,
} from '../../../src/base/index.js';
import { type ClaimedDirectory, claimDataDirectory } from '../../../src/kvd/daemon/data-directory/identity.js';
import {
  ClusterNode,
  type ClusterNodeDeps,
  type ClusterNodeOptions,
  type DiskUsage,
  decodeSavedMap,
  type FailureDetectorOptions,
  LanePlacer,
  NameClaim,
  type NodeOrigin,
  resolveStartupMap,
} from '../../../src/node/cluster/index.js';
import {
  type DiskSpace,
  DiskSpaceMonitor,
  Host,
  type HostOptions,
  LocalMap,
} from '../../../src/node/multiraft/index.js';
import { type ClusterMap, featureLevelOf, generationOf } from '../../../src/protocol/wire/index.js';
import { DiskSpaceWaitingEngine, type Engine } from '../../../src/storage/engine/index.js';
import {
  LeaderlessStore,
  leaderlessNamespace,
  NodeMetadata,
  StateMachine,
  type StateMachineOptions,
  valueRules,
} from '../../../src/storage/state-machine/index.js';
import { type ValueLimits, ValueSeparatingEngine } from '../../../src/storage/value-files/index.js';
import { openWal, type Wal } from '../../../src/storage/wal/index.js';
import type { IndexChecker } from '../checkers/index-checker.js';
import { type RaftChecks, Violation } from '../checkers/raft-checks.js';
import { mutationHooks } from '../mutants/mutants.js';
import type { Network, SimEndpoint } from './network.js';
import { NodeServices } from './node-services.js';
import { delaySessionCopies, delaySnapshots } from './retention.js';
import { SharedEndpoint } from './servers/shared-network.js';
import { SimMachine } from './sim-disk.js';
import { type ClockFault, SimProcess } from './sim-process.js';
import { valueDirectory } from './value-disk.js';
import type { SimTrace, SimWorld } from './world.js';

export type SimNodeSettings = {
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

export type SimNodeDeps = {
  readonly world: SimWorld;
  readonly network: Network;
  readonly checks: RaftChecks;
  readonly map: ClusterMap;
  readonly settings: SimNodeSettings;
  readonly trace: SimTrace;
  /** Later maps, each with the time from which nodes learn of it. Every incarnation starts with the first map. */
  readonly laterMaps?: readonly { readonly map: ClusterMap; readonly fromMs: number }[];
  readonly indexChecker?: IndexChecker;
  /** Called when an incarnation of the node starts serving. */
  readonly onServing?: (node: SimNode) => void;
  /** Called when an incarnation has opened its state machine, before it applies anything. */
  readonly onStore?: (store: StateMachine, node: SimNode) => void;
  /** The parts of a self-managed node. If absent, the node is a bare host on `map` and `laterMaps`. */
  readonly managed?: ManagedNodeDeps;
};

type ManagedNodeDeps = {
  readonly originOf: (node: NodeId) => NodeOrigin;
  readonly gossip: Partial<FailureDetectorOptions>;
  /** Wraps the node's log at each start. */
  readonly observeLog: (node: NodeId, wal: Wal) => Wal;
  /** Called when the node's machine is wiped. */
  readonly onWiped: (node: NodeId) => void;
  /** Called when a node has saved this map durably. */
  readonly onMapSaved: (id: NodeId, map: ClusterMap) => void;
};

/** The process information that a node reports. It is fixed, to keep runs deterministic. */
const processStats = { pid: 1, memory: { residentBytes: 100_000_000, heapBytes: 50_000_000 } };
/** 2020-01-01. Incarnations are numbered in seconds since then (`NodeMetadata.allocateIncarnation`). */
const incarnationEpochSeconds = 1_577_836_800;

/** So small that shards are flushed separately, as large ones are, and seldom with all applied entries. */
const pendingLimits = { maxShardBytes: 2048, bytes: 6144, maxAddedKeys: 30, ageMs: 250, recordsPerTurn: 3 };

/** Whether the error is an injected disk failure, the only allowed reason for a node to stop. */
const isInjectedFailure = (error: unknown): boolean => {
  for (let cause = error; cause instanceof Error; cause = cause.cause)
    if ('code' in cause && (cause.code === 'EIO' || cause.code === 'ENOSPC')) return true;
  return false;
};

export class SimNode {
  readonly clockFault: ClockFault = { rate: 1, wallOffsetMs: 0 };
  process: SimProcess | undefined;
  endpoint: SimEndpoint | undefined;
  directory: ClaimedDirectory | undefined;
  host: Host | undefined;
  store: StateMachine | undefined;
  leaderlessStore: LeaderlessStore | undefined;
  cluster: ClusterNode | undefined;
  /** They run only once a test starts them. */
  services: NodeServices | undefined;
  diskSpace: DiskSpaceMonitor | undefined;
  private engine: DiskSpaceWaitingEngine | undefined;
  private wal: Wal | undefined;
  private isStopping = false;
  /** The reason that the node gave for refusing to start, or for its exit. */
  exitReason: string | undefined;
  /** The last map that the node saved. */
  lastMap: ClusterMap | undefined;
  startCount = 0;
  /** Whether the node stays down, because it has not joined yet or has left. */
  isRetired = false;
  /** Whether the node was declared dead, and still has its disk from that time. */
  wasDeclaredDead = false;
  /** Whether a single disk of the cluster was rolled back. If not, evidence of a rollback is a bug. */
  expectsOlderDisks = false;
  /** `kvd --replace-cluster`, for the next incarnation. */
  replacedClusters: readonly string[] = [];
  /** The machine that the next incarnation reports. By default it reports none. */
  machineId: string | undefined;
  /** Whether the node may exit with this error, at its start or later. It then stays down. */
  mayExitWith: (error: unknown) => boolean = () => false;

  constructor(
    readonly id: NodeId,
    private readonly deps: SimNodeDeps,
    /** The machine's name on the network and in the trace. It differs from `id` where two machines have one node id. */
    public name: string = id,
    readonly machine = new SimMachine(deps.world),
  ) {}

  get isUp(): boolean {
    return this.process !== undefined && !this.process.isDead;
  }

  get isServing(): boolean {
    return this.isUp && this.host !== undefined;
  }

  /** Whether a wiped node that starts this much later would fail to get a higher incarnation number. */
  isAheadOfClock(laterMs: number): boolean {
    const { process, host } = this;
    if (process === undefined || host === undefined) return true;
    const seconds = Math.floor((process.clock.wallMs() + laterMs) / 1000) - incarnationEpochSeconds;
    return seconds <= host.status.incarnation;
  }

  start(): void {
    if (this.isUp || this.isRetired) return;
    const { world, network } = this.deps;
    this.startCount++;
    const process = new SimProcess(this.name, world, this.clockFault);
    this.process = process;
    this.machine.boot(process);
    this.endpoint = network.connect(this.name, process);
    this.exitReason = undefined;
    process.schedule(
      1,
      () => void this.run(process, this.endpoint as SimEndpoint).catch((error) => this.onStartFailed(process, error)),
    );
  }

  private onStartFailed(process: SimProcess, error: unknown): void {
    if (process.isDead) return;
    this.trace('refused to start', { error: messageOf(error) });
    if (this.retireIfExpected(error)) return;
    if (isInjectedFailure(error)) {
      // The operator tries again.
      this.exitReason = messageOf(error);
      this.crash(false);
      this.deps.world.schedule(300, () => this.start());
      return;
    }
    this.deps.world.fail(error);
  }

  /** Keeps the node down if a forced recovery has excluded it, or if the test expects this error. */
  private retireIfExpected(error: unknown): boolean {
    const isExcluded = isRingraftError(error, 'CONFIG') && error.message.includes('was recovered without');
    if (!(this.wasDeclaredDead && isExcluded) && !this.mayExitWith(error)) return false;
    this.exitReason = messageOf(error);
    this.isRetired = true;
    this.crash(false);
    return true;
  }

  private async run(process: SimProcess, bus: SimEndpoint): Promise<void> {
    const { world, map, checks } = this.deps;
    const { segmentBytes, cacheBytes, sessions, changeBytes, upkeep, valueLimits, ...settings } = this.deps.settings;
    const random = world.fork();
    const { clock } = process;
    const onFatal = (error: unknown): void => this.onFatal(process, error);
    const log = { directory: '/log', segmentBytes, clock };
    const identity = { cluster: map.cluster, nodeId: this.id };
    const directoryLevel = await claimDataDirectory('/', identity, this.machine.identityFile);
    this.directory = directoryLevel;
    if (this.deps.managed === undefined) await directoryLevel.raise(featureLevelOf(map));
    const diskSpace = await this.startDiskSpaceMonitor(process);
    const { indexChecker } = this.deps;
    const tree = indexChecker?.observeEngine(this, this.machine.processEngine) ?? this.machine.processEngine;
    const machineEngine =
      valueLimits === undefined ? tree : await this.withValueFiles(tree, valueLimits, process, diskSpace);
    const engine = new DiskSpaceWaitingEngine(
      mutationHooks.engine(machineEngine),
      clock,
      () => diskSpace.hasEngineHeadroom,
    );
    diskSpace.onCheck(() => engine.writeNext());
    const openedWal = mutationHooks.wal(await openWal(this.machine.disk, log));
    const wal = this.deps.managed?.observeLog(this.id, openedWal) ?? openedWal;
    const files = this.machine.files;
    const { cpu } = this.deps.settings;
    const store = await StateMachine.open(engine, {
      clock,
      cacheBytes,
      files,
      onFailure: onFatal,
      pending: pendingLimits,
      hasSpareCore: cpu && (() => !cpu.isContended),
      ...(sessions === undefined ? {} : { sessions }),
      ...(changeBytes === undefined ? {} : { changeBytes }),
      ...upkeep,
    });
    const leaderlessStore = await LeaderlessStore.open(leaderlessNamespace(engine), {
      clock,
      cacheBytes,
      files,
      onFailure: onFatal,
      pending: pendingLimits,
    });
    delaySnapshots(store, clock, settings.snapshotDelayMs);
    if (sessions !== undefined) delaySessionCopies(store, clock, settings.snapshotDelayMs);
    this.deps.onStore?.(store, this);
    const apply = store.apply.bind(store);
    store.apply = (shardId, entries, done) => {
      const isSuperseded = this.host !== undefined && generationOf(this.host.localMap.current) < checks.generation;
      for (const entry of isSuperseded ? [] : entries) checks.onApply(this.id, shardId, entry);
      if (indexChecker === undefined) apply(shardId, entries, done);
      // Apply entries one at a time, to check after each that index and data agree.
      else
        for (const entry of entries)
          apply(shardId, [entry], (applied) => {
            indexChecker.onApplied(this, store, shardId);
            done(applied);
          });
    };
    const nodeMetadata = new NodeMetadata(engine, clock);
    const saveMap = nodeMetadata.saveMap.bind(nodeMetadata);
    nodeMetadata.saveMap = async (bytes) => {
      await saveMap(bytes);
      this.lastMap = decodeSavedMap(bytes);
      this.deps.managed?.onMapSaved(this.id, this.lastMap);
    };
    const deps = {
      clock,
      random,
      logger: this.logger(),
      bus,
      wal,
      store,
      leaderlessStore,
      nodeMetadata,
      snapshotFiles: files,
      diskSpace,
      directoryLevel,
      processStats,
      cpu: this.deps.settings.cpu,
      onFatal,
    };
    const options = { nodeId: this.id, cluster: map.cluster, version: 'simulated', ...settings };
    const lanes = bus instanceof SharedEndpoint ? bus.openMovableLanes() : undefined;
    const lanePlacer = lanes && new LanePlacer({ ...deps, lanes, nodeId: this.id });
    const cluster = await this.startCluster(process, deps, options);
    const host =
      cluster?.host ??
      (await Host.start(
        { ...deps, localMap: new LocalMap(map) },
        { ...options, incarnation: await nodeMetadata.allocateIncarnation(), canBootstrap: true },
      ));
    if (process.isDead) return;
    this.cluster = cluster;
    this.host = host;
    this.services = new NodeServices(host, { ...deps, bus: cluster?.bus ?? bus, lanePlacer }, options);
    this.store = store;
    this.leaderlessStore = leaderlessStore;
    this.engine = engine;
    this.wal = wal;
    this.trace('serving');
    this.deps.onServing?.(this);
    if (cluster !== undefined) return;
    for (const { map: laterMap, fromMs } of this.deps.laterMaps ?? []) {
      const afterMs = Math.max(0, fromMs - world.nowMs) + world.between(0, 300);
      process.clock.after(afterMs, () => host.adoptMap(laterMap));
    }
  }

  private async withValueFiles(
    tree: Engine,
    limits: ValueLimits,
    { clock }: SimProcess,
    diskSpace: DiskSpaceMonitor,
  ): Promise<Engine> {
    const { valueDisk: disk } = this.machine;
    const engine = new ValueSeparatingEngine({
      tree,
      disk,
      directory: valueDirectory,
      clock,
      logger: this.logger(),
      rules: valueRules,
      limits,
      maySeparate: () => isServedLevel(this.machine.markedLevel),
      hasSpaceFor: (bytes) => diskSpace.hasSpaceToCopy(bytes),
      isLowOnSpace: () => diskSpace.state !== 'roomy',
    });
    await engine.open();
    const [problem] = await engine.separatedValues.findDamagedFiles();
    if (problem !== undefined) throw new Error(problem);
    engine.separatedValues.startReclaiming();
    return engine;
  }

  /** Starts the disk space monitor without a ballast file: simulated faults set the free space directly. */
  private async startDiskSpaceMonitor({ clock }: SimProcess): Promise<DiskSpaceMonitor> {
    const ballast = { allocatedBytes: 0, allocate: () => Promise.resolve(), release: () => Promise.resolve() };
    const readSpace = (): Promise<DiskSpace> => Promise.resolve(this.machine.space);
    const diskSpace = new DiskSpaceMonitor({
      clock,
      logger: this.logger(),
      readSpace,
      ballast,
      reserveBytes: undefined,
    });
    this.diskSpace = diskSpace;
    await diskSpace.start();
    return diskSpace;
  }

  /** Starts the host with its cluster duties. Returns undefined for a bare host. */
  private async startCluster(
    process: SimProcess,
    deps: Omit<ClusterNodeDeps, 'diskUsage' | 'restart' | 'nameClaim'>,
    options: Omit<ClusterNodeOptions, 'origin'>,
  ): Promise<ClusterNode | undefined> {
    const { managed } = this.deps;
    if (managed === undefined) return undefined;
    const fullOptions = {
      ...options,
      origin: managed.originOf(this.id),
      gossip: managed.gossip,
      hostname: this.name,
      machineId: this.machineId,
      replaces: this.replacedClusters,
    };
    const nameClaim = new NameClaim({ ...deps, ...options, location: { host: this.name, pid: processStats.pid } });
    const startState = await resolveStartupMap({ ...deps, nameClaim }, fullOptions);
    // A save may be durable although the incarnation that started it never saw it complete.
    managed.onMapSaved(this.id, startState.map);
    if (process.isDead) return undefined;
    const diskUsage = (): Promise<DiskUsage> => Promise.resolve({ freeBytes: null, usedBytes: null });
    const restart = (): void => void this.restart().catch((error: unknown) => this.deps.world.fail(error));
    return ClusterNode.start({ ...deps, nameClaim, diskUsage, restart }, fullOptions, startState);
  }

  /** Shuts down gracefully, as under a service manager: hands over what it can, and flushes everything to disk. */
  async stop({ isRestart = false } = {}): Promise<void> {
    const { process, cluster, store, leaderlessStore, wal } = this;
    if (process === undefined || cluster === undefined || this.isStopping) return;
    this.trace('stopping');
    this.isStopping = true;
    this.engine?.stopWaiting();
    await this.services?.stop(() => cluster.stop(), isRestart);
    try {
      await leaderlessStore?.close().finally(() => store?.close());
    } catch (error) {
      if (!isRingraftError(error, 'DISK_FULL')) throw error;
    }
    await wal?.close();
    if (this.process !== process) return;
    const { endpoint } = this;
    this.crash(false);
    // kvd flushes its connections before it exits.
    if (endpoint !== undefined) endpoint.hasLostUnsent = false;
  }

  private async restart(): Promise<void> {
    await this.stop({ isRestart: true });
    this.start();
  }

  /** Gives the stopped node an empty machine. */
  wipe(): void {
    this.trace('its disk was lost');
    this.machine.wipe();
    this.wasDeclaredDead = false;
    this.lastMap = undefined;
    this.deps.managed?.onWiped(this.id);
  }

  private onFatal(process: SimProcess, error: unknown): void {
    if (process.isDead) return;
    this.trace('fatal', { error: messageOf(error) });
    if (this.retireIfExpected(error)) return;
    // A stopping node does not wait for free space.
    const isExpected = isInjectedFailure(error) || (this.isStopping && isRingraftError(error, 'DISK_FULL'));
    if (error instanceof AssertionError || !isExpected) this.deps.world.fail(error);
    this.crash(false);
    // The operator restarts the node.
    this.deps.world.schedule(300, () => this.start());
  }

  /** Kills the process. With `isPowerLoss`, the machine fails too. */
  crash(isPowerLoss: boolean): void {
    if (this.process === undefined) return;
    this.trace(isPowerLoss ? 'machine crashed' : 'process killed');
    this.process.end();
    if (this.endpoint !== undefined) {
      this.endpoint.hasLostUnsent = this.deps.world.chance(0.5);
      this.deps.network.disconnect(this.endpoint);
    }
    this.machine.crash(isPowerLoss);
    this.process = undefined;
    this.endpoint = undefined;
    this.host = undefined;
    this.services = undefined;
    this.store = undefined;
    this.leaderlessStore = undefined;
    this.diskSpace = undefined;
    this.engine = undefined;
    this.cluster = undefined;
    this.wal = undefined;
    this.isStopping = false;
  }

  private trace(event: string, fields: Readonly<Record<string, unknown>> = {}): void {
    this.deps.trace(this.name, event, fields);
  }

  private logger(): Logger {
    const log = (fields: Readonly<Record<string, unknown>>, message: string): void => {
      this.trace(message, fields);
      if (this.expectsOlderDisks || !message.includes('older copy')) return;
      this.deps.world.fail(new Violation('lost writes', `${this.id}: ${message} ${JSON.stringify(fields)}`));
    };
    return { debug: log, info: log, warn: log, error: log };
  }
}
