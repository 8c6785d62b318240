/**
 * An in-memory store that behaves like the real one towards clients, with delays on a virtual clock: it is
 * linearizable, deduplicates by request id, and loses some responses. Each injected bug occasionally
 * breaks exactly one guarantee.
 */
import {
  bucketId,
  type Clock,
  nodeId,
  pause,
  type Random,
  RingraftError,
  randomBetween,
} from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type {
  Consistency,
  GetResult,
  Key,
  LookUpResult,
  ReadOptions,
  ScanItem,
  TransactionOptions,
  TransactionRequest,
  TransactionResult,
  TransactionWork,
  WriteOptions,
} from '../../../src/protocol/calls/index.js';
import { equalArcs } from '../../../src/protocol/ring/index.js';
import { aBucket, aClusterMap, aMapShard } from '../builders/maps.js';
import { stubClient } from '../fakes/stubs.js';

const storeBugs = [
  /** A strong read shows an earlier value. */
  'staleRead',
  /** A write is acknowledged but not applied. */
  'lostWrite',
  /** An increment or an append is applied twice. */
  'doubleApply',
  /** The response stored for a request id is forgotten. */
  'forgottenRequest',
  /** A write that is reported as not applied is applied. */
  'failedYetDone',
  /** A client's read at `one` shows an earlier value than it has seen. */
  'sessionBack',
  /** A compare-and-swap is applied although its condition does not hold. */
  'blindSwap',
  /** The tokens of a list change places. */
  'reordered',
  /** A call does not wait for its client's earlier calls on the key. */
  'overtaking',
  /** Money vanishes. */
  'leakingBank',
  /** An old key loses its value. */
  'forgottenKey',
  /** A read claims to be fresher than it is. */
  'wrongAge',
  /** A part of a transaction is not applied. */
  'halfTransaction',
  /** A watcher misses a change. */
  'silentChange',
  /** A watcher receives an earlier value after the current one. */
  'changeBack',
  /** A lock has two holders. */
  'sharedLock',
  /** A lock is granted with a smaller fencing token than before. */
  'numberBack',
  /** A lease expires although it is renewed. */
  'leaseCutShort',
  /** A free lock is never granted. */
  'stuckLock',
] as const;
export type StoreBug = (typeof storeBugs)[number];

type ChaosVersion = {
  readonly value: Buffer | undefined;
  readonly revision: number;
  readonly atMs: number;
  /** Whether the key's TTL expired. */
  readonly isExpired?: boolean;
};

export type ChaosStoreOptions = {
  readonly clock: Clock;
  readonly random: Random;
  readonly bug?: StoreBug | undefined;
  /** The percentage of eligible operations that the fault affects. */
  readonly bugPercent?: number;
};

const latencyMs = [1, 12] as const;
/** The maximum staleness of a read at `one`. */
const maxAgeMs = 60;

export class ChaosStore {
  /** All versions of each key, oldest first. */
  private readonly keys = new Map<string, ChaosVersion[]>();
  /** Every change, in order. */
  readonly changes: { readonly key: string; readonly version: ChaosVersion }[] = [];
  private readonly outcomesByRequestId = new Map<string, () => unknown>();
  private revision = 0;
  /** Hosts whose calls get no response. Half of their writes are applied anyway. */
  readonly silentHosts = new Set<string>();
  /** While it is false, no write gets a response. */
  acceptsWrites = true;
  /** How many calls have had to wait for an earlier call on their key. */
  queuedCalls = 0;
  triggeredBugs = 0;

  constructor(private readonly options: ChaosStoreOptions) {}

  get clock(): Clock {
    return this.options.clock;
  }

  private randomInRange(min: number, max: number): number {
    return randomBetween(this.options.random, min, max);
  }

  triggersBug(bug: StoreBug): boolean {
    if (this.options.bug !== bug || this.randomInRange(1, 100) > (this.options.bugPercent ?? 5)) return false;
    this.triggeredBugs++;
    return true;
  }

  versionsOf(key: string): readonly ChaosVersion[] {
    return this.keys.get(key) ?? [];
  }

  private currentVersion(key: string): ChaosVersion {
    return this.versionsOf(key).at(-1) ?? { value: undefined, revision: 0, atMs: 0 };
  }

