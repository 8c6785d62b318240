/** Builds the components of a `Router`, in stages. Each stage uses only those before it. */
import { systemClock } from '../base/index.js';
import type { ClosableClock, ConnectOptions } from '../protocol/calls/index.js';
import type { BusRuntime, Inbox } from '../protocol/transport/index.js';
import { writerIdOfClient } from '../protocol/wire/index.js';
import { AdminRequests } from './admin-requests/admin-requests.js';
import { BucketNames } from './cluster-map/bucket-names.js';
import type { ManagerMap } from './cluster-map/manager-map.js';
import type { MapSource } from './cluster-map/map-source.js';
import { MapWaits } from './cluster-map/map-waits.js';
import type { RoutingTable } from './cluster-map/routing-table.js';
import { KeyCalls } from './key-calls.js';
import { LinkBacklog } from './links/link-backlog.js';
import { NodeReachability } from './links/node-reachability.js';
import { OrderedCalls } from './ordered-buckets/ordered-calls.js';
import { OperationPipeline } from './pipeline/operation-pipeline.js';
import { newClientId } from './pipeline/sequence-window.js';
import { ReadRouter } from './reads/read-router.js';
import { ReplicaReads, replicaTokenPrefix } from './reads/replica-reads.js';
import { SeenIndexes } from './reads/seen-indexes.js';
import { BucketScans, type BucketScansDeps } from './scans/bucket-scans.js';
import { Snapshots } from './scans/snapshots.js';
import type { SubmitOperation } from './transactions/steps.js';
import type { UniqueWrites } from './unique/writes.js';
import { BulkOperations, type BulkOperationsDeps } from './writes/bulk-operations.js';
import { OldValueWrites } from './writes/old-value-writes.js';
import { createRestoreMethods, PagedWrites } from './writes/paged-writes.js';

/** What `connectRouting` creates before the router itself. */
export type RoutingDeps = Pick<BusRuntime, 'bus' | 'random'> & {
  readonly inbox: Inbox;
  readonly maps: MapSource;
  /** @internal */
  readonly managerMap: ManagerMap;
  readonly routes: RoutingTable;
  readonly clock: ClosableClock;
};

/** What every stage is given. The functions reach into the router, and must not be called before it is complete. */
export type WiringContext = {
  readonly deps: RoutingDeps;
  readonly options: ConnectOptions;
  readonly timeoutMs: number;
  /** Throws CLOSED once the router is closed. */
  readonly checkOpen: () => void;
  /** Like `checkOpen`, for the start of a call. It throws as soon as the router's client begins to close. */
  readonly checkAccepting: () => void;
  readonly isClosed: () => boolean;
  readonly onMapDoubted: () => void;
  readonly onMapOutdated: () => void;
  readonly uniqueWrites: () => UniqueWrites;
};

export type Senders = ReturnType<typeof buildSenders>;
export type KeyCallComponents = ReturnType<typeof buildKeyCallComponents>;

/** The components that send requests to nodes, and what they know of buckets and links. */
export function buildSenders({
  deps,
  options,
  timeoutMs,
  checkOpen,
  checkAccepting,
  onMapDoubted: onMapMaybeStale,
  onMapOutdated,
}: WiringContext) {
  const { bus, inbox, maps, managerMap, routes, clock, random } = deps;
  const { cluster, door: localChannel, node } = options;
  const buckets = new BucketNames({ cluster, maps, managerMap, routes, clock, timeoutMs, checkOpen });
  const clientId = newClientId(random);
  const writer = writerIdOfClient(clientId);
  const newIdentity = (): string => newClientId(random);
  const oldValues = new OldValueWrites({ maxPayloadBytes: () => bus.maxPayloadBytes, newIdentity });
  const seenIndexes = new SeenIndexes();
  const reachability = new NodeReachability({ bus, clock, routes, localNodeId: localChannel?.nodeId });
  const backlog = new LinkBacklog(bus, clock);
  const senderDeps = { ...deps, clientId, localChannel, seenIndexes, backlog, onMapMaybeStale, onMapOutdated };
  const pipeline = new OperationPipeline({
    ...senderDeps,
    // It cancels its own timers, so the hot path need not track them.
    clock: options.clock ?? systemClock,
    node,
    reachability,
    nearestFor: ({ operation }, route) => replicaReads.nearestFor(operation, route),
  });
  const admin = new AdminRequests({ ...deps, cluster, clientId, timeoutMs, checkOpen: checkAccepting });
  const replicaReads = new ReplicaReads({ ...senderDeps, replySubject: (token) => inbox.subjectOf(token) });
  return {
    buckets,
    writer,
    newIdentity,
    oldValues,
    seenIndexes,
    reachability,
    backlog,
    pipeline,
    admin,
    replicaReads,
  };
}

