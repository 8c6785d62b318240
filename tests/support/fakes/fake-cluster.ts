/**
 * Fake nodes as a client sees them, without consensus. They share one store, know the leaders, remember the outcome of
 * every (client, sequence) per shard as real nodes do, and let a test's script decide the fate of single operations.
 */
import {
  type Clock,
  type ErrorCode,
  emptyBytes,
  type NodeId,
  newestFeatureLevel,
  nodeId,
  type ShardId,
  shardId,
} from '../../../src/base/index.js';
import { arcIndexAt, equalArcs, ringHash } from '../../../src/protocol/ring/index.js';
import type { BusSubscription, LocalChannel } from '../../../src/protocol/transport/index.js';
import {
  type AdminRequest,
  type AdminResponse,
  adminSubject,
  blankResult,
  type ClusterMap,
  ConditionKind,
  ConsistencyLevel,
  codeNumber,
  decodeOperationBatch,
  decodeScanRequest,
  encodeResultBatch,
  encodeScanPage,
  type MapShard,
  managerSubject,
  mapSubject,
  nodeOperationsSubject,
  type Operation,
  type OperationBatch,
  OperationKind,
  type OperationResult,
  queueGroup,
  type ResultBatch,
  type ScanPair,
  scanSubject,
} from '../../../src/protocol/wire/index.js';
import { aClusterMap, aMapShard } from '../builders/maps.js';
import { aNode } from '../builders/statuses.js';
import { wallStartMs } from '../virtual-clock.js';
import type { LocalBus } from './local-bus.js';

export type ReceivedBatch = { readonly node: NodeId; readonly batch: OperationBatch };
/**
 * undefined: serve the operation; a result: respond with it; 'lost': never respond; 'unanswered': execute it and lose
 * the response.
 */
export type ScriptVerdict = OperationResult | 'lost' | 'unanswered' | undefined;
type FakeSession = { ackedBelow: number; readonly outcomes: Map<number, OperationResult> };

export const result = (requestId: number, fields: Partial<OperationResult> = {}): OperationResult => ({
  ...blankResult(),
  requestId,
  servedLevel: ConsistencyLevel.Linearizable,
  ...fields,
});

export const refusal = (requestId: number, code: ErrorCode, fields: Partial<OperationResult> = {}): OperationResult =>
  result(requestId, { code: codeNumber(code), ...fields });

/** The key's value after the operation, and the number that the operation returns. */
function valueAfter({ kind, value }: Operation, previous: Buffer | undefined): { value: Buffer; number: number } {
  switch (kind) {
    case OperationKind.Increment: {
      const sum = Number(previous?.toString() ?? '0') + Number(value);
      return { value: Buffer.from(String(sum)), number: sum };
    }
    case OperationKind.Append: {
      const appendedValue = Buffer.concat([previous ?? emptyBytes, value]);
      return { value: appendedValue, number: appendedValue.length };
    }
    case OperationKind.Touch:
      return { value: previous ?? emptyBytes, number: 0 };
    default:
      return { value: Buffer.from(value), number: 0 };
  }
}

/** Fills a page as a node does: whole pairs up to `maxBytes`, and at least one. */
function fittingPrefix(pairs: ScanPair[], maxBytes: number): ScanPair[] {
  const pairOverheadBytes = 24;
  let bytes = 0;
  const end = pairs.findIndex(({ key, value }) => {
    bytes += key.length + value.length + pairOverheadBytes;
    return bytes > maxBytes;
  });
  return end < 0 ? pairs : pairs.slice(0, Math.max(1, end));
}

const buckets = [
  { id: 1, name: 'default' },
  { id: 2, name: 'cities' },
] as unknown as ClusterMap['buckets'];

