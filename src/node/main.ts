#!/usr/bin/env node
/**
 * `kvd`: one node. The composition root: reads the configuration, takes the data directory, builds the adapters, and
 * runs until told to stop. Nothing else builds adapters; nothing here decides anything else.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  isRingraftError,
  type Logger,
  messageOf,
  packageRoot,
  parseNatsAddress,
  RingraftError,
  systemClock,
  systemRandom,
} from '../base/index.js';
import { connectForChanges, remoteOf } from '../client/connection/index.js';
import { connectClient } from '../client/direct/index.js';
import { MirrorKeeper, OtherSites } from '../client/mirror/index.js';
import type { ClusterConfig } from '../protocol/config/index.js';
import { openHttpEndpoint, type Pages } from '../protocol/metrics/index.js';
import { nameOfKind } from '../protocol/operations/index.js';
import { initHash } from '../protocol/ring/index.js';
import { CredentialWatch, connectNats, lanes } from '../protocol/transport/index.js';
import { announcementRoot, isAnnouncement } from '../protocol/wire/index.js';
import { chooseEngine, isEngineDamage, isWantOfRoom, openEngine, type WaitingEngine } from '../storage/engine/index.js';
import { leaderlessPart, NodeMetadata, nodeSnapshotFiles, StateMachine } from '../storage/state-machine/index.js';
import { nodeDisk, openWal } from '../storage/wal/index.js';
import { startService, streamNamesSubject, warnOfStreams } from './api/index.js';
import { beginningOf, ClusterNode, foundingMap, type Origin } from './cluster/index.js';
import {
  buildLogger,
  type ClaimedDirectory,
  checkMaxLevel,
  claimDataDirectory,
  configFrom,
  type DaemonFlags,
  daemonUsage,
  engineWithRoom,
  exitCodeOf,
  exitCodes,
  keepHeapSmall,
  type Member,
  MemoryGuard,
  type MemoryPlan,
  machineMemory,
  membersOf,
  memoryPlan,
  type NodeView,
  nodePages,
  type OpenState,
  openDiskRoom,
  openState,
  ParentLink,
  parseDaemonFlags,
  processMemory,
  type Running,
  retryUntilAvailable,
  runMultiProcess,
  runRestartLoop,
  Sibling,
  SpanExporter,
  StateDirectory,
  segmentSpace,
  spaceOf,
  stopOnSignals,
  whenDiskLetsUs,
  withRoomToStart,
  withValueFiles,
  youngBufferCollector,
} from './daemon/index.js';
import { type NodeSurroundings, takeFaultsFrom } from './faults/index.js';
import { startJetStream } from './jetstream-api/index.js';
import { type DiskRoom, logFacts } from './multiraft/index.js';
import { greatestRevision, hasSeen, joinedTokens, type SiteEvents, Watches, withoutLineage } from './watch/index.js';

/** Of one message: four times the longest key, and what surrounds it. */
const minPayloadBytes = 32 * 1024;

const packageVersion = (): string => {
  const text = readFileSync(join(packageRoot(), 'package.json'), 'utf8');
  return (JSON.parse(text) as { version: string }).version;
};

const nothingRuns: Running = { stop: () => Promise.resolve() };

async function surroundingsFor({ faults }: DaemonFlags, logger: Logger): Promise<NodeSurroundings> {
  const real = { clock: systemClock, disk: nodeDisk() };
  return faults === undefined ? real : takeFaultsFrom(faults, real, logger);
}

type Given = Member & {
  readonly flags: DaemonFlags;
  readonly config: ClusterConfig;
  readonly memory: MemoryPlan;
  readonly logger: Logger;
  /** Whoever watches the node looks at it through this. */
  readonly view: NodeView;
  /** undefined: this process was not started as one of several. */
  readonly parent: ParentLink | undefined;
};

type Setting = Given &
  NodeSurroundings & {
    readonly directoryLevel: ClaimedDirectory;
    readonly room: DiskRoom;
    readonly guard: MemoryGuard | undefined;
    readonly onPayload: (bytes: number) => void;
  };

