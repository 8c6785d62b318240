/**
 * Puts one incarnation of a node together from its open files: the stores, the NATS connection, the cluster node with
 * its Raft groups, and the services of `services.ts`. `run-node.ts` supplies the adapters.
 */
import { existsSync } from 'node:fs';
import { hostname } from 'node:os';
import { join, resolve } from 'node:path';
import {
  isDiskFullError,
  isRingraftError,
  type Logger,
  parseNatsAddress,
  RingraftError,
  retryUntilAvailable,
  systemRandom,
} from '../base/index.js';
import { connectForChanges, remoteConnectRequest } from '../client/connection/index.js';
import { streamNamesSubject } from '../gateway/api/index.js';
import {
  ClusterNode,
  foundingMap,
  isSupersededError,
  LanePlacer,
  NameClaim,
  type NodeOrigin,
  resolveStartupMap,
} from '../node/cluster/index.js';
import { type DiskSpaceMonitor, summarizeLog } from '../node/multiraft/index.js';
import { type ClusterConfig, servesJetStream } from '../protocol/config/index.js';
import { operationNameOf } from '../protocol/operations/index.js';
import {
  type Bus,
  CredentialExpiryMonitor,
  LeafLink,
  movableLanesOf,
  OpenLeafPortMonitor,
} from '../protocol/transport/index.js';
import { announcementRoot, discoverySubject, isAnnouncement } from '../protocol/wire/index.js';
import { connectRouter } from '../router/index.js';
import type { DiskSpaceWaitingEngine } from '../storage/engine/index.js';
import {
  LeaderlessStore,
  leaderlessNamespace,
  NodeMetadata,
  nodeSnapshotFiles,
  StateMachine,
} from '../storage/state-machine/index.js';
import type { openWal } from '../storage/wal/index.js';
import {
  type ClaimedDirectory,
  CpuContention,
  type DaemonFlags,
  fatalErrorText,
  firstNodeDirectory,
  type MemoryGuard,
  type MemoryPlan,
  measureSpace,
  memoryStatus,
  type NodeHealthSource,
  type NodeProcessSpec,
  type OpenedState,
  type ParentLink,
  packageVersion,
  readClusterId,
  readMachineId,
  SiblingMembership,
  StateDirectory,
  spareCoreProbe,
  startTracing,
  type Tracing,
} from './daemon/index.js';
import type { ClockAndDisk } from './faults/index.js';
import { type ServicePorts, type Services, startServices } from './services.js';

/** The smallest `max_payload` that a node works with: four times the longest key, plus overhead. */
const minPayloadBytes = 32 * 1024;

/** What the process knows from its flags and configuration. */
export type NodeLaunchContext = NodeProcessSpec & {
  readonly flags: DaemonFlags;
  readonly config: ClusterConfig;
  readonly memoryBudget: MemoryPlan;
  readonly logger: Logger;
  /** Gives the HTTP endpoints and the supervisor access to the node's status. */
  readonly healthSource: NodeHealthSource;
  /** Undefined unless a supervisor forked this process. */
  readonly parent: ParentLink | undefined;
  /** Receives each connection to the cluster's NATS servers. Closing them all silences the node at once. */
  readonly onConnection: ((connection: Pick<Bus, 'close'>) => void) | undefined;
};

/** What the process keeps across restarts of the node. */
export type NodeProcessContext = NodeLaunchContext &
  ClockAndDisk & {
    readonly directoryLevel: ClaimedDirectory;
    readonly diskSpace: DiskSpaceMonitor;
    readonly memoryGuard: MemoryGuard | undefined;
    readonly connectBus: () => Promise<Bus>;
  };

export type OpenedFiles = OpenedState & { readonly wal: Awaited<ReturnType<typeof openWal>> };

/** What one incarnation of the node starts from. */
export type IncarnationResources = OpenedFiles & {
  readonly engine: DiskSpaceWaitingEngine;
  readonly renewState: (reason: string) => void;
  readonly restartNode: () => void;
  /** Aborted by `restartNode`. */
  readonly restarting: AbortSignal;
  /** Called with a fatal error, after which no response may be sent. */
  readonly onFailure: (error: unknown) => void;
};

type ServeContext = NodeProcessContext & { readonly version: string; readonly stopping: AbortSignal };
type NodeStorage = Awaited<ReturnType<typeof openStorage>>;
type ConnectedContext = ServeContext & { readonly bus: Bus; readonly nameClaim: NameClaim };
type StartupMapResult = Awaited<ReturnType<typeof resolveStartupMap>>;

/** The steps that stop what has been started. They run from last to first. */
export type StopSteps = (() => void | Promise<void>)[];