export class FakeCluster {
  readonly nodes: readonly NodeId[];
  /** A test may put a newer one in its place. */
  map: ClusterMap;
  /** By shard position. */
  readonly leaders: (NodeId | null)[];
  readonly batches: ReceivedBatch[] = [];
  /** Writes that took effect, `client:sequence`, in order. */
  readonly appliedWrites: string[] = [];
  readonly data = new Map<string, ScanPair>();
  /** The expiry time of each stored key. The nodes' own clocks stand still. */
  readonly expiries = new Map<string, number>();
  script: (operation: Operation, node: NodeId) => ScriptVerdict = () => undefined;
  /** The maximum number of pairs in one page of a scan. */
  scanPagePairs = 1000;
  /** The maximum number of keys that one page examines, of any shard. */
  scanPageEntries = Number.POSITIVE_INFINITY;
  /** Other keys are examined and skipped, as expired ones are. */
  isVisibleInScans: (key: Buffer) => boolean = () => true;
  scanRequests = 0;
  /** Whether nodes also serve scans of shards that they do not lead, as followers in contact with the leader do. */
  servesReplicas = false;
  mapRequests = 0;
  isManagerSilent = false;
  /** The requested rebuilds, as `shard on node`. */
  readonly rebuilds: string[] = [];
  /** The error with which a leader refuses a leadership transfer. */
  transferRefusal: ErrorCode | undefined;
  private revision = 0;
  private arcStarts: readonly number[];
  private readonly sessions = new Map<string, FakeSession>();
  private readonly subscriptions = new Map<NodeId, BusSubscription[]>();

  constructor(
    private readonly bus: LocalBus,
    options: { readonly nodes?: number; readonly shards?: number } = {},
  ) {
    this.nodes = Array.from({ length: options.nodes ?? 3 }, (_, at) => nodeId(`n${at + 1}`));
    const arcs = equalArcs(options.shards ?? 4);
    this.arcStarts = arcs.map(({ start }) => start);
    this.map = aClusterMap(
      this.nodes,
      arcs.map(({ shardId: id, start, end }) => aMapShard({ id, arcStart: start, arcEnd: end }, this.nodes)),
      { buckets, level: newestFeatureLevel },
    );
    this.leaders = arcs.map((_, at) => this.nodes[at % this.nodes.length] as NodeId);
    for (const node of this.nodes) this.start(node);
  }

  /** All shards are led by this node. */
  leadAll(node: NodeId | null): void {
    this.leaders.fill(node);
  }

  shardAt(key: Buffer): number {
    return arcIndexAt(this.arcStarts, ringHash(key));
  }

  /** Splits the shard at position `at`. The upper half of its arc goes to a new shard, which inherits the sessions. */
  splitShard(at: number): void {
    const { shards, epoch } = this.map;
    const lowerShard = shards[at] as MapShard;
    const middle = (lowerShard.arcStart + lowerShard.arcEnd) / 2;
    const upperShard = { ...lowerShard, id: shardId(shards.length + 1), arcStart: middle };
    this.map = {
      ...this.map,
      epoch: epoch + 1,
      shards: shards.toSpliced(at, 1, { ...lowerShard, arcEnd: middle }, upperShard),
    };
    this.arcStarts = this.map.shards.map(({ arcStart }) => arcStart);
    this.leaders.splice(at, 0, this.leaders[at] as NodeId | null);
    for (const [name, { ackedBelow, outcomes }] of [...this.sessions]) {
      const [id, client] = name.split(/:(.*)/s);
      if (id === String(lowerShard.id))
        this.sessions.set(`${upperShard.id}:${client}`, { ackedBelow, outcomes: new Map(outcomes) });
    }
  }