/** The path of a call on one key, from the choice of its route to a sender. */
export function buildKeyCallComponents(context: WiringContext, senders: Senders) {
  const { deps, options, checkOpen, isClosed, uniqueWrites } = context;
  const { routes, clock } = deps;
  const { buckets, oldValues, pipeline, replicaReads, writer } = senders;
  const submitToLeader: SubmitOperation = (operation, timeoutMs, scope) =>
    keyCalls.submitStep(operation, timeoutMs, scope);
  const mapWaits = new MapWaits({ ...deps, buckets, isClosed });
  const keyCalls: KeyCalls = new KeyCalls({
    ...deps,
    mapWaits,
    pipeline,
    oldValues,
    writer,
    traceparent: options.traceparent,
    reads: new ReadRouter({ clock, routes, replicaReads, submitToLeader }),
    uniqueWrites,
    checkOpen,
  });
  return { buckets, pipeline, submitToLeader, mapWaits, keyCalls };
}

/** The writes of many keys at once, for imports, restores and mirrors. */
export function buildBulkWrites(
  { deps, options: { traceparent }, timeoutMs, checkOpen }: WiringContext,
  { buckets, submitToLeader }: KeyCallComponents,
  submit: BulkOperationsDeps['submit'],
) {
  const { bus, routes } = deps;
  const bulkOperations = new BulkOperations({ buckets, timeoutMs, traceparent, checkOpen, submit });
  const paged = new PagedWrites({ bus, routes, buckets, bulkOperations });
  const restoreMethods = createRestoreMethods(bulkOperations, paged);
  const ordered = new OrderedCalls({ ...deps, bulkOperations, submit: submitToLeader, timeoutMs });
  return { paged, ordered, ...restoreMethods };
}

export function buildScans(
  { deps, options: { cluster }, timeoutMs, onMapDoubted, checkAccepting: checkOpen }: WiringContext,
  { admin, backlog, buckets, reachability }: Senders,
  client: Pick<BucketScansDeps, 'capture' | 'reporter'>,
) {
  const onPageRefused = (): void => {
    onMapDoubted();
    void deps.bus.placer?.review();
  };
  const scanDeps = { ...deps, buckets, onMapDoubted: onPageRefused };
  const snapshots = new Snapshots({ ...scanDeps, ask: (...args) => admin.scanSnapshot(...args) });
  const scans = new BucketScans({
    ...scanDeps,
    ...client,
    checkOpen,
    backlog,
    cluster,
    timeoutMs,
    reachability,
    snapshots,
  });
  return { snapshots, scans };
}

/** Passes responses and reconnections on to the senders. */
export function listenForResults({ deps, isClosed }: WiringContext, { pipeline, replicaReads }: Senders): void {
  deps.inbox.handleResults((token, message) => {
    if (token.startsWith(replicaTokenPrefix)) replicaReads.onMessage(token, message);
    else pipeline.onMessage(token, message);
  });
  deps.bus.onConnectionChange((lane, connected) => {
    if (lane === 'client' && connected && !isClosed()) pipeline.onConnected();
  });
}
