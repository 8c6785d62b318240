/**
 * Puts one incarnation of a node together from its open files: the stores, the NATS connection, the cluster node with
 * its Raft groups, and the services of `services.ts`. `run-node.ts` supplies the adapters.
 */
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
import { connectForChanges, remoteOf } from '../client/connection/index.js';
import { connectNodeClient } from '../client/routing/index.js';
import { type ClusterConfig, servesJetStream } from '../protocol/config/index.js';
import { nameOfKind } from '../protocol/operations/index.js';
import {
  type Bus,
  CredentialWatch,
  LeafLink,
  LeafPortWatch,
  movableLanesOf,
  routeWatcherOf,
} from '../protocol/transport/index.js';
import { announcementRoot, isAnnouncement } from '../protocol/wire/index.js';
import type { WaitingEngine } from '../storage/engine/index.js';
import { leaderlessPart, NodeMetadata, nodeSnapshotFiles, StateMachine } from '../storage/state-machine/index.js';
import type { openWal } from '../storage/wal/index.js';
import { streamNamesSubject } from './api/index.js';
import {
  beginningOf,
  ClusterNode,
  foundingMap,
  isSupersededError,
  LaneMeeting,
  NameClaim,
  type Origin,
} from './cluster/index.js';
import {
  type ClaimedDirectory,
  CpuContention,
  clusterIdIn,
  type DaemonFlags,
  fatalErrorText,
  firstDirectory,
  type Member,
  type MemoryGuard,
  type MemoryPlan,
  memoryStatus,
  type NodeView,
  type OpenState,
  type ParentLink,
  packageVersion,
  Sibling,
  spaceOf,
  startTracing,
  type Tracing,
} from './daemon/index.js';
import type { NodeSurroundings } from './faults/index.js';
import { type DiskSpaceMonitor, logFacts } from './multiraft/index.js';
import { type ServicePorts, type Services, startServices } from './services.js';

/** The smallest `max_payload` that a node works with: four times the longest key, plus overhead. */
const minPayloadBytes = 32 * 1024;

/** What the process knows from its flags and configuration. */
export type Given = Member & {
  readonly flags: DaemonFlags;
  readonly config: ClusterConfig;
  readonly memory: MemoryPlan;
  readonly logger: Logger;
  /** Gives the HTTP endpoints and the supervisor access to the node's status. */
  readonly view: NodeView;
  /** Undefined unless a supervisor forked this process. */
  readonly parent: ParentLink | undefined;
  /** Receives each connection to the cluster's NATS servers. Closing them all silences the node at once. */
  readonly onConnection: ((connection: Pick<Bus, 'close'>) => void) | undefined;
};

/** What the process keeps across restarts of the node. */
export type Setting = Given &
  NodeSurroundings & {
    readonly directoryLevel: ClaimedDirectory;
    readonly diskSpace: DiskSpaceMonitor;
    readonly guard: MemoryGuard | undefined;
    readonly connectBus: () => Promise<Bus>;
  };

export type OpenedFiles = OpenState & { readonly wal: Awaited<ReturnType<typeof openWal>> };

/** What one incarnation of the node starts from. */
export type Opened = OpenedFiles & {
  readonly engine: WaitingEngine;
  readonly renewState: (reason: string) => void;
  readonly beginAnew: () => void;
  /** Called with a fatal error, after which no response may be sent. */
  readonly onFailure: (error: unknown) => void;
};

type Context = Setting & { readonly version: string; readonly stopping: AbortSignal };
type Storage = Awaited<ReturnType<typeof openStorage>>;
type Connected = Context & { readonly bus: Bus; readonly name: NameClaim };
type StartState = Awaited<ReturnType<typeof beginningOf>>;

/** The steps that stop what has been started. They run from last to first. */
export type StopSteps = (() => void | Promise<void>)[];