  start(node: NodeId): void {
    const { bus } = this;
    const { cluster } = this.map;
    this.subscriptions.set(node, [
      bus.subscribe('client', nodeOperationsSubject(cluster, node), ({ payload, replyTo }) => {
        if (replyTo === undefined) return;
        this.serve(node, decodeOperationBatch(payload), (results) =>
          bus.publish('client', replyTo, encodeResultBatch(results)),
        );
      }),
      bus.subscribe('client', scanSubject(cluster, node), ({ payload, replyTo }) => {
        if (replyTo !== undefined) this.scan(node, payload, replyTo);
      }),
      bus.subscribe('client', adminSubject(cluster, node), ({ payload, replyTo }) => {
        const response = this.administer(node, JSON.parse(payload.toString()) as AdminRequest);
        if (replyTo !== undefined) bus.publish('client', replyTo, Buffer.from(JSON.stringify(response)));
      }),
      bus.subscribe(
        'client',
        mapSubject(cluster),
        ({ replyTo }) => {
          // A client's report of its calls has the same subject, and expects no response.
          if (replyTo === undefined) return;
          this.mapRequests++;
          const response = { map: this.map, leaders: this.leaders };
          bus.publish('client', replyTo, Buffer.from(JSON.stringify(response)));
        },
        { queue: queueGroup },
      ),
      // Any running node stands in for the manager, which has only its map.
      bus.subscribe(
        'client',
        managerSubject(cluster),
        ({ payload, replyTo }) => {
          if (replyTo !== undefined && !this.isManagerSilent && JSON.parse(payload.toString()).op === 'map')
            bus.publish('client', replyTo, Buffer.from(JSON.stringify({ map: this.map })));
        },
        { queue: queueGroup },
      ),
    ]);
  }

  stop(node: NodeId): void {
    for (const subscription of this.subscriptions.get(node) ?? []) subscription.unsubscribe();
    this.subscriptions.delete(node);
  }

  /** The channel to a node in the client's process. It is open while the node runs. */
  localChannelOf(nodeId: NodeId, clock: Pick<Clock, 'defer'>): LocalChannel {
    const isRunning = (): boolean => this.subscriptions.has(nodeId);
    return {
      nodeId,
      get isOpen() {
        return isRunning();
      },
      // A stopped node does not respond.
      take: (batch, onResults) => {
        if (isRunning()) this.serve(nodeId, batch, (results) => clock.defer(() => onResults(results)));
      },
    };
  }

  private serve(node: NodeId, batch: OperationBatch, onResults: (results: ResultBatch) => void): void {
    this.batches.push({ node, batch });
    const results: OperationResult[] = [];
    for (const operation of batch.operations) {
      const verdict = this.script(operation, node);
      if (verdict === 'lost') continue;
      const response = typeof verdict === 'object' ? verdict : this.execute(node, operation, batch);
      if (verdict !== 'unanswered') results.push(response);
    }
    const respond = (batchResults: OperationResult[]): void =>
      onResults({ results: batchResults, mapEpoch: this.map.epoch });
    const bytes = results.reduce((sum, { value }) => sum + value.length + 100, 0);
    if (bytes > this.bus.maxPayloadBytes) for (const singleResult of results) respond([singleResult]);
    else if (results.length > 0) respond(results);
  }

  private execute(node: NodeId, operation: Operation, batch: OperationBatch): OperationResult {
    const { requestId } = operation;
    const shard = this.shardAt(operation.key);
    const leader = this.leaders[shard];
    if (leader !== node) return refusal(requestId, 'NOT_LEADER', { leaderHint: leader ?? '' });
    if (operation.kind === OperationKind.Get || operation.kind === OperationKind.Exists) return this.read(operation);
    // These nodes enforce no order of calls, and decide no transactions.
    if (operation.kind === OperationKind.FenceKey || operation.kind === OperationKind.Decision)
      return result(requestId);
    const ownClientId = operation.clientId.toString('latin1');
    const session = this.session(
      `${this.map.shards[shard]?.id}:${ownClientId || batch.clientId}`,
      ownClientId === '' ? batch.ackedBelow : 0,
    );
    const storedOutcome = session.outcomes.get(operation.sequence);
    if (operation.sequence < session.ackedBelow) return refusal(requestId, 'SESSION_EXPIRED');
    const outcome = storedOutcome ?? this.applyLogged(operation, batch.clientId);
    session.outcomes.set(operation.sequence, outcome);
    return { ...outcome, requestId };
  }