/** What is done once a process, however often the node begins anew. */
async function prepare(given: Given, stopping: AbortSignal): Promise<Setting | undefined> {
  const { flags, config, nodeId, directory, memory, logger } = given;
  await initHash();
  const claim = (): Promise<ClaimedDirectory> => claimDataDirectory(directory, { cluster: config.cluster, nodeId });
  const directoryLevel = await whenDiskLetsUs(claim, { clock: systemClock, logger, directory, stopping });
  if (directoryLevel === undefined) return undefined;
  checkMaxLevel(flags.maxLevel, directoryLevel.current);
  const room = await openDiskRoom(directory, { clock: systemClock, logger, reserveBytes: config.disk.reserveBytes });
  const surroundings = await surroundingsFor(flags, logger);
  const guard =
    memory.bound && new MemoryGuard({ clock: systemClock, logger, gauge: processMemory(logger) }, memory.bound);
  guard?.start();
  return { ...given, ...surroundings, directoryLevel, room, guard, onPayload: youngBufferCollector() };
}

/** For the next start, whether in this process or another one. False: there is no room for it. */
function noteDamage(place: StateDirectory, reason: string, logger: Logger): boolean {
  try {
    place.ask(reason);
    return true;
  } catch (error) {
    logger.error({ reason, error: messageOf(error) }, 'could not note that the state is to be renewed');
    return false;
  }
}

type OpenedFiles = OpenState & { readonly wal: Awaited<ReturnType<typeof openWal>> };

/** Opens the state, renewed where it is damaged, and the log. undefined: told to stop before. Where it rejects, nothing is open. */
async function openFiles(
  setting: Setting,
  place: StateDirectory,
  stopping: AbortSignal,
): Promise<OpenedFiles | undefined> {
  const { config, directory, memory, room, logger, clock, disk } = setting;
  const { segmentBytes } = config.wal;
  const space = segmentSpace(directory, room);
  let opening: ReturnType<typeof openWal> | undefined;
  const openLog = (): ReturnType<typeof openWal> => {
    opening ??= openWal(disk, { directory: join(directory, 'log'), segmentBytes, clock, space });
    return opening;
  };
  let state: OpenState | undefined;
  try {
    const { type, lack } = await chooseEngine(config.engine.type, [place.path, place.lock]);
    if (lack !== undefined) logger.warn({ lack }, 'RocksDB does not load here: the state is kept in LevelDB');
    const parts = {
      clock,
      logger,
      place,
      engineAt: await withValueFiles({ ...setting, disk: nodeDisk('values') }, (path) =>
        openEngine(type, path, memory.engine),
      ),
      logFacts: async () => logFacts(await openLog()),
      freeBytes: async () => (await spaceOf(directory)).freeBytes,
      stopping,
    };
    state = await withRoomToStart(directory, room, () => openState(parts));
    return state === undefined ? undefined : { ...state, wal: await openLog() };
  } catch (error) {
    await state?.engine.close();
    await opening?.then((wal) => wal.close()).catch(() => {});
    throw error;
  }
}

/** Opens what the node has on its disk, and serves it. */
async function start(setting: Setting, stopping: AbortSignal, beginAnew: () => void): Promise<Running> {
  const { directory, room, logger, clock } = setting;
  const place = new StateDirectory(directory);
  const opened = await whenDiskLetsUs(() => openFiles(setting, place, stopping), { ...setting, stopping });
  if (opened === undefined) return nothingRuns;
  const { isDamaged } = opened;
  const engine = engineWithRoom(opened.engine, { clock, logger, room, directory, isDamaged, beginAnew });
  const letGo = (): void => engine.letGo();
  stopping.addEventListener('abort', letGo, { once: true });
  void room.start();
  const renewState = (reason: string): void => {
    logger.warn({ reason }, 'the state is damaged: stopping for a moment, to renew it');
    if (noteDamage(place, reason, logger)) beginAnew();
  };
  const onFailure = (error: unknown): void => {
    if (isEngineDamage(error)) noteDamage(place, messageOf(error), logger);
  };
  try {
    const running = await serve(setting, { ...opened, engine, renewState, onFailure, beginAnew }, stopping);
    return {
      async stop() {
        letGo();
        stopping.removeEventListener('abort', letGo);
        await running.stop();
        await place.settle();
      },
    };
  } catch (error) {
    if (stopping.aborted && isWantOfRoom(error)) return nothingRuns;
    onFailure(error);
    throw error;
  }
}