/** Starts the parts in order, and adds to `stops` as it goes. Returns early if `stopping` is aborted. */
export async function serve(setting: Setting, opened: Opened, stopping: AbortSignal, stops: StopSteps): Promise<void> {
  const { config, nodeId, directory, memory, logger, clock, view, parent } = setting;
  const version = packageVersion();
  const context = { ...setting, version, stopping };

  const storage = await openStorage(context, opened, stops);
  const bus = await connectToNats(context);
  if (bus === undefined) return;
  stops.push(() => bus.close());
  const credentials = new CredentialWatch({ clock, logger, bus }, config);
  stops.push(() => credentials.stop());
  const leafPorts = new LeafPortWatch({ clock, logger, bus }, config);
  stops.push(() => leafPorts.stop());
  checkMaxPayload(bus);
  const location = { host: hostname(), pid: process.pid, directory: resolve(directory) };
  const name = new NameClaim({ ...context, ...storage, bus, location, cluster: config.cluster, random: systemRandom });
  stops.push(() => name.release());
  const connected = { ...context, bus, name };

  let clusterBus = bus;
  const sibling = siblingOf(context, storage, () => clusterBus);
  const followWish = (): void => void sibling?.followWish(() => parent?.tellLeft());
  const origin = sibling === undefined ? ownOrigin(setting) : await sibling.origin(() => ownOrigin(setting));
  if (origin === undefined) return followWish();
  const beginning = await enterCluster(connected, opened, storage, origin);
  if (beginning === undefined) return;

  const tracer = await startTracing({ clock, logger, nodeId, cluster: config.cluster, version });
  // The last spans are exported after everything else, because the collector may be slow.
  stops.unshift(() => tracer?.stop());
  const node = await startNode({ ...connected, tracer }, opened, storage, origin, beginning);
  clusterBus = node.bus;
  let services: Services | undefined;
  stops.push(() => services?.client.close());
  const lanes = movableLanesOf(bus);
  const map = () => node.host.maps.current;
  const meeting = lanes && new LaneMeeting({ bus: node.bus, lanes, clock, logger, nodeId, map });
  stops.push(() => meeting?.stop());
  stops.push(() => node.stop());
  const { host } = node;
  if (setting.guard !== undefined) setting.guard.onCachePart = () => host.resizeCaches();
  host.resizeCaches();
  const holders = { engine: opened.engine, stores: [storage.store, storage.objects], host };
  host.statusSources.push(credentials, leafPorts, {
    get status() {
      return { memory: memoryStatus(holders) };
    },
  });

  const ports: ServicePorts = {
    clock,
    logger,
    stopping,
    tracer,
    bus: node.bus,
    random: systemRandom,
    connectRemote: (from, onFailing) => connectForChanges(remoteOf(config, from), onFailing),
    connectLeaf: () => connectLeaf(connected),
    watchRoutes: routeWatcherOf(bus),
  };
  services = await startServices(host, ports, { ...config, nodeId, version, admission: memory.service });
  if (services === undefined) return;
  view.status = () => host.status;
  stops.push(services.stop, () => {
    view.status = undefined;
    sibling?.stop();
  });

  const servers = config.nats.servers.map((server) => parseNatsAddress(server).shown);
  logger.info({ directory, servers, shards: beginning.map.shards.length, version }, 'serving');
  parent?.tellServing();
  followWish();
}

/** Opens the two stores and the node's metadata on the engine. Its stop steps also close the log and the engine. */
async function openStorage(
  { directory, memory, diskSpace, guard, logger, clock }: Context,
  { engine, wal, onFailure }: Opened,
  stops: StopSteps,
) {
  let isClosed = false;
  stops.push(() => engine.close());
  stops.push(() => {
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
    ...memory.store,
    files,
    onFailure: onFatal,
    freeBytes: async () => diskSpace.compactionBytes,
  });
  const objects = await StateMachine.open(leaderlessPart(engine), {
    clock,
    ...memory.store,
    files,
    onFailure: onFatal,
  });
  diskSpace.backlogBytes = () => store.pendingWriteBytes + objects.pendingWriteBytes;
  if (guard !== undefined) guard.backlog = { wal, store, engine };
  const notebook = new NodeMetadata(engine, clock);
  stops.push(async () => {
    try {
      await objects.close();
      await store.close();
    } catch (error) {
      if (!isDiskFullError(error)) throw error;
      logger.warn(
        {},
        'the disk is full: writes that the engine could not store remain in the log, and are applied at the next start. Free disk space',
      );
    }
  });
  return { files, store, objects, notebook, onFatal };
}

/** Waits for NATS. Resolves with undefined if stopped first. */
async function connectToNats({ config, connectBus, clock, logger, stopping }: Context): Promise<Bus | undefined> {
  const bus = await retryUntilAvailable(connectBus, {
    clock,
    logger,
    stopping,
    what: 'NATS',
    isFinal: (error) => isRingraftError(error, 'CONFIG'),
  });
  bus?.onError((lane, error) => {
    // The components that use these subjects report a refusal themselves, with an explanation.
    if (error.fields.subject === streamNamesSubject) return;
    if (isAnnouncement(error.fields.subject, announcementRoot(config.subjectPrefix))) return;
    const advice =
      'the node keeps running, and reconnects if it was disconnected. If this recurs, check the log of nats-server, and the login and permissions of the node';
    logger.error({ lane, code: error.code, advice }, error.message);
  });
  return bus;
}

function checkMaxPayload(bus: Bus): void {
  if (bus.maxPayloadBytes >= minPayloadBytes) return;
  const what = `the max_payload of NATS is ${bus.maxPayloadBytes} bytes, but a node requires ${minPayloadBytes}: raise it in the configuration of nats-server`;
  throw new RingraftError('CONFIG', what);
}