  private session(name: string, ackedBelow: number): FakeSession {
    const session = this.sessions.get(name) ?? { ackedBelow: 0, outcomes: new Map() };
    this.sessions.set(name, session);
    session.ackedBelow = Math.max(session.ackedBelow, ackedBelow);
    for (const sequence of session.outcomes.keys()) if (sequence < ackedBelow) session.outcomes.delete(sequence);
    return session;
  }

  private storageKeyOf({ bucketId, key }: { readonly bucketId: number; readonly key: Buffer }): string {
    return `${bucketId}/${key.toString('latin1')}`;
  }

  private read(operation: Operation): OperationResult {
    const pair = this.data.get(this.storageKeyOf(operation));
    if (pair === undefined) return result(operation.requestId);
    const servedLevel = operation.level || ConsistencyLevel.Linearizable;
    const expiresAtMs = this.expiries.get(this.storageKeyOf(operation)) ?? 0;
    const value = operation.kind === OperationKind.Exists ? emptyBytes : pair.value;
    return result(operation.requestId, { found: true, value, revision: pair.revision, servedLevel, expiresAtMs });
  }

  private applyLogged(operation: Operation, clientId: string): OperationResult {
    switch (operation.kind) {
      case OperationKind.LoggedGet:
        return this.read({ ...operation, kind: OperationKind.Get });
      case OperationKind.LoggedExists:
        return this.read({ ...operation, kind: OperationKind.Exists });
      default:
        return this.apply(operation, clientId);
    }
  }

  private apply(operation: Operation, clientId: string): OperationResult {
    const storageKey = this.storageKeyOf(operation);
    const previous = this.data.get(storageKey);
    const { requestId, condition } = operation;
    const conditionHolds =
      condition === ConditionKind.None ||
      (condition === ConditionKind.Absent && previous === undefined) ||
      (condition === ConditionKind.Revision && previous?.revision === operation.expectedRevision) ||
      (condition === ConditionKind.Value && previous?.value.equals(operation.expectedValue) === true);
    this.appliedWrites.push(`${Buffer.from(clientId, 'latin1').toString('hex')}:${operation.sequence}`);
    if (!conditionHolds) return refusal(requestId, 'CONFLICT', { revision: previous?.revision ?? 0 });
    const needsKey = operation.kind === OperationKind.Delete || operation.kind === OperationKind.Touch;
    if (needsKey && previous === undefined) return result(requestId);
    const { value, number } = valueAfter(operation, previous?.value);
    if (Number.isNaN(number)) return refusal(requestId, 'BAD_REQUEST', { message: 'not a whole number' });
    const hasGrownTooMuch = operation.kind === OperationKind.Append && value.length > this.bus.maxPayloadBytes - 200;
    if (hasGrownTooMuch) return refusal(requestId, 'TOO_LARGE');
    const { maxOldValueBytes } = operation;
    if (maxOldValueBytes > 0 && (previous?.value.length ?? 0) > maxOldValueBytes)
      return refusal(requestId, 'TOO_LARGE');
    const revision = ++this.revision;
    this.data.delete(storageKey);
    const oldValueFields =
      maxOldValueBytes > 0 ? { found: previous !== undefined, value: previous?.value ?? emptyBytes } : { found: true };
    if (operation.kind === OperationKind.Delete) return result(requestId, { ...oldValueFields, revision });
    const keepsExpiry = operation.kind === OperationKind.Increment || operation.kind === OperationKind.Append;
    if (operation.ttlMs > 0) this.expiries.set(storageKey, wallStartMs + operation.ttlMs);
    else if (!keepsExpiry) this.expiries.delete(storageKey);
    const expiresAtMs = this.expiries.get(storageKey) ?? 0;
    this.data.set(storageKey, { key: Buffer.from(operation.key), value, revision, expiresAtMs });
    return result(requestId, { ...oldValueFields, revision, number });
  }