/** Starts the parts in order, and adds to `stopSteps` as it goes. Returns early if `stopping` is aborted. */
export async function serve(
  processContext: NodeProcessContext,
  resources: IncarnationResources,
  stopping: AbortSignal,
  stopSteps: StopSteps,
): Promise<void> {
  const { config, nodeId, directory, memoryBudget, logger, clock, healthSource, parent } = processContext;
  const version = packageVersion();
  const context = { ...processContext, version, stopping };

  const storage = await openStorage(context, resources, stopSteps);
  const bus = await connectToNats(context);
  if (bus === undefined) return;
  stopSteps.push(() => bus.close());
  const credentialWatch = new CredentialExpiryMonitor({ clock, logger, bus }, config);
  stopSteps.push(() => credentialWatch.stop());
  const leafPortWatch = new OpenLeafPortMonitor({ clock, logger, bus }, config);
  stopSteps.push(() => leafPortWatch.stop());
  checkMaxPayload(bus);
  const lanes = movableLanesOf(bus);
  const lanePlacer = lanes && new LanePlacer({ bus, lanes, clock, logger, nodeId });
  stopSteps.push(() => lanePlacer?.stop());
  const location = { host: hostname(), pid: process.pid, directory: resolve(directory) };
  const nameClaim = new NameClaim({
    ...context,
    ...storage,
    bus,
    location,
    cluster: config.cluster,
    random: systemRandom,
  });
  stopSteps.push(() => nameClaim.release());
  const connectedContext = { ...context, bus, nameClaim };

  let clusterBus = bus;
  const sibling = siblingOf(context, storage, () => clusterBus);
  const reconcileMembership = (): void => void sibling?.reconcileMembership(() => parent?.reportLeft());
  const origin =
    sibling === undefined
      ? originFromFlags(processContext)
      : await sibling.resolveOrigin(() => originFromFlags(processContext));
  if (origin === undefined) return reconcileMembership();
  const startState = await obtainStartupMap(connectedContext, resources, storage, origin);
  if (startState === undefined) return;

  const tracer = await startTracing({ clock, logger, nodeId, cluster: config.cluster, version });
  // The last spans are exported after everything else, because the collector may be slow.
  stopSteps.unshift(() => tracer?.stop());
  const node = await startNode({ ...connectedContext, tracer }, resources, storage, origin, startState);
  clusterBus = node.bus;
  let services: Services | undefined;
  stopSteps.push(() => services?.router.close());
  stopSteps.push(() => node.stop());
  const { host } = node;
  const memoryStatusSource = manageMemory(processContext, resources, storage, host);
  host.statusSources.push(credentialWatch, leafPortWatch, memoryStatusSource);
  host.counterSources.push(damagedStateGauge(directory));

  const ports = {
    ...servicePortsOf({ ...connectedContext, tracer }, node.bus),
    lanePlacer,
    nodeMetadata: storage.nodeMetadata,
    restarting: resources.restarting,
  };
  services = await startServices(host, ports, { ...config, nodeId, version, admission: memoryBudget.service });
  if (services === undefined) return;
  healthSource.status = () => host.status;
  stopSteps.push(services.stop, () => {
    healthSource.status = undefined;
    sibling?.stop();
  });

  const servers = config.nats.servers.map((server) => parseNatsAddress(server).shown);
  logger.info({ directory, servers, shards: startState.map.shards.length, version }, 'serving');
  parent?.reportServing();
  reconcileMembership();
}

/** The old files outlast a restart, so the gauge stays until the operator has seen to the disk and deleted them. */
function damagedStateGauge(directory: string) {
  const { damagedPath } = new StateDirectory(directory);
  return {
    get counters() {
      return { damagedStateKept: Number(existsSync(damagedPath)) };
    },
  };
}

/** Sizes the caches by the free memory from here on. Returns the source of the `memory` part of the node's status. */
function manageMemory(
  { memoryGuard }: NodeProcessContext,
  { engine, wal }: IncarnationResources,
  { store, leaderlessStore }: NodeStorage,
  host: ClusterNode['host'],
) {
  if (memoryGuard !== undefined) {
    memoryGuard.backlog = { wal, store, engine, host };
    memoryGuard.onCacheFractionChange = () => host.resizeCaches();
  }
  host.resizeCaches();
  const memoryConsumers = { engine, stores: [store, leaderlessStore], host };
  return {
    get status() {
      return { memory: memoryStatus(memoryConsumers) };
    },
  };
}