/** Returns undefined unless this node is an additional process of a multi-process kvd. */
function siblingOf(context: Context, { notebook }: Storage, bus: () => Bus): Sibling | undefined {
  const { first, flags, config, directoryLevel, clock, logger, stopping } = context;
  const clusterId = async () => directoryLevel.clusterId ?? clusterIdIn(firstDirectory(flags, config));
  const connect = () => connectNodeClient(bus(), { cluster: config.cluster, clock });
  return first === undefined
    ? undefined
    : new Sibling({ clock, logger, stopping, connect, clusterId, notebook }, context);
}

const ownOrigin = ({ flags, config }: Setting): Origin =>
  flags.join === undefined
    ? { type: 'found', map: foundingMap({ ...config, management: { leaders: 'auto', ...config.management } }) }
    : { type: 'join', ...flags.join };

/** Obtains the cluster map to start from. Resolves with undefined if stopped first. */
function enterCluster(
  context: Connected,
  { wal }: Opened,
  { notebook }: Storage,
  origin: Origin,
): Promise<StartState | undefined> {
  const { flags, config, nodeId, directoryLevel, bus, clock, logger, stopping } = context;
  const { hasData } = logFacts(wal);
  const parts = { bus, clock, logger, notebook, directoryLevel, hasData, stopping, name: context.name };
  const onWithdrawn = (reason: string | undefined): void => {
    context.view.withdrawal = reason;
  };
  const asked = beginningOf(
    { ...parts, random: systemRandom, onWithdrawn },
    {
      cluster: config.cluster,
      nodeId,
      origin,
      highestLevel: flags.maxLevel,
      hostname: hostname(),
      replaces: flags.replaces,
    },
  );
  return asked.catch((error: unknown) => {
    if (isRingraftError(error, 'CLOSED')) return undefined;
    throw error;
  });
}

/** Starts the Raft groups, the leaderless replicas and this node's part in cluster management. */
function startNode(
  context: Connected & { readonly tracer: Tracing | undefined },
  { engine, wal, isDamaged, lostState, renewState, beginAnew }: Opened,
  { files, store, objects, notebook, onFatal }: Storage,
  origin: Origin,
  beginning: StartState,
): Promise<ClusterNode> {
  const { flags, config, nodeId, directory, directoryLevel, diskSpace, guard, bus, clock, logger, tracer } = context;
  return ClusterNode.start(
    {
      clock,
      random: systemRandom,
      logger,
      bus,
      wal,
      store,
      objects,
      notebook,
      name: context.name,
      snapshotFiles: files,
      directoryLevel,
      onFatal,
      lostState,
      restart: beginAnew,
      ...(isDamaged ? {} : { renewState }),
      diskUsage: () => spaceOf(directory),
      diskSpace,
      memory: guard,
      cpu: new CpuContention(clock),
      onTraced: tracer && (({ kind, ...traced }) => tracer.note({ ...traced, name: nameOfKind(kind) })),
    },
    {
      nodeId,
      cluster: config.cluster,
      version: context.version,
      highestLevel: flags.maxLevel,
      subjectPrefix: config.subjectPrefix,
      engine: engine.name,
      hostname: hostname(),
      replaces: flags.replaces,
      origin,
      raft: { ...config.raft, ...beginning.map.raft },
      limits: limitsOf(context, beginning.map.shards.length),
    },
    beginning,
  );
}

const limitsOf = ({ config, memory }: Setting, shards: number) => ({
  ...config.limits,
  ...memory.limits,
  trimEveryBytes: 8 * 1024 * 1024,
  packEveryBytes: 1024 * 1024,
  diskStallMs: 2 * config.raft.electionTimeoutMs,
  retainedLogBytes: Math.max(256 * 1024, Math.floor(memory.log.laggingBytes / shards)),
  trailingLogBytes: Math.max(16 * 1024, Math.floor(memory.log.trailingBytes / shards)),
});

function connectLeaf({ config, nodeId, bus, logger, onConnection }: Connected): LeafLink | undefined {
  const { cluster, nats, jetstreamLeafServers: servers } = config;
  if (servers === undefined) return undefined;
  const [works, fails] = servesJetStream(config)
    ? [
        'JetStream consumers are served',
        'JetStream consumers cannot be served: the leaf link does not work. Check jetstreamLeafServers',
      ]
    : [
        'the leaf link works',
        'the leaf link does not work, so this node cannot be a standby, and plain requests may be slower. Check jetstreamLeafServers',
      ];
  const leaf = new LeafLink({ ...nats, servers, name: `ringraft ${cluster} ${nodeId}` }, bus, (problem) => {
    if (problem === undefined) logger.info({}, works);
    else logger.warn({ problem }, fails);
  });
  onConnection?.(leaf);
  return leaf;
}