  set(key: string, value: Buffer | undefined, isExpired = false): number {
    const versions = this.keys.get(key) ?? [];
    this.keys.set(key, versions);
    const version = { value, revision: ++this.revision, atMs: this.clock.nowMs(), isExpired };
    versions.push(version);
    this.changes.push({ key, version });
    return this.revision;
  }

  /** The current entries whose keys have the prefix. */
  entries(prefix: string): readonly { readonly key: string; readonly version: ChaosVersion }[] {
    const keys = [...this.keys.keys()].filter((key) => key.startsWith(prefix));
    return keys
      .map((key) => ({ key, version: this.currentVersion(key) }))
      .filter(({ version }) => version.value !== undefined);
  }

  /** The state before the present one. */
  private previousVersion(key: string): ChaosVersion {
    return this.versionsOf(key).at(-2) ?? { value: undefined, revision: 0, atMs: 0 };
  }

  /** Simulates a round trip. The operation takes effect between the request and the response. */
  async serve<T>(host: string, isWrite: boolean, timeoutMs: number, apply: () => T): Promise<T> {
    await pause(this.clock, this.randomInRange(...latencyMs));
    if (this.silentHosts.has(host) || (isWrite && !this.acceptsWrites)) {
      if (isWrite && this.randomInRange(0, 1) === 0) apply();
      await pause(this.clock, timeoutMs);
      throw new RingraftError('TIMEOUT', 'no answer', { happened: isWrite ? 'unknown' : 'no' });
    }
    const result = apply();
    await pause(this.clock, this.randomInRange(...latencyMs));
    return result;
  }

  /** A retry with the same request id gets the first response. */
  deduplicate<T>(requestId: string | undefined, apply: () => T): T {
    if (requestId === undefined) return apply();
    const storedOutcome = this.outcomesByRequestId.get(requestId);
    if (storedOutcome !== undefined && !this.triggersBug('forgottenRequest')) return storedOutcome() as T;
    let outcome: () => T;
    try {
      const result = apply();
      outcome = () => result;
    } catch (error) {
      outcome = () => {
        throw error;
      };
    }
    this.outcomesByRequestId.set(requestId, outcome);
    return outcome();
  }

  read(key: string, level: Consistency, seenRevision: number): LookUpResult {
    if (level === 'one') return this.readAtLevelOne(key, seenRevision);
    const version = this.triggersBug('staleRead') ? this.previousVersion(key) : this.currentVersion(key);
    const isOld = this.triggersBug('forgottenKey') && this.clock.nowMs() - version.atMs > 15_000;
    return lookUpResultOf(isOld ? { ...version, value: undefined, revision: 0 } : version, level, false);
  }

  private readAtLevelOne(key: string, seenRevision: number): LookUpResult {
    const ageMs = this.randomInRange(1, maxAgeMs);
    if (this.triggersBug('sessionBack')) return lookUpResultOf(this.previousVersion(key), 'one', true);
    const atMs = this.clock.nowMs() - ageMs;
    const versionAtTime = this.versionsOf(key).findLast((version) => version.atMs <= atMs);
    const version = versionAtTime ?? { value: undefined, revision: 0, atMs: 0 };
    if (this.triggersBug('wrongAge'))
      return { ...lookUpResultOf(this.versionsOf(key)[0] ?? version, 'one', true), stalenessMs: 1 };
    const isBehind = version.revision < seenRevision;
    return { ...lookUpResultOf(isBehind ? this.currentVersion(key) : version, 'one', true), stalenessMs: ageMs };
  }