type Opened = OpenedFiles & {
  readonly engine: WaitingEngine;
  readonly renewState: (reason: string) => void;
  readonly beginAnew: () => void;
  /** The process is going to end for it. */
  readonly onFailure: (error: unknown) => void;
};

async function serve(setting: Setting, opened: Opened, stopping: AbortSignal): Promise<Running> {
  const { flags, config, nodeId, directory, directoryLevel, memory, room, logger, clock } = setting;
  const { engine, wal, isDamaged, lostState, renewState, onFailure } = opened;
  const version = packageVersion();
  const { cluster } = config;
  let isClosed = false;
  const onFatal = (error: unknown): void => {
    // Background work that outlives the files fails for that reason alone, and is done again at the next start.
    if (isClosed) return;
    // Of a node that stops on a full disk: what the engine could not take is in the log.
    if (engine.isLetGo && isWantOfRoom(error)) return;
    // Nothing may be answered after this: no clean-up, no farewell to NATS.
    logger.error({ error: error instanceof Error ? (error.stack ?? error.message) : String(error) }, 'stopping: fatal');
    onFailure(error);
    process.exit(exitCodeOf(error));
  };
  for (const note of wal.notes) logger.warn({}, note);
  const files = nodeSnapshotFiles(join(directory, 'staging'));
  const store = await StateMachine.open(engine, {
    clock,
    ...memory.store,
    files,
    onFailure: onFatal,
    freeBytes: async () => room.compactionBytes,
  });
  const objects = await StateMachine.open(leaderlessPart(engine), {
    clock,
    ...memory.store,
    files,
    onFailure: onFatal,
  });
  room.backlogBytes = () => store.pendingWriteBytes + objects.pendingWriteBytes;
  if (setting.guard !== undefined) setting.guard.backlog = { wal, store };
  const notebook = new NodeMetadata(engine, clock);
  const waiting = { clock, logger, stopping };
  const nats = { ...config.nats, name: `ringraft ${cluster} ${nodeId}` };
  const bus = await retryUntilAvailable(() => connectNats(nats, lanes, setting.onPayload), {
    ...waiting,
    what: 'NATS',
    isFinal: (error) => isRingraftError(error, 'CONFIG'),
  });
  bus?.onError((lane, error) => {
    // Who asks for these says what it means that they are refused.
    if (error.fields.subject === streamNamesSubject) return;
    if (isAnnouncement(error.fields.subject, announcementRoot(config.subjectPrefix))) return;
    logger.error({ lane, code: error.code }, error.message);
  });
  const credentials = bus && new CredentialWatch({ clock, logger, bus }, config);
  const close = async (): Promise<void> => {
    credentials?.stop();
    await bus?.close();
    try {
      await objects.close();
      await store.close();
    } catch (error) {
      if (!isWantOfRoom(error)) throw error;
      logger.warn({}, 'the disk is full: what the state lacks is in the log');
    } finally {
      isClosed = true;
      // What it could not write is in the log.
      await wal.close();
      await engine.close();
    }
  };
  if (bus === undefined || credentials === undefined) return { stop: close };
  if (bus.maxPayloadBytes < minPayloadBytes) {
    const what = `NATS takes messages of ${bus.maxPayloadBytes} bytes (its max_payload), a node needs ${minPayloadBytes}`;
    throw new RingraftError('CONFIG', what);
  }

  const connect = () => connectClient(bus, { cluster, clock });
  const sibling = setting.first === undefined ? undefined : new Sibling({ ...waiting, connect, notebook }, setting);
  const ownOrigin = (): Origin =>
    flags.join === undefined ? { type: 'found', map: foundingMap(config) } : { type: 'join', ...flags.join };
  const origin = sibling === undefined ? ownOrigin() : await sibling.origin(ownOrigin);
  if (origin === undefined) {
    void sibling?.followWish(() => setting.parent?.tellLeft());
    return { stop: close };
  }
  const { hasData } = logFacts(wal);
  const parts = { bus, clock, logger, notebook, directoryLevel, hasData, stopping };
  const asked = beginningOf(parts, { cluster, nodeId, origin, highestLevel: flags.maxLevel });
  const beginning = await asked.catch((error: unknown) => {
    if (isRingraftError(error, 'CLOSED')) return undefined;
    throw error;
  });
  if (beginning === undefined) return { stop: close };
  const shards = beginning.map.shards.length;
  const retainedLogBytes = Math.max(256 * 1024, Math.floor(memory.log.laggingBytes / shards));
  const trailingLogBytes = Math.max(16 * 1024, Math.floor(memory.log.trailingBytes / shards));
  const tracer = SpanExporter.askedFor({ clock, logger, env: process.env, nodeId, cluster, version });
  const node = await ClusterNode.start(
    {
      clock,
      random: systemRandom,
      logger,
      bus,
      wal,
      store,
      objects,
      notebook,
      snapshotFiles: files,
      directoryLevel,
      onFatal,
      lostState,
      restart: opened.beginAnew,
      ...(isDamaged ? {} : { renewState }),
      diskUsage: () => spaceOf(directory),
      room,
      memory: setting.guard,
      onTraced: tracer && (({ kind, ...traced }) => tracer.note({ ...traced, name: nameOfKind(kind) })),
    },
    {
      nodeId,
      cluster,
      version,
      highestLevel: flags.maxLevel,
      subjectPrefix: config.subjectPrefix,
      engine: engine.name,
      origin,
      raft: { ...config.raft, ...beginning.map.raft },
      limits: {
        ...config.limits,
        ...memory.limits,
        trimEveryBytes: 8 * 1024 * 1024,
        packEveryBytes: 1024 * 1024,
        diskStallMs: 2 * config.raft.electionTimeoutMs,
        retainedLogBytes,
        trailingLogBytes,
      },
    },
    beginning,
  );
  // The client behind the public API. What this node leads it asks of it in memory. A node that starts while it is cut off serves
  // its peers as soon as they are there.
  const client = await retryUntilAvailable(() => connectClient(bus, { cluster, clock, door: node.host.door }), {
    ...waiting,
    what: 'the cluster',
    isFinal: (error) => isRingraftError(error, 'CLOSED'),
  });
  if (client === undefined) {
    return {
      async stop() {
        await node.stop();
        await close();
      },
    };
  }
  const { host } = node;
  host.statusSources.push(credentials);
  setting.view.status = () => host.status;
  host.transactionDoor = client.homeDoor;
  const watches = new Watches({
    bus,
    clock,
    cluster,
    nodeId,
    own: host.changes,
    map: host.homes,
    copies: host.watchedCopies,
    otherSites: new OtherSites({ clock: host.clusterClock, client }),
    client,
  });
  host.onBuckets = () => watches.onMap();
  const service = startService(bus, client, {
    prefix: config.subjectPrefix,
    cluster,
    version,
    nodeId,
    clock: host.clusterClock,
    map: () => host.maps.current,
    watches,
    tracer,
    ...memory.service,
  });
  const { jetstreamDomain: domain } = config;
  const { desk } = service;
  host.counting.push(service.ranges, desk.refusals);
  const jetStream = domain === undefined ? undefined : startJetStream(bus, client, { domain, desk, logger });
  const roots = [config.subjectPrefix, `_kv.${cluster}`, ...(domain === undefined ? [] : [`$JS.${domain}.API`])];
  const ownSubjects = roots.map((root) => `${root}.>`);
  warnOfStreams(bus, ownSubjects, { clock, logger });
  const mirrors = new MirrorKeeper({
    clock,
    clusterClock: host.clusterClock,
    random: systemRandom,
    logger,
    nodeId,
    client,
    connect: (from, onFailing) => connectForChanges(remoteOf(config, from), onFailing),
    map: () => host.maps.current,
    leadsAt: (position) => host.homes.leaderOf(host.homes.shardAt(position)) === nodeId,
    tokens: { joined: joinedTokens, greatestRevision, withoutLineage },
    sites: {
      settled: async (signal) => host.sites?.settled(signal),
      hasSeen: (token, bucket, events) => hasSeen(token, bucket, host.homes.founding.shards, events as SiteEvents),
      forget: (bucketId, beforeMs) => host.sites?.forget(bucketId, beforeMs),
    },
  });
  host.mirrors = mirrors;
  const servers = config.nats.servers.map((server) => parseNatsAddress(server).shown);
  logger.info({ directory, servers, shards, version }, 'serving');
  setting.parent?.tellServing();
  void sibling?.followWish(() => setting.parent?.tellLeft());
  return {
    async stop() {
      setting.view.status = undefined;
      sibling?.stop();
      await Promise.all([service.stop(), jetStream?.stop(), mirrors.stop()]);
      await node.stop();
      await client.close();
      await close();
      await tracer?.send();
    },
  };
}