  private scan(node: NodeId, payload: Buffer, replyTo: string): void {
    this.scanRequests++;
    const request = decodeScanRequest(payload);
    const ledShards = new Set<ShardId>();
    const notLed: number[] = [];
    for (const shard of request.shards) {
      const at = this.map.shards.findIndex(({ id }) => id === shard);
      if (this.leaders[at] === node || this.servesReplicas) ledShards.add(shardId(shard));
      else notLed.push(shard);
    }
    const pairsInRange = [...this.data.entries()]
      .filter(([storageKey]) => storageKey.startsWith(`${request.bucketId}/`))
      .map(([, pair]) => pair)
      .filter(({ key }) => Buffer.compare(key, request.gte) >= 0)
      .filter(({ key }) => request.lt.length === 0 || Buffer.compare(key, request.lt) < 0)
      .sort((a, b) => (request.reverse ? Buffer.compare(b.key, a.key) : Buffer.compare(a.key, b.key)));
    const examinedPairs = pairsInRange.slice(0, this.scanPageEntries);
    const visiblePairs = examinedPairs.filter(
      ({ key }) => this.isVisibleInScans(key) && ledShards.has(this.map.shards[this.shardAt(key)]?.id as ShardId),
    );
    const maxPageBytes = this.bus.maxPayloadBytes - 1024;
    const maxBytes = request.maxBytes > 0 ? Math.min(request.maxBytes, maxPageBytes) : maxPageBytes;
    const pairs = fittingPrefix(visiblePairs.slice(0, Math.min(request.limit, this.scanPagePairs)), maxBytes);
    const isFull = visiblePairs.length > pairs.length;
    const more = isFull || pairsInRange.length > examinedPairs.length;
    const page = {
      code: 0,
      message: '',
      pairs: pairs.map((pair) => ({
        ...pair,
        ...(request.keysOnly ? { value: emptyBytes, beside: null } : {}),
      })),
      more,
      resumeAfter: more ? ((isFull ? pairs : examinedPairs).at(-1)?.key ?? emptyBytes) : emptyBytes,
      notLed,
      tellsExpiry: true,
    };
    this.bus.publish('client', replyTo, encodeScanPage(page));
  }

  private administer(node: NodeId, request: AdminRequest): AdminResponse {
    switch (request.op) {
      case 'metrics':
        return { metrics: `ringraft_node{node="${node}"} 1\n` };
      case 'transferLeader': {
        const at = this.map.shards.findIndex(({ id }) => id === request.shardId);
        if (this.leaders[at] !== node) {
          return { error: { code: 'NOT_LEADER', message: 'another node leads', happened: 'no' } };
        }
        if (this.transferRefusal !== undefined) {
          return { error: { code: this.transferRefusal, message: 'not now', happened: 'no' } };
        }
        this.leaders[at] = nodeId(request.to);
        return { done: true };
      }
      case 'rebuildReplica':
        this.rebuilds.push(`${request.shardId} on ${node}`);
        return { done: true };
      case 'status':
        return { status: this.status(node) };
      default:
        return { error: { code: 'BAD_REQUEST', message: 'not here', happened: 'no' } };
    }
  }

  private status(node: NodeId): Extract<AdminResponse, { status: unknown }>['status'] {
    const shards = this.map.shards.map(({ id }, at) => ({
      shardId: id,
      replicaId: 1 as never,
      role: this.leaders[at] === node ? ('leader' as const) : ('follower' as const),
      leaderNode: this.leaders[at] ?? null,
      term: 1,
      firstIndex: 1,
      lastIndex: 1,
      commitIndex: 1,
      appliedIndex: 1,
      lagEntries: null,
      damage: null,
    }));
    return aNode(node, shards);
  }
}