  put(key: string, value: Buffer, { ifAbsent, ifRevision, ifValue, ttlMs }: WriteOptions): { revision: number } {
    const currentEntry = this.currentVersion(key);
    const conditionHolds =
      (ifAbsent !== true || currentEntry.value === undefined) &&
      (ifRevision === undefined || currentEntry.revision === ifRevision) &&
      (ifValue === undefined || currentEntry.value?.equals(ifValue) === true);
    if (!conditionHolds && !this.triggersBug('blindSwap')) {
      const revision = currentEntry.value === undefined ? 0 : currentEntry.revision;
      throw new RingraftError('CONFLICT', 'condition', { fields: { revision } });
    }
    if (this.triggersBug('lostWrite')) return { revision: ++this.revision };
    const text = value.toString();
    const leaksMoney = text.startsWith('{"version"') && this.triggersBug('leakingBank');
    const storedValue = leaksMoney
      ? Buffer.from(text.replace(/\[\d+/, (match) => `[${Number(match.slice(1)) + 1}`))
      : value;
    const revision = this.set(key, storedValue);
    if (ttlMs !== undefined) {
      this.clock.after(ttlMs, () => {
        if (this.currentVersion(key).revision === revision) this.set(key, undefined, true);
      });
    }
    if (this.triggersBug('failedYetDone')) throw new RingraftError('NO_LEADER', 'nobody');
    return { revision };
  }

  increment(key: string, by: number): { value: number; revision: number } {
    if (this.triggersBug('doubleApply')) this.increment(key, by);
    const value = Number(this.currentVersion(key).value?.toString() ?? '0') + by;
    if (this.triggersBug('lostWrite')) return { value, revision: ++this.revision };
    return { value, revision: this.set(key, Buffer.from(String(value))) };
  }

  append(key: string, value: Buffer): { bytes: number; revision: number } {
    const appendedValue = Buffer.concat([this.currentVersion(key).value ?? Buffer.alloc(0), value]);
    if (this.triggersBug('lostWrite')) return { bytes: appendedValue.length, revision: ++this.revision };
    const writtenValue = this.triggersBug('doubleApply') ? Buffer.concat([appendedValue, value]) : appendedValue;
    const tokens = appendedValue.toString().split(',').slice(0, -1);
    const isSwapped = tokens.length > 2 && this.triggersBug('reordered');
    if (isSwapped) tokens.unshift(tokens.pop() as string);
    const storedValue = isSwapped ? Buffer.from(`${tokens.join(',')},`) : writtenValue;
    const revision = this.set(key, storedValue);
    if (this.triggersBug('failedYetDone')) throw new RingraftError('NO_LEADER', 'nobody');
    return { bytes: appendedValue.length, revision };
  }

  remove(key: string): { found: boolean; revision: number } {
    const found = this.currentVersion(key).value !== undefined;
    return { found, revision: found ? this.set(key, undefined) : 0 };
  }

  transact({
    if: comparisons = [],
    do: thenOperations = [],
    else: elseOperations = [],
  }: TransactionRequest): TransactionResult {
    const numberAt = (key: Key): number => Number(this.currentVersion(String(key)).value?.toString());
    // The workload compares only numbers.
    const succeeded = comparisons.every(({ key, number = 0 }) => numberAt(key) > number);
    const operations = succeeded ? thenOperations : elseOperations;
    if (operations.some(({ op, key }) => op === 'incr' && Number.isNaN(numberAt(key)))) {
      throw new RingraftError('BAD_REQUEST', 'no number');
    }
    const appliedCount =
      operations.length > 1 && this.triggersBug('halfTransaction') ? operations.length - 1 : operations.length;
    for (const operation of operations.slice(0, appliedCount)) this.applyOperation(operation);
    return { succeeded, results: [] };
  }

  private applyOperation(operation: TransactionWork): void {
    const key = String(operation.key);
    const oldValue = this.currentVersion(key).value;
    if (operation.op === 'put') this.set(key, Buffer.from(operation.value as string));
    else if (operation.op === 'incr')
      this.set(key, Buffer.from(String(Number(oldValue?.toString()) + (operation.by ?? 1))));
    else if (operation.op === 'append')
      this.set(key, Buffer.concat([oldValue ?? Buffer.alloc(0), Buffer.from(operation.value as string)]));
  }

  client(host: string): DirectClient {
    const client = new StoreClient(this, host);
    return stubClient({
      map: client.map.bind(client),
      close: client.close.bind(client),
      lookUp: client.lookUp.bind(client),
      transact: client.transact.bind(client),
      get: client.get.bind(client),
      getTogether: client.getTogether.bind(client),
      scan: client.scan.bind(client),
      put: client.put.bind(client),
      delete: client.delete.bind(client),
      incr: client.incr.bind(client),
      append: client.append.bind(client),
    });
  }
}

/** The store is a single bucket. Watchers see only this prefix, as if it were the bucket of their own writers. */
export const watchedPrefix = 'watch/';

function lookUpResultOf(
  { value, revision }: ChaosVersion,
  consistency: Consistency,
  maybeStale: boolean,
): LookUpResult {
  const readInfo = { consistency, maybeStale };
  const item: GetResult | undefined = value === undefined ? undefined : { value, revision, ...readInfo };
  return { item, ...readInfo };
}

const storeNodes = ['n1', 'n2', 'n3'].map(nodeId);
const storeMap = aClusterMap(
  storeNodes,
  equalArcs(4).map(({ shardId, start, end }) => aMapShard({ id: shardId, arcStart: start, arcEnd: end }, storeNodes)),
  { buckets: [aBucket(), aBucket({ id: bucketId(2), name: 'ordered', ordered: true, ringTag: 1 })] },
);

/** The part of the client API that the workloads use. */
class StoreClient {
  private readonly pending = new Set<{ key: Key; isWrite: boolean; result: Promise<unknown> }>();
  private readonly seenRevisions = new Map<string, number>();

