/** A fake client over an in-memory map, and a way to run kvctl against it without a cluster or a process. */
import { PassThrough, Readable } from 'node:stream';
import { type Clock, RingraftError } from '../../../src/base/index.js';
import type { ChangePage } from '../../../src/client/connection/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type {
  Admin,
  BatchOperation,
  BatchResult,
  FindOptions,
  FoundItem,
  GetResult,
  Key,
  LookUpResult,
  PutResult,
  ScanItem,
  ScanOptions,
  Settled,
  TransactionRequest,
  TransactionResult,
  WriteOptions,
} from '../../../src/protocol/calls/index.js';
import type { Where } from '../../../src/protocol/indexes/index.js';
import type {
  ClusterMap,
  ClusterMapAnswer,
  ListedLeases,
  ManagerAnswer,
  ManagerRequest,
  MapBucket,
  NodeComparisons,
  NodeStatus,
  NodeTraffic,
} from '../../../src/protocol/wire/index.js';
import { loadCommands } from '../../../src/tools/cli/catalogue.js';
import { type CliDependencies, run } from '../../../src/tools/cli/index.js';
import type { LocalProcesses } from '../../../src/tools/local-cluster/index.js';
import type { Io } from '../../../src/tools/terminal/index.js';
import { stubClient, unused } from './stubs.js';

const bytes = (key: Key): Buffer => Buffer.from(key as string);
const keyName = (key: Key): string => bytes(key).toString('latin1');

export type RecordedCall = { readonly method: string; readonly bucket: string; readonly options: object };

type FakeEntry = { value: Buffer; revision: number; expiresAtMs?: number };

export class FakeClient implements DirectClient, Admin {
  /** It is its own `admin`, so that a test can replace any method in one place. */
  readonly admin: Admin = this;
  readonly entries = new Map<string, FakeEntry>();
  readonly calls: RecordedCall[] = [];
  /** When set, every operation fails with it. */
  failure: Error | undefined;
  closeCount = 0;
  /** The result of every transaction. */
  transactionResult: TransactionResult = { succeeded: true, results: [] };
  /** There is no cluster unless a test says what it looks like. */
  clusterMap: ClusterMapAnswer | undefined;
  /** Called for each status request. */
  statusOf: ((nodeId: string, shardId?: number) => NodeStatus) | undefined;
  private revision = 0;

  valueOf(key: Key): Buffer | undefined {
    return this.entries.get(keyName(key))?.value;
  }

  private recordCall(method: string, bucket: string, options: object = {}): void {
    this.calls.push({ method, bucket, options });
    if (this.failure !== undefined) throw this.failure;
  }

  history: DirectClient['history'] = unused;
  getdel: DirectClient['getdel'] = unused;
  grant: DirectClient['grant'] = unused;
  renew: DirectClient['renew'] = unused;
  revoke: DirectClient['revoke'] = unused;
  lease: DirectClient['lease'] = unused;
  add: DirectClient['add'] = unused;
  remove: DirectClient['remove'] = unused;
  contains: DirectClient['contains'] = unused;
  members: DirectClient['members'] = unused;
  edit: DirectClient['edit'] = unused;
  enable: DirectClient['enable'] = unused;
  disable: DirectClient['disable'] = unused;
  run: DirectClient['run'] = unused;
  getTogether: DirectClient['getTogether'] = unused;
  scanReplicas: DirectClient['scanReplicas'] = unused;
  restoreMany: DirectClient['restoreMany'] = unused;
  askForBackup: Admin['askForBackup'] = unused;
  askForRecovery: Admin['askForRecovery'] = unused;
  readonly ordered = stubClient().ordered;
  readonly paged: DirectClient['paged'] = {
    supportsPagedPuts: () => false,
    write: async (_bucket, { records, writeSingly }) => [...(await writeSingly([...records.keys()]))],
  };
  readonly maxPayloadBytes = 64 * 1024 * 1024;
  isConnected = (): boolean => true;
  readonly lifetimeFallback = () => undefined;
  readonly errorForRepeatedRequest = (_requestId: string | undefined, error: unknown) => error;

  async get(bucket: string, key: Key, options: object = {}): Promise<GetResult | undefined> {
    this.recordCall('get', bucket, options);
    const entry = this.entries.get(keyName(key));
    return entry === undefined ? undefined : { ...entry, consistency: 'linearizable' as const, maybeStale: false };
  }

