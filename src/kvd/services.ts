/**
 * The services that a node runs beside its shards: its router, watches, the NATS API, the JetStream API and
 * mirrors. kvd, the simulations and the tests of counts all start them here, each with its own ports.
 */
import {
  type Clock,
  isRingraftError,
  type Logger,
  type NodeId,
  type Random,
  retryUntilAvailable,
} from '../base/index.js';
import { defaultLimits, type ServiceOptions, startService, warnIfStreamsOverlap } from '../gateway/api/index.js';
import { type JetStreamApi, startJetStream } from '../gateway/jetstream-api/index.js';
import { lacksMajority, NodeReception, type Reception } from '../gateway/reception/index.js';
import { type LanePlacer, SubjectGate, type SubjectGateDeps } from '../node/cluster/index.js';
import type { Host } from '../node/multiraft/index.js';
import {
  combineTokens,
  highestTokenRevision,
  rewindToken,
  type SiteDots,
  tokenCoversDots,
  Watches,
  type WatchesDeps,
} from '../node/watch/index.js';
import { type ClusterConfig, servesJetStream } from '../protocol/config/index.js';
import type { Bus, LeafPort } from '../protocol/transport/index.js';
import { checkServedLevel } from '../protocol/wire/index.js';
import { connectRouter, type Router } from '../router/index.js';
import { OtherSiteTracker } from '../router/mirror/index.js';
import { MirrorSupervisor, type MirrorSupervisorDeps } from './mirror/index.js';

export type ServicePorts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Aborted when the process is to stop. It ends the wait for the cluster. */
  readonly stopping: AbortSignal;
  readonly nodeMetadata: SubjectGateDeps['nodeMetadata'];
  /** Aborted when the node must restart, which a forced recovery can require before the cluster serves. */
  readonly restarting?: AbortSignal;
  /** Connects a mirror to its source cluster. */
  readonly connectRemote: MirrorSupervisorDeps['connect'];
  /** Called once. Without a leaf connection, the node is no standby, and the JetStream API refuses consumers. */
  readonly connectLeaf?: () => LeafPort | undefined;
  /** Absent if the node cannot choose its nats-servers. */
  readonly lanePlacer?: LanePlacer | undefined;
  readonly tracer?: ServiceOptions['tracer'];
};

export type ServicesConfig = Pick<ClusterConfig, 'cluster' | 'subjectPrefix'> &
  Partial<
    Pick<ClusterConfig, 'jetstreamDomain' | 'jetstreamDefault' | 'jetstreamManagesBuckets' | 'detectSubjectConflicts'>
  > & {
    readonly nodeId: NodeId;
    readonly version: string;
    readonly limits?: Pick<ClusterConfig['limits'], 'assumedTimeoutMs'>;
    readonly admission?: Pick<ServiceOptions, 'limits' | 'longPollLimits' | 'maxQueuedBytes'>;
    readonly watchCache?: Pick<WatchesDeps, 'recentBytes'>;
    readonly ownClient?: { readonly timeoutMs: number };
  };

export type Services = {
  /** The caller closes it after the host has stopped, because the host's transactions use it until then. */
  readonly router: Router;
  readonly watches: Watches;
  readonly mirrors: MirrorSupervisor;
  readonly gate: SubjectGate;
  /** Stops accepting requests once clients can go to other nodes, and resolves when those in flight are answered. */
  stop(): Promise<void>;
};

type ServicesContext = ServicePorts & {
  readonly host: Host;
  readonly router: Router;
  readonly config: ServicesConfig;
  readonly gate: SubjectGate;
};

const domainRootsOf = ({ jetstreamDomain: domain }: ServicesConfig): readonly string[] =>
  domain === undefined ? [] : [`$JS.${domain}.API`];