  constructor(
    private readonly store: ChaosStore,
    private readonly host: string,
  ) {}

  async map() {
    return { map: storeMap, leaders: [] };
  }

  async close(): Promise<void> {}

  private recordRevision(key: Key, revision: number): void {
    const name = String(key);
    this.seenRevisions.set(name, Math.max(revision, this.seenRevisions.get(name) ?? 0));
  }

  /** As in the real client, only reads of one key overlap, and the wait counts against the timeout. */
  private runInKeyOrder<T>(key: Key, isWrite: boolean, timeoutMs: number, apply: () => T): Promise<T> {
    const { store, host } = this;
    const deadlineMs = store.clock.nowMs() + timeoutMs;
    const serve = () => store.serve(host, isWrite, Math.max(0, deadlineMs - store.clock.nowMs()), apply);
    const conflictingCalls = [...this.pending].filter((call) => call.key === key && (isWrite || call.isWrite));
    const mustWait = conflictingCalls.length > 0 && !store.triggersBug('overtaking');
    if (mustWait) store.queuedCalls++;
    const result = mustWait ? Promise.allSettled(conflictingCalls.map((call) => call.result)).then(serve) : serve();
    const call = { key, isWrite, result };
    this.pending.add(call);
    return result.finally(() => this.pending.delete(call));
  }

  async lookUp(_bucket: string, key: Key, options: ReadOptions = {}): Promise<LookUpResult> {
    const { consistency = 'linearizable', timeoutMs = 1000 } = options;
    const seenRevision = this.seenRevisions.get(String(key)) ?? 0;
    const result = await this.runInKeyOrder(key, false, timeoutMs, () =>
      this.store.read(String(key), consistency, seenRevision),
    );
    this.recordRevision(key, result.item?.revision ?? 0);
    return result;
  }

  private async write<T extends { revision: number }>(key: Key, options: WriteOptions, apply: () => T): Promise<T> {
    const { timeoutMs = 1000, requestId } = options;
    const result = await this.runInKeyOrder(key, true, timeoutMs, () => this.store.deduplicate(requestId, apply));
    this.recordRevision(key, result.revision);
    return result;
  }

  transact(_bucket: string, request: TransactionRequest, { timeoutMs = 1000, requestId }: TransactionOptions = {}) {
    const apply = () => this.store.deduplicate(requestId, () => this.store.transact(request));
    return this.store.serve(this.host, true, timeoutMs, apply);
  }

  async get(bucket: string, key: Key, options: ReadOptions = {}): Promise<GetResult | undefined> {
    return (await this.lookUp(bucket, key, options)).item;
  }

  getTogether(_bucket: string, keys: readonly Key[], { timeoutMs = 1000 }: ReadOptions = {}) {
    const apply = () => keys.map((key) => this.store.read(String(key), 'linearizable', 0).item);
    return this.store.serve(this.host, false, timeoutMs, apply);
  }

  async *scan(): AsyncGenerator<ScanItem> {
    const entries = await this.store.serve(this.host, false, 1000, () => this.store.entries(watchedPrefix));
    for (const { key, version } of entries) yield { key: Buffer.from(key), ...version, value: version.value as Buffer };
  }

  put(_bucket: string, key: Key, value: Key, options: WriteOptions = {}) {
    return this.write(key, options, () => this.store.put(String(key), Buffer.from(value as string), options));
  }

  delete(_bucket: string, key: Key, options: WriteOptions = {}) {
    return this.write(key, options, () => this.store.remove(String(key)));
  }

  incr(_bucket: string, key: Key, by = 1, options: WriteOptions = {}) {
    return this.write(key, options, () => this.store.increment(String(key), by));
  }

  append(_bucket: string, key: Key, value: Key, options: WriteOptions = {}) {
    return this.write(key, options, () => this.store.append(String(key), Buffer.from(value as string)));
  }
}