async function run(): Promise<void> {
  const flags = parseDaemonFlags(process.argv.slice(2), process.env);
  if (flags === 'help') {
    process.stdout.write(daemonUsage);
    return;
  }
  if (flags === 'version') {
    process.stdout.write(`${packageVersion()}\n`);
    return;
  }
  const config = configFrom(flags, process.env);
  const parent = ParentLink.ofThisProcess();
  const members = parent === undefined ? await membersOf(flags, config) : ([parent.member] as const);
  const [member] = members;
  const memory = memoryPlan(config, member.memoryBytes, machineMemory(config));
  keepHeapSmall(memory.heap);
  const format = flags.logFormat ?? (process.stdout.isTTY ? 'pretty' : 'json');
  const logger = buildLogger({ level: config.log.level, format, node: member.nodeId });
  const stopping = stopOnSignals(logger, parent);
  let exitCode: number = exitCodes.stopped;
  const view: NodeView = { isStopping: () => stopping.aborted };
  parent?.answerFrom(view);
  const openPages = async (pages: Pages): Promise<void> => {
    if (flags.http === undefined || parent !== undefined) return;
    const { url } = await openHttpEndpoint(flags.http, pages);
    logger.info({ url }, 'tells figures and health over HTTP');
  };
  try {
    if (members.length > 1)
      process.exit(await runMultiProcess(members, { logger, cluster: config.cluster, stopping, openPages }));
    if (memory.warning !== undefined) logger.warn({}, memory.warning);
    await openPages(nodePages(view));
    const setting = await prepare({ ...member, flags, config, memory, logger, view, parent }, stopping);
    if (setting !== undefined) await runRestartLoop((again) => start(setting, stopping, again), stopping);
    logger.info({}, 'stopped');
  } catch (error) {
    const { aborted } = stopping;
    if (aborted) logger.error({ error: messageOf(error) }, 'did not stop cleanly');
    else logger.error({ code: isRingraftError(error) ? error.code : undefined }, messageOf(error));
    exitCode = aborted ? exitCodes.error : exitCodeOf(error);
  }
  process.exit(exitCode);
}

process.on('unhandledRejection', (error) => {
  process.stderr.write(`kvd: unexpected: ${error instanceof Error ? error.stack : String(error)}\n`);
  process.exit(exitCodes.error);
});

run().catch((error: unknown) => {
  process.stderr.write(`kvd: ${isRingraftError(error) ? `${error.code}: ` : ''}${messageOf(error)}\n`);
  process.exit(exitCodeOf(error));
});