/** The real adapters for the node's services, which tests replace with their own. */
function servicePortsOf(
  context: ConnectedContext & { readonly tracer: Tracing | undefined },
  clusterBus: Bus,
): Omit<ServicePorts, 'nodeMetadata'> {
  const { config, clock, logger, stopping, tracer } = context;
  return {
    clock,
    logger,
    stopping,
    tracer,
    bus: clusterBus,
    random: systemRandom,
    connectRemote: (from, onFailing) => connectForChanges(remoteConnectRequest(config, from), onFailing),
    connectLeaf: () => connectLeaf(context),
  };
}

/** Opens the two stores and the node's metadata on the engine. Its stop steps also close the log and the engine. */
async function openStorage(
  { directory, memoryBudget, diskSpace, memoryGuard, logger, clock }: ServeContext,
  { engine, wal, onFailure }: IncarnationResources,
  stopSteps: StopSteps,
) {
  let isClosed = false;
  stopSteps.push(() => engine.close());
  stopSteps.push(() => {
    isClosed = true;
    return wal.close();
  });
  const onFatal = (error: unknown): void => {
    // Background work that outlives the files fails only because they are closed. It is redone at the next start.
    if (isClosed) return;
    // The node is stopping on a full disk. Whatever the engine could not write is in the log.
    if (engine.hasStoppedWaiting && isDiskFullError(error)) return;
    if (isSupersededError(error)) logger.error({}, error.message);
    else
      logger.error(
        { error: error instanceof Error ? (error.stack ?? error.message) : String(error) },
        fatalErrorText(error),
      );
    onFailure(error);
  };
  for (const note of wal.notes) logger.warn({}, note);
  const files = nodeSnapshotFiles(join(directory, 'staging'));
  const store = await StateMachine.open(engine, {
    clock,
    ...memoryBudget.store,
    files,
    onFailure: onFatal,
    freeBytes: async () => diskSpace.compactionSpaceBytes,
    hasSpareCore: spareCoreProbe(),
  });
  const leaderlessStore = await LeaderlessStore.open(leaderlessNamespace(engine), {
    clock,
    ...memoryBudget.store,
    files,
    onFailure: onFatal,
  });
  diskSpace.backlogBytes = () => store.pendingWriteBytes + leaderlessStore.pendingWriteBytes;
  if (memoryGuard !== undefined) memoryGuard.backlog = { wal, store, engine };
  const nodeMetadata = new NodeMetadata(engine, clock);
  stopSteps.push(async () => {
    try {
      await leaderlessStore.close().finally(() => store.close());
    } catch (error) {
      if (!isDiskFullError(error)) throw error;
      logger.warn(
        {},
        'the disk is full: writes that the engine could not store remain in the log, and are applied at the next start. Free disk space',
      );
    }
  });
  return { files, store, leaderlessStore, nodeMetadata, onFatal };
}

/** Waits for NATS. Resolves with undefined if stopped first. */
async function connectToNats({
  config,
  connectBus,
  clock,
  logger,
  stopping: stopSignal,
}: ServeContext): Promise<Bus | undefined> {
  const bus = await retryUntilAvailable(connectBus, {
    clock,
    logger,
    stopSignal,
    dependencyName: 'NATS',
    isPermanent: (error) => isRingraftError(error, 'CONFIG'),
  });
  bus?.onError((lane, error) => {
    // The components that use these subjects report a refusal themselves, with an explanation.
    if (error.fields.subject === streamNamesSubject || error.fields.subject === discoverySubject) return;
    if (isAnnouncement(error.fields.subject, announcementRoot(config.subjectPrefix))) return;
    // A server that shuts down can cause the other errors.
    const loginAdvice =
      error.code === 'DENIED'
        ? '. If this recurs, check the log of nats-server, and the login and permissions of the node'
        : '';
    const advice = `the node keeps running, and reconnects if it was disconnected${loginAdvice}`;
    logger.error({ lane, code: error.code, advice }, error.message);
  });
  return bus;
}

function checkMaxPayload(bus: Bus): void {
  if (bus.maxPayloadBytes >= minPayloadBytes) return;
  const message = `the max_payload of NATS is ${bus.maxPayloadBytes} bytes, but a node requires ${minPayloadBytes}: raise it in the configuration of nats-server`;
  throw new RingraftError('CONFIG', message);
}

/** Returns undefined unless this node is an additional process of a multi-process kvd. */
function siblingOf(
  context: ServeContext,
  { nodeMetadata }: NodeStorage,
  bus: () => Bus,
): SiblingMembership | undefined {
  const { first, flags, config, directoryLevel, clock, logger, stopping } = context;
  const clusterId = async () => directoryLevel.clusterId ?? readClusterId(firstNodeDirectory(flags, config));
  const connect = () => connectRouter(bus(), { cluster: config.cluster, clock });
  return first === undefined
    ? undefined
    : new SiblingMembership({ clock, logger, stopping, connect, clusterId, nodeMetadata }, context);
}