/** Waits for the cluster, starts the services and attaches them to the host. Resolves with undefined if stopped first. */
export async function startServices(
  host: Host,
  ports: ServicePorts,
  config: ServicesConfig,
): Promise<Services | undefined> {
  const { lanePlacer, bus } = ports;
  lanePlacer?.joinCluster({ bus, map: () => host.localMap.current });
  if (lanePlacer !== undefined) host.statusSources.push(lanePlacer);
  const router = await connectOwnRouter(host, ports, config);
  if (router === undefined) return undefined;
  host.transactionClient = router.primaryClient;
  const gate = new SubjectGate({
    ...ports,
    timers: host.coarseTimers,
    cluster: config.cluster,
    roots: [config.subjectPrefix, ...domainRootsOf(config)],
    nodeCount: () => host.localMap.current.nodes.length,
    hearsMajority: () =>
      !lacksMajority({ map: () => host.localMap.current, hasRecentContact: (node) => host.hasRecentContact(node) }),
    detectsConflicts: config.detectSubjectConflicts !== false,
  });
  host.muteAnnouncementsWhile(() => gate.withheldFor(config.subjectPrefix) !== undefined);
  await gate.decide(ports.stopping);
  host.statusSources.push(gate);
  const context = { ...ports, host, router, config, gate };
  const watches = startWatches(context);
  const leaf = ports.connectLeaf?.();
  if (leaf?.lane !== undefined) lanePlacer?.addLane('leaf', leaf.lane);
  const reception = createReception(context, leaf);
  const { service, jetStream } = startApis(context, watches, reception, leaf);
  if (lanePlacer !== undefined) lanePlacer.receivesOrderedWrites = () => jetStream()?.receivesOrderedWrites === true;
  host.statusSources.push({
    get status() {
      const unserved = [...reception.unserved, ...(jetStream()?.unserved() ?? [])];
      return unserved.length === 0 ? {} : { unserved };
    },
  });
  reception.start();
  gate.start((subject) => service.responder.isReplyAllowed(subject));
  host.onBucketsChanged = () => {
    watches.onMapChange();
    jetStream()?.onMap();
  };
  const mirrors = startMirrors(context, watches);
  return {
    router,
    watches,
    mirrors,
    gate,
    async stop() {
      const gateStopped = gate.stop();
      // A node that restarts within its process, for example to repair its state, must not go on serving.
      if (ports.stopping.aborted) await service.withdrawPasses();
      await reception.handOver();
      await Promise.all([service.stop(), jetStream()?.stop(), mirrors.stop(), gateStopped]);
      await leaf?.close();
    },
  };
}

/**
 * Connects the router that serves the public API. It reaches the shards led here without NATS. The Raft
 * groups are already running, so a node that starts in a network partition serves its peers as soon as they are
 * reachable. Resolves with undefined if the node must stop or restart first.
 */
function connectOwnRouter(
  { localChannel, localMap }: Host,
  { bus, clock, random, logger, stopping, restarting = stopping }: ServicePorts,
  config: ServicesConfig,
) {
  const options = { ...config.ownClient, cluster: config.cluster, clock, random, door: localChannel };
  const connect = async () => {
    checkServedLevel(localMap.current);
    return connectRouter(bus, options);
  };
  return retryUntilAvailable(connect, {
    clock,
    logger,
    stopSignal: AbortSignal.any([stopping, restarting]),
    dependencyName: 'the cluster',
    isPermanent: (error) => isRingraftError(error, 'CLOSED'),
    isExpected: ({ code }) => code !== 'DENIED',
  });
}

function startWatches({ config: { cluster, nodeId, watchCache }, bus, clock, host, router }: ServicesContext): Watches {
  const watches = new Watches({
    ...watchCache,
    bus,
    clock,
    cluster,
    nodeId,
    localSource: host.changeServer,
    map: host.shardLocations,
    replicas: host.watchedReplicas,
    otherSites: new OtherSiteTracker({ clock: host.clusterClock, client: router }),
    router,
  });
  return watches;
}