  async put(bucket: string, key: Key, value: Key, options: WriteOptions = {}): Promise<PutResult> {
    this.recordCall('put', bucket, options);
    const entry = this.entries.get(keyName(key));
    const { ifAbsent, ifRevision, ifValue } = options;
    const conditionHolds =
      (ifAbsent !== true || entry === undefined) &&
      (ifRevision === undefined || (entry?.revision ?? 0) === ifRevision) &&
      (ifValue === undefined || entry?.value.equals(ifValue) === true);
    if (!conditionHolds)
      throw new RingraftError('CONFLICT', 'condition', { fields: { revision: entry?.revision ?? 0 } });
    this.entries.set(keyName(key), { value: bytes(value), revision: ++this.revision });
    return { revision: this.revision };
  }

  async delete(bucket: string, key: Key, options: WriteOptions = {}) {
    this.recordCall('delete', bucket, options);
    const found = this.entries.get(keyName(key));
    if (options.ifRevision !== undefined && found?.revision !== options.ifRevision) {
      throw new RingraftError('CONFLICT', 'condition', { fields: { revision: found?.revision ?? 0 } });
    }
    return { found: this.entries.delete(keyName(key)), revision: ++this.revision };
  }

  async lookUp(bucket: string, key: Key, options: object = {}): Promise<LookUpResult> {
    const item = await this.get(bucket, key, options);
    return { item, consistency: 'linearizable' as const, maybeStale: false };
  }

  async exists(bucket: string, key: Key, options: object = {}) {
    const entry = await this.get(bucket, key, options);
    if (entry === undefined) return undefined;
    const { value: _, ...metadata } = entry;
    return metadata;
  }

  async incr(bucket: string, key: Key, by = 1, options: WriteOptions = {}) {
    const value = this.valueOf(key)?.toString() ?? '0';
    const sum = /^-?\d+$/.test(value) ? Number(value) + by : Number.NaN;
    if (!Number.isSafeInteger(sum)) throw new RingraftError('BAD_REQUEST', 'the value is not a whole number');
    const { revision } = await this.put(bucket, key, String(sum), options);
    return { value: sum, revision };
  }

  async append(bucket: string, key: Key, value: Key, options: WriteOptions = {}) {
    const appendedValue = Buffer.concat([this.valueOf(key) ?? Buffer.alloc(0), bytes(value)]);
    const { revision } = await this.put(bucket, key, appendedValue, options);
    return { bytes: appendedValue.length, revision };
  }

  async touch(bucket: string, key: Key, ttlMs: number | undefined, options: WriteOptions = {}) {
    this.recordCall('touch', bucket, { ...options, ttlMs });
    return { found: this.entries.has(keyName(key)), revision: this.revision };
  }

  async count(bucket: string, options: ScanOptions = {}): Promise<number> {
    let keyCount = 0;
    for await (const _ of this.scan(bucket, options)) keyCount++;
    return keyCount;
  }

  /** Ignores the query and returns everything, in key order. */
  async *find(
    bucket: string,
    where: Where,
    { limit, onMore, after, ...options }: FindOptions = {},
  ): AsyncGenerator<FoundItem> {
    this.recordCall('find', bucket, { where, ...options, ...(after === undefined ? {} : { after }) });
    let count = 0;
    for await (const item of this.scan(bucket, { reverse: options.reverse === true })) {
      if (count++ === limit) {
        onMore?.('next');
        return;
      }
      yield item;
    }
  }

  async findCount(bucket: string, where: Where, options: FindOptions = {}): Promise<number> {
    let keyCount = 0;
    for await (const _ of this.find(bucket, where, options)) keyCount++;
    return keyCount;
  }

  async findRank(bucket: string, where: Where, key: Key, options: FindOptions = {}): Promise<number | undefined> {
    let rank = 0;
    for await (const item of this.find(bucket, where, options)) {
      if (item.key.equals(bytes(key))) return rank;
      rank++;
    }
    return undefined;
  }

  async getMany(bucket: string, keys: readonly Key[], options: object = {}): ReturnType<DirectClient['getMany']> {
    const outcomes = [];
    for (const key of keys) outcomes.push({ ok: true as const, result: await this.get(bucket, key, options) });
    return outcomes;
  }

  async deleteMany(bucket: string, keys: readonly Key[], options: WriteOptions = {}) {
    const outcomes = [];
    for (const key of keys) outcomes.push({ ok: true as const, result: await this.delete(bucket, key, options) });
    return outcomes;
  }

  async transact(bucket: string, request: TransactionRequest, options: object = {}): Promise<TransactionResult> {
    this.recordCall('transact', bucket, { request, options });
    return this.transactionResult;
  }