const originFromFlags = ({ flags, config }: NodeProcessContext): NodeOrigin =>
  flags.join === undefined
    ? { type: 'found', map: foundingMap({ ...config, management: { leaders: 'auto', ...config.management } }) }
    : { type: 'join', ...flags.join };

/** Obtains the cluster map to start from. Resolves with undefined if stopped first. */
function obtainStartupMap(
  context: ConnectedContext,
  { wal }: IncarnationResources,
  { nodeMetadata }: NodeStorage,
  origin: NodeOrigin,
): Promise<StartupMapResult | undefined> {
  const { flags, config, nodeId, directoryLevel, bus, clock, logger, stopping: stopSignal } = context;
  const { hasData } = summarizeLog(wal);
  const deps = { bus, clock, logger, nodeMetadata, directoryLevel, hasData, stopSignal, nameClaim: context.nameClaim };
  const onNotServing = (reason: string | undefined): void => {
    context.healthSource.notServingReason = reason;
  };
  const pendingStartState = resolveStartupMap(
    { ...deps, random: systemRandom, onNotServing },
    {
      cluster: config.cluster,
      nodeId,
      origin,
      hostname: hostname(),
      replaces: flags.replaces,
    },
  );
  return pendingStartState.catch((error: unknown) => {
    if (isRingraftError(error, 'CLOSED')) return undefined;
    throw error;
  });
}

/** Starts the Raft groups, the leaderless replicas and this node's part in cluster management. */
function startNode(
  context: ConnectedContext & { readonly tracer: Tracing | undefined },
  { engine, wal, isDamaged, lostStateReason, renewState, restartNode }: IncarnationResources,
  { files, store, leaderlessStore, nodeMetadata, onFatal }: NodeStorage,
  origin: NodeOrigin,
  startState: StartupMapResult,
): Promise<ClusterNode> {
  const { flags, config, nodeId, directory, directoryLevel, diskSpace, memoryGuard, bus, clock, logger, tracer } =
    context;
  return ClusterNode.start(
    {
      clock,
      random: systemRandom,
      logger,
      bus,
      wal,
      store,
      leaderlessStore,
      nodeMetadata,
      nameClaim: context.nameClaim,
      snapshotFiles: files,
      directoryLevel,
      onFatal,
      lostStateReason,
      restart: restartNode,
      ...(isDamaged ? {} : { renewState }),
      diskUsage: () => measureSpace(directory),
      diskSpace,
      memory: memoryGuard,
      cpu: new CpuContention(clock),
      onTraced: tracer && (({ kind, ...traced }) => tracer.record({ ...traced, name: operationNameOf(kind) })),
    },
    {
      nodeId,
      cluster: config.cluster,
      version: context.version,
      subjectPrefix: config.subjectPrefix,
      engine: engine.name,
      machineId: readMachineId(),
      hostname: hostname(),
      replaces: flags.replaces,
      origin,
      raft: { ...config.raft, ...startState.map.raft },
      limits: limitsOf(context, startState.map.shards.length),
    },
    startState,
  );
}

const limitsOf = ({ config, memoryBudget }: NodeProcessContext, shardCount: number) => ({
  ...config.limits,
  ...memoryBudget.limits,
  trimEveryBytes: 8 * 1024 * 1024,
  packEveryBytes: 1024 * 1024,
  diskStallMs: 2 * config.raft.electionTimeoutMs,
  retainedLogBytes: Math.max(256 * 1024, Math.floor(memoryBudget.log.laggingBytes / shardCount)),
  trailingLogBytes: Math.max(16 * 1024, Math.floor(memoryBudget.log.trailingBytes / shardCount)),
});

function connectLeaf({ config, nodeId, bus, logger, onConnection }: ConnectedContext): LeafLink | undefined {
  const { cluster, nats, jetstreamLeafServers: servers } = config;
  if (servers === undefined) return undefined;
  const [workingMessage, failingMessage] = servesJetStream(config)
    ? ['JetStream consumers are served', 'JetStream consumers cannot be served: the leaf link does not work']
    : [
        'the leaf link works',
        'the leaf link does not work, so this node cannot be a standby, and plain requests may be slower',
      ];
  const leaf = new LeafLink({ ...nats, servers, name: `ringraft ${cluster} ${nodeId}` }, bus, (problem) => {
    if (problem === undefined) logger.info({}, workingMessage);
    else logger.warn({ problem }, failingMessage);
  });
  onConnection?.(leaf);
  return leaf;
}