function createReception(context: ServicesContext, leaf: LeafPort | undefined): NodeReception {
  const { config, bus, lanePlacer, clock, logger, host, gate } = context;
  const { cluster, nodeId } = config;
  const reception = new NodeReception({
    bus,
    leaf,
    paths: lanePlacer,
    clock,
    logger,
    cluster,
    nodeId,
    map: () => host.localMap.current,
    timers: host.coarseTimers,
    hasRecentContact: (node) => host.hasRecentContact(node),
    leaderOf: (shard) => host.shardLocations.leaderOf(shard),
    hasStrays: () => host.hasStrays() || gate.isShared,
  });
  host.statusSources.push(reception);
  host.avoidLeadersOn((node) => reception.hasWithdrawn(node));
  return reception;
}

/** Starts the NATS API and, if it is configured, the JetStream-compatible API. Each begins when the gate lets it. */
function startApis(context: ServicesContext, watches: Watches, reception: Reception, leaf: LeafPort | undefined) {
  const { config, bus, clock, logger, host, router, tracer, gate } = context;
  const { cluster, nodeId, version, admission } = config;
  const service = startService(bus, router, {
    prefix: config.subjectPrefix,
    cluster,
    version,
    nodeId,
    clock: host.clusterClock,
    map: () => host.localMap.current,
    watches,
    reception,
    tracer,
    logger,
    gate,
    assumedTimeoutMs: config.limits?.assumedTimeoutMs,
    ...admission,
  });
  const { jetstreamDomain: domain, jetstreamDefault: isDefault, jetstreamManagesBuckets: managesBuckets } = config;
  const { responder } = service;
  host.counterSources.push(service.rangeReadAdmission, responder.requestCounts, responder);
  host.onCallReport((report) => responder.requestCounts.addReport(report));
  const { maxBytes } = admission?.limits ?? defaultLimits;
  host.statusSources.push({
    get status() {
      return leaf?.problem === undefined || !servesJetStream(config) ? {} : { leafProblem: leaf.problem };
    },
  });
  let jetStream: JetStreamApi | undefined;
  const beginJetStream = (): void => {
    jetStream = startJetStream(bus, router, {
      domain,
      isDefault,
      onOtherCluster: (otherCluster) => gate.reportDefaultSubjectsLeftTo(otherCluster),
      managesBuckets,
      responder,
      reception,
      logger,
      node: { nodeId, map: () => host.localMap.current },
      delivery: { leaf, watches, clock, cluster, maxBytes },
    });
    host.counterSources.push(jetStream);
  };
  const [domainRoot] = domainRootsOf(config);
  if (domainRoot !== undefined) gate.whenOpen(domainRoot, beginJetStream);
  else if (servesJetStream(config)) beginJetStream();
  const ownSubjects = [config.subjectPrefix, `_kv.${cluster}`, ...domainRootsOf(config)].map((root) => `${root}.>`);
  warnIfStreamsOverlap(bus, ownSubjects, { clock, logger });
  return { service, jetStream: () => jetStream };
}

function startMirrors(context: ServicesContext, { ordered }: Watches): MirrorSupervisor {
  const { clock, random, logger, host, router, connectRemote } = context;
  const { nodeId } = context.config;
  const mirrors = new MirrorSupervisor({
    clock,
    clusterClock: host.clusterClock,
    random,
    logger,
    nodeId,
    client: router,
    connect: connectRemote,
    map: () => host.localMap.current,
    leadsAt: (position) => host.shardLocations.leaderOf(host.shardLocations.shardAt(position)) === nodeId,
    tokenOperations: { combineTokens, highestRevision: highestTokenRevision, rewindToken },
    ordered,
    sites: {
      collectDots: async (signal) => host.siteTombstones?.waitUntilStable(signal),
      hasSeen: (token, bucket, events) =>
        tokenCoversDots(token, bucket, host.shardLocations.shards, events as SiteDots),
      dropTombstones: (bucketId, beforeMs) => host.siteTombstones?.dropTombstones(bucketId, beforeMs),
    },
  });
  host.mirrors = mirrors;
  return mirrors;
}