  async batch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]> {
    this.recordCall('batch', bucket);
    return operations.map((operation) => {
      if (operation.op === 'touch') {
        const entry = this.entries.get(keyName(operation.key));
        delete entry?.expiresAtMs;
        return { ok: true, result: { op: 'touch', result: { found: entry !== undefined, revision: this.revision } } };
      }
      if (operation.op !== 'put') throw new RangeError('kvctl has no mixed batches');
      const settled = this.putOne(operation.key, operation.value, operation.options ?? {});
      return settled.ok ? { ok: true, result: { op: 'put', result: settled.result } } : settled;
    });
  }

  async putMany(bucket: string, pairs: readonly (readonly [Key, Key])[], options: WriteOptions = {}) {
    this.recordCall('putMany', bucket, options);
    return pairs.map(([key, value]) => this.putOne(key, value, options));
  }

  private putOne(key: Key, value: Key, { ifAbsent, ttlMs }: WriteOptions): Settled<PutResult> {
    if (bytes(key).length > 100) return { ok: false, error: new RingraftError('TOO_LARGE', 'key too long') };
    if (bytes(key).length === 0) return { ok: false, error: new RingraftError('BAD_REQUEST', 'the key is empty') };
    if (ifAbsent === true && this.entries.has(keyName(key))) {
      return { ok: false, error: new RingraftError('CONFLICT', 'the key is there') };
    }
    const expiry = ttlMs === undefined ? {} : { expiresAtMs: Date.now() + ttlMs };
    this.entries.set(keyName(key), { value: bytes(value), revision: ++this.revision, ...expiry });
    return { ok: true, result: { revision: this.revision } };
  }

  async *scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    this.recordCall('scan', bucket, options);
    const prefix = options.prefix === undefined ? '' : keyName(options.prefix);
    const [from, to] = [options.gte, options.lt].map((bound) => (bound === undefined ? undefined : keyName(bound)));
    const isWithin = (key: string): boolean => (from === undefined || key >= from) && (to === undefined || key < to);
    const names = [...this.entries.keys()].filter((key) => key.startsWith(prefix) && isWithin(key)).sort();
    if (options.reverse === true) names.reverse();
    for (const key of names.slice(0, options.limit)) {
      const { value, revision, expiresAtMs } = this.entries.get(key) as FakeEntry;
      const item = {
        key: Buffer.from(key, 'latin1'),
        value: options.keysOnly === true ? Buffer.alloc(0) : value,
        revision,
      };
      yield options.withExpiry === true && expiresAtMs !== undefined ? { ...item, expiresAtMs } : item;
    }
  }

  async bucketNamed(name: string): Promise<MapBucket> {
    const bucket = this.clusterMap?.map.buckets.find((candidate) => candidate.name === name);
    if (bucket === undefined) throw new RingraftError('NOT_FOUND', `no bucket ${name}`);
    return bucket;
  }

  async map(): Promise<ClusterMapAnswer> {
    if (this.clusterMap === undefined) throw new RingraftError('UNREACHABLE', 'there is no cluster');
    return this.clusterMap;
  }

  async latestMap(): Promise<ClusterMap> {
    return (await this.map()).map;
  }

  async nodeStatus(nodeId: string, _timeoutMs?: number, shardId?: number): Promise<NodeStatus> {
    if (this.statusOf === undefined) throw new RingraftError('UNREACHABLE', 'there is no cluster');
    return this.statusOf(nodeId, shardId);
  }

  async leases(): Promise<ListedLeases> {
    return { leases: [], more: false };
  }

  async transferLeader(shardId: number, toNode: string): Promise<void> {
    this.recordCall('transferLeader', `${shardId}`, { toNode });
  }

  async rebuildReplica(shardId: number, nodeId: string): Promise<void> {
    this.recordCall('rebuildReplica', `${shardId}`, { nodeId });
  }

  /**
   * The replica comparisons that a node reports for the shards it leads. Requested comparisons are recorded in the
   * calls.
   */
  comparisonsOf: (
    nodeId: string,
    requestedShards: readonly number[],
    requestedLeaderlessShards: readonly number[],
  ) => NodeComparisons = () => ({ comparisons: [], underWay: [], leaderless: { comparisons: [], underWay: [] } });

  async comparisons(
    nodeId: string,
    _timeoutMs?: number,
    requestedShards: readonly number[] = [],
    requestedLeaderlessShards: readonly number[] = [],
  ): Promise<NodeComparisons> {
    if (requestedShards.length > 0) this.recordCall('compare', requestedShards.join(), { nodeId });
    if (requestedLeaderlessShards.length > 0)
      this.recordCall('compareLeaderless', requestedLeaderlessShards.join(), { nodeId });
    return this.comparisonsOf(nodeId, requestedShards, requestedLeaderlessShards);
  }

  hasSingleServer = false;

  trafficOf: (nodeId: string) => NodeTraffic = () => ({ seconds: 0, keys: [], tags: [], shards: [], slow: [] });

  inspectSource: Admin['inspectSource'] = async () => ({ source: null });

  async mapEpoch(): Promise<number> {
    return (await this.map()).map.epoch;
  }

  async traffic(nodeId: string): Promise<NodeTraffic> {
    this.recordCall('traffic', nodeId);
    return this.trafficOf(nodeId);
  }

  async metrics(nodeId: string): Promise<string> {
    this.recordCall('metrics', nodeId);
    return 'ringraft_up 1\n';
  }

  /** The manager's response. A RingraftError thrown here is a response as well. */
  onManage: (request: ManagerRequest) => ManagerAnswer | Promise<ManagerAnswer> = () => {
    throw new RingraftError('NO_LEADER', 'no manager');
  };

  async manage(request: ManagerRequest): Promise<ManagerAnswer> {
    this.recordCall('manage', request.op, request);
    return this.onManage(request);
  }

  async close(): Promise<void> {
    this.closeCount++;
  }
}

export type FakeRunResult = {
  readonly code: number;
  readonly out: Buffer;
  readonly err: string;
  readonly requests: Parameters<CliDependencies['connect']>[0][];
};

export type FakeRunOptions = {
  readonly onInterruptTimeoutDisabled?: () => void;
  readonly onConnect?: () => void;
  /** The changes that a watch receives before it waits for Ctrl-C. */
  readonly changes?: AsyncIterable<ChangePage>;
  readonly client?: FakeClient;
  readonly input?: readonly Uint8Array[];
  readonly env?: Record<string, string>;
  readonly isTTY?: boolean;
  /** Whether standard error is a terminal. */
  readonly errIsTTY?: boolean;
  /** Stands for Ctrl-C. */
  readonly signal?: AbortSignal;
  /** For commands that wait: a clock that advances as soon as they do. */
  readonly clock?: Clock;
  readonly processes?: LocalProcesses;
  /** Called when something is printed on standard output. */
  readonly onOutput?: () => void;
};

/**
 * A clock on which each wait advances virtual time in full but takes no real time. Everything that can happen meanwhile
 * does.
 */
export function fastForwardClock(): Clock {
  let nowMs = 0;
  return {
    nowMs: () => nowMs,
    wallMs: () => 1_700_000_000_000 + Math.floor(nowMs),
    after(delayMs, action) {
      const handle = setImmediate(() => {
        nowMs += delayMs;
        action();
      });
      return { cancel: () => clearImmediate(handle) };
    },
    defer: (action) => setImmediate(action),
  };
}

function collectingStream(isTTY: boolean): { stream: PassThrough & { isTTY: boolean }; read: () => Buffer } {
  const stream = Object.assign(new PassThrough(), { isTTY });
  const chunks: Buffer[] = [];
  stream.on('data', (chunk: Buffer) => chunks.push(chunk));
  return { stream, read: () => Buffer.concat(chunks) };
}

// Loading a command takes real time, which a virtual clock does not wait for: here all are loaded before any runs.
await loadCommands(undefined);

/** This server is never contacted, because the client is a fake. */
export const fakeServerEnv = { NATS_URL: 'nats://fake:1' };

/** Runs kvctl in this process; the environment names a server unless a test has its own. */
export async function kvctl(argv: readonly string[], options: FakeRunOptions = {}): Promise<FakeRunResult> {
  const { client = new FakeClient(), input = [], env = fakeServerEnv, isTTY = false, errIsTTY = false } = options;
  const out = collectingStream(isTTY);
  if (options.onOutput !== undefined) out.stream.on('data', options.onOutput);
  const err = collectingStream(errIsTTY);
  const requests: FakeRunResult['requests'] = [];
  const io: Io = {
    out: out.stream,
    err: err.stream,
    in: Readable.from(input),
    env,
    signal: options.signal ?? new AbortController().signal,
  };
  const code = await run(argv, io, {
    version: '9.9.9',
    disableInterruptTimeout: () => options.onInterruptTimeoutDisabled?.(),
    connect: async (request) => {
      requests.push(request);
      options.onConnect?.();
      return client;
    },
    openJetStream: () => Promise.reject(new Error('the fake has no JetStream stream')),
    readChanges: async function* (_request, watched, since, { signal }) {
      client.calls.push({ method: 'watch', bucket: watched.bucket, options: { ...watched, since } });
      yield* options.changes ?? [];
      await new Promise((_, reject) => {
        signal.addEventListener('abort', () => reject(signal.reason));
        if (signal.aborted) reject(signal.reason);
      });
    },
    ...(options.clock === undefined ? {} : { clock: options.clock }),
    ...(options.processes === undefined ? {} : { processes: options.processes }),
  });
  await new Promise((resolve) => setImmediate(resolve));
  return { code, out: out.read(), err: err.read().toString(), requests };
}
