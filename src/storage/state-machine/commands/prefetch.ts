/**
 * Prefetches what entries need before they are applied and what is not in memory: old values that decide an outcome,
 * and the remembered outcomes of possible retries.
 *
 * Invariant: what is found in memory is held from then on, because it may be evicted or flushed before it is needed.
 * What is absent stays absent, because a shard's entries are applied one after another.
 */
import { type BucketId, bytesToMapKey, concatLists } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  type CommandBatch,
  CommandKind,
  ComparedPart,
  decodeTransactionStep,
  hasWriteFlags,
  type KeyName,
  type KeyPlan,
  keyIdOf,
  type LogCommand,
  OperationKind,
  StepKind,
  type TransactionOperation,
  type TransactionStep,
  type WriteFlags,
} from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { followsRule } from '../formats/entry-rules.js';
import { layoutOf } from '../records/bucket-layouts.js';
import { outcomePageKey, parkedSessionKey, requestRecordKey } from '../records/deduplication-keys.js';
import { minLargeValueBytes } from '../records/index-entries.js';
import { KeyMap } from '../records/key-map.js';
import { dataKey } from '../records/keys.js';
import { MetadataOnlyValue, type StoredValue } from '../records/stored-values.js';
import { atAnchor } from '../sessions/anchor-records.js';
import { liveEpochsOf, pageStartOf } from '../sessions/parked-sessions.js';
import { isRequestIdCaller, liveSessionSlots } from '../sessions/request-records.js';
import type { ShardState } from '../shards/shard-state.js';
import { lostSessionsError } from '../splits/inherited-sessions.js';
import type { ValueReader } from '../values/value-reader.js';
import { definitionOf, needsOldBytes, needsOldValue } from './command-kinds.js';
import { pageKeysOf } from './effects/key-page.js';
import type { PrefetchedRecords } from './entry-deduplicator.js';
import { type CommandSource, type PreparedEntry, stepsIn } from './prepared-entry.js';

/** The prefetched old values and deduplication records. */
export type Prefetched = {
  /** A key that did not exist maps to undefined. */
  readonly values: Pick<KeyMap<StoredValue | undefined>, 'get'>;
  readonly records: PrefetchedRecords;
};

export const emptyPrefetch: Prefetched = { values: new KeyMap<undefined>(), records: new Map() };

/** Old values are read in portions of this size. */
export const maxReadBytes = 8 * 1024 * 1024;
/** The assumed size of a value of unknown size: the default limit of a cluster without large values. */
export const assumedValueBytes = 512 * 1024;

export const dataKeyOf = ({ bucketId, key }: KeyName): Buffer => dataKey(bucketId, ringHash(key), key);

/** Tells whether a put in a bucket needs the key's old value. */
type NeedsOldValue = Pick<ShardState, 'needsOldValue'>;

/** `needsBytes` tells whether an index reads the bucket's old values. */
type OldValueNeeds = NeedsOldValue & { needsBytes(bucketId: BucketId): boolean };

/** Called for each key whose old value is needed. `needsBytes` means that its `MetadataOnlyValue` is not enough. */
type NeededKeyVisitor = (name: KeyName, needsBytes: boolean) => void;

const allOldValueNeeds: OldValueNeeds = { needsOldValue: () => true, needsBytes: () => true };

/** A quota tally needs the old value of every write too. */
const needsOldValuesIn = (shard: ShardState, bucketId: BucketId): boolean =>
  shard.needsOldValue(bucketId) || shard.quotaTallies?.has(bucketId) === true;

const noEntries: readonly PreparedEntry[] = [];

/**
 * Also covers buckets whose unique indexes are declared by one of the entries. All replicas must read the same values,
 * however many entries each applies at once.
 */
class ShardOldValueNeeds implements OldValueNeeds {
  private declaredBuckets: Set<BucketId> | undefined = undefined;

  constructor(
    private readonly shard: ShardState,
    prepared: readonly PreparedEntry[] = noEntries,
  ) {
    for (const { commands } of prepared) {
      for (const { kind, bucketId } of commands) {
        if (kind === CommandKind.UniqueFields) this.declaredBuckets = (this.declaredBuckets ?? new Set()).add(bucketId);
      }
    }
  }

  needsOldValue(bucketId: BucketId): boolean {
    return needsOldValuesIn(this.shard, bucketId) || this.declaredBuckets?.has(bucketId) === true;
  }

  needsBytes(bucketId: BucketId): boolean {
    return this.shard.needsOldValue(bucketId) || this.declaredBuckets?.has(bucketId) === true;
  }
}

const needsOldValues = (shard: ShardState, commands: readonly LogCommand[]): boolean => {
  if (commands.some(needsOldValue)) return true;
  const mayNeedOldValue =
    shard.indexes !== undefined || !shard.uniqueFields.isEmpty || shard.quotaTallies !== undefined;
  return mayNeedOldValue && commands.some(({ bucketId }) => needsOldValuesIn(shard, bucketId));
};

/** Whether the entries need any lookup. With unconditional puts they almost never do. */
export function needsPrefetch(shard: ShardState, prepared: readonly PreparedEntry[]): boolean {
  let { featureLevel } = shard;
  for (const entry of prepared) {
    if (needsOldValues(shard, entry.commands)) return true;
    featureLevel = Math.max(featureLevel, entry.featureLevel);
    if (!followsRule(featureLevel, 'durableOutcomes')) continue;
    let hasPages = false;
    for (const caller of entry.sessions) {
      const session = isRequestIdCaller(caller) ? undefined : shard.sessions.find(caller.clientId);
      if (session === undefined) return true;
      hasPages ||= session.paging !== undefined;
    }
    if (hasPages && readsPages(shard, entry)) return true;
  }
  return false;
}

/** A separate function, so that its caller allocates no closure in the common case of sessions without pages. */
const readsPages = (shard: ShardState, entry: PreparedEntry): boolean =>
  entry.commands.some((command) => pagedClientOf(shard, entry, command) !== undefined);

/** The command's client, if its outcome may be in a page. Whether a parked session has pages is not known yet. */
function pagedClientOf(shard: ShardState, { sessions }: PreparedEntry, command: LogCommand): string | undefined {
  const caller = sessions[command.session - 1];
  if (caller === undefined || isRequestIdCaller(caller)) return undefined;
  return shard.sessions.find(caller.clientId)?.isPaged(command.sequence) === false ? undefined : caller.clientId;
}

/** Whether an operation of a transaction needs the key's old value. A put needs it only where a single put would. */
export const dependsOnOldValue = (
  shard: NeedsOldValue,
  operation: Pick<TransactionOperation, 'kind' | 'bucketId' | 'key' | 'maxVersions' | keyof WriteFlags>,
): boolean =>
  operation.kind !== OperationKind.Put ||
  operation.maxVersions > 1 ||
  hasWriteFlags(operation) ||
  layoutOf(operation.key).needsOldRecord ||
  shard.needsOldValue(operation.bucketId);

/** Whether the planned change of a locked key needs its old value. */
export const planDependsOnOldValue = (
  shard: NeedsOldValue,
  { bucketId, key }: KeyName,
  plan: KeyPlan | null,
): boolean =>
  plan !== null &&
  (plan.isRemoved || plan.maxVersions > 1 || layoutOf(key).needsOldRecord || shard.needsOldValue(bucketId));

const operationNeedsBytes = (
  needs: OldValueNeeds,
  { kind, bucketId, key, maxVersions }: TransactionOperation,
): boolean =>
  (kind !== OperationKind.Put && kind !== OperationKind.Delete) ||
  maxVersions > 1 ||
  layoutOf(key).needsOldRecord ||
  needs.needsBytes(bucketId);

const keepsVersions = (plan: KeyPlan | null | undefined): boolean => (plan?.maxVersions ?? 0) > 1;

/** A write to a full bucket is compared with the key's old value. */
const needsOfStep = ({ fullBuckets }: LogCommand, needs: OldValueNeeds): OldValueNeeds =>
  fullBuckets === undefined ? needs : allOldValueNeeds;

/** Calls `visitKey` for every key whose old value a transaction step needs. */
function visitKeysOfStep(
  { transactions }: ShardState,
  needs: OldValueNeeds,
  step: TransactionStep,
  visitKey: NeededKeyVisitor,
): void {
  for (const comparison of step.comparisons) visitKey(comparison, comparison.part !== ComparedPart.Revision);
  for (const operation of step.thenDo)
    if (dependsOnOldValue(needs, operation)) visitKey(operation, operationNeedsBytes(needs, operation));
  for (const operation of step.elseDo)
    if (dependsOnOldValue(needs, operation)) visitKey(operation, operationNeedsBytes(needs, operation));
  if (step.kind !== StepKind.Finish) return;
  for (const name of step.keys) {
    const lock = transactions.lockOf(name);
    // A key without a lock may still be locked by an entry that is applied together with this one. The step that locks
    // it has then already requested the bytes of its old value.
    if (
      lock === undefined ||
      planDependsOnOldValue(needs, name, lock.thenPlan) ||
      planDependsOnOldValue(needs, name, lock.elsePlan)
    )
      visitKey(
        name,
        needs.needsBytes(name.bucketId) ||
          layoutOf(name.key).needsOldRecord ||
          keepsVersions(lock?.thenPlan) ||
          keepsVersions(lock?.elsePlan),
      );
  }
}

/** Calls `visitKey` for every key whose old value a command of the entry needs. */
function visitKeysOfEntry(
  shard: ShardState,
  needs: OldValueNeeds,
  { commands, steps }: Pick<PreparedEntry, 'commands' | 'steps'>,
  visitKey: NeededKeyVisitor,
): void {
  for (let i = 0; i < commands.length; i++) {
    const command = commands[i] as LogCommand;
    const step = steps?.[i];
    if (step !== undefined) {
      visitKeysOfStep(shard, needsOfStep(command, needs), step, visitKey);
      continue;
    }
    const isNeeded = needsOldValue(command) || needs.needsOldValue(command.bucketId);
    const { hasKey, isPage } = definitionOf(command.kind);
    if (!isNeeded || !hasKey) continue;
    const { bucketId } = command;
    if (isPage) for (const key of pageKeysOf(command)) visitKey({ bucketId, key }, needs.needsBytes(bucketId));
    else visitKey(command, needsOldBytes(command) || needs.needsBytes(bucketId));
  }
}

const noKeys: readonly KeyName[] = [];

/** The keys whose old values the commands need and that are not in memory. */
export function uncachedKeysOf(
  shard: ShardState,
  { commands }: CommandBatch,
  sources: readonly CommandSource[],
  reader: ValueReader,
): readonly KeyName[] {
  if (!needsOldValues(shard, commands)) return noKeys;
  const keysToRead = new Map<string, KeyName>();
  const visitKey = (name: KeyName): void => {
    if (!reader.isCached(name.bucketId, name.key)) keysToRead.set(keyIdOf(name), name);
  };
  visitKeysOfEntry(shard, new ShardOldValueNeeds(shard), { commands, steps: stepsIn(commands, sources) }, visitKey);
  return [...keysToRead.values()];
}

const estimatedBytesOf = (name: KeyName, reader: ValueReader): number =>
  reader.cachedStoredBytes(name) ?? (reader.isCached(name.bucketId, name.key) ? 0 : assumedValueBytes);

/** The keys that a branch deletes, if it also returns values. */
const deletedKeysOfReadingBranch = (branch: readonly TransactionOperation[]): readonly KeyName[] =>
  branch.some(({ kind }) => kind === OperationKind.Get)
    ? branch.filter(({ kind }) => kind === OperationKind.Delete)
    : noKeys;

/**
 * The size of the values that a command returns and removes. If a key is gone, the command may be a retry that reads
 * the value from its remembered outcome, whose size is unknown.
 */
function returnedBytesOf(command: LogCommand, step: TransactionStep | undefined, reader: ValueReader): number {
  if (command.maxOldValueBytes === 0) return 0;
  const names =
    step === undefined
      ? [command]
      : concatLists(deletedKeysOfReadingBranch(step.thenDo), deletedKeysOfReadingBranch(step.elseDo));
  const bytes = names.reduce((sum, name) => sum + (reader.cachedStoredBytes(name) || assumedValueBytes), 0);
  return Math.min(bytes, command.maxOldValueBytes);
}

/** A returned value is copied into the response and into the remembered outcome. */
const returnedValueCopies = 2;

/** The size of the old values that a command must read in full. Hot path: it allocates nothing for a plain put. */
export function oldValueBytesOf(
  shard: ShardState,
  command: LogCommand,
  step: TransactionStep | undefined,
  reader: ValueReader,
): number {
  if (command.kind === CommandKind.Transaction)
    return oldValueBytesOfStep(shard, command, step ?? decodeTransactionStep(command.value), reader);
  const needsBytes = (needsOldValue(command) && needsOldBytes(command)) || shard.needsOldValue(command.bucketId);
  if (!needsBytes || !definitionOf(command.kind).hasKey) return 0;
  return estimatedBytesOf(command, reader) + returnedValueCopies * returnedBytesOf(command, undefined, reader);
}

function oldValueBytesOfStep(
  shard: ShardState,
  command: LogCommand,
  step: TransactionStep,
  reader: ValueReader,
): number {
  let bytes = returnedValueCopies * returnedBytesOf(command, step, reader);
  visitKeysOfStep(shard, needsOfStep(command, new ShardOldValueNeeds(shard)), step, (name, needsBytes) => {
    if (needsBytes) bytes += estimatedBytesOf(name, reader);
  });
  return bytes;
}

export class Prefetch implements Prefetched {
  readonly values = new KeyMap<StoredValue | undefined>();
  /** The request records and parked sessions (`request-records.ts`) that were found, by engine key as a string. */
  readonly records = new Map<string, Buffer>();
  private readonly valuesToRead = new Map<string, KeyName>();
  private readonly recordsToRead = new Map<string, Buffer>();
  /** Every key that the entries may change in a bucket with a quota tally. */
  private talliedKeys: Map<string, KeyName> | undefined;

  /** The wanted values whose bytes are needed. Used only by `fetchChunk`. */
  private readonly keysNeedingBytes: Set<string> | undefined;
  /**
   * The size of the values copied from memory, plus that of values which remembered outcomes may hold. Copying stops
   * once this exceeds `maxReadBytes`.
   */
  bufferedBytes = 0;

  /** With `isChunked`, nothing is copied from memory before `fetchChunk`. */
  constructor(
    private readonly shard: ShardState,
    prepared: readonly PreparedEntry[],
    reader: ValueReader,
    isChunked = false,
  ) {
    this.keysNeedingBytes = isChunked ? new Set() : undefined;
    let { featureLevel } = shard;
    const needs = new ShardOldValueNeeds(shard, prepared);
    for (const entry of prepared) {
      featureLevel = Math.max(featureLevel, entry.featureLevel);
      visitKeysOfEntry(shard, needs, entry, (name, needsBytes) => this.planValueRead(shard, name, needsBytes, reader));
      if (followsRule(featureLevel, 'durableOutcomes')) this.planDedupRecordReads(shard, entry, reader);
      if (followsRule(featureLevel, 'outcomePages')) this.planPageReads(shard, entry);
    }
  }

  /** Whether nothing is left to read from the engine. */
  get isComplete(): boolean {
    return this.valuesToRead.size === 0 && this.recordsToRead.size === 0;
  }

  /** The number of values that are still to be read. */
  get unreadCount(): number {
    return this.valuesToRead.size;
  }

  /**
   * Updates the quota tallies. Must be called right after the entries were applied, while every key that they changed
   * is in memory.
   */
  updateQuotaTallies(shard: ShardState, reader: ValueReader): void {
    if (this.talliedKeys === undefined) return;
    for (const { bucketId, key } of this.talliedKeys.values()) {
      const previous = this.values.get(bucketId, key);
      const newValue = reader.peek(bucketId, key, previous);
      if (newValue !== undefined) shard.quotaTallies?.get(bucketId)?.recordChange(key, previous, newValue ?? undefined);
    }
  }

  private planValueRead(shard: ShardState, keyName: KeyName, needsBytes: boolean, reader: ValueReader): void {
    const { bucketId, key } = keyName;
    if (shard.quotaTallies?.has(bucketId) === true && !shard.hasMovedKey(key))
      this.talliedKeys = (this.talliedKeys ?? new Map()).set(keyIdOf(keyName), keyName);
    if (needsBytes) this.keysNeedingBytes?.add(keyIdOf(keyName));
    const mayCopy = this.keysNeedingBytes === undefined && this.bufferedBytes <= maxReadBytes;
    const cached = mayCopy ? reader.peek(bucketId, key) : undefined;
    if (cached === undefined) this.valuesToRead.set(keyIdOf(keyName), keyName);
    else this.values.set(bucketId, key, cached ?? undefined);
    this.bufferedBytes += cached?.encoded.length ?? 0;
  }

  private planDedupRecordReads(
    shard: ShardState,
    { sessions, commands, steps }: PreparedEntry,
    reader: ValueReader,
  ): void {
    const slots = liveSessionSlots(shard.sessionSlot);
    let hasRequests = false;
    for (const caller of sessions) {
      if (isRequestIdCaller(caller)) hasRequests = true;
      else if (shard.sessions.find(caller.clientId) === undefined)
        for (const epoch of liveEpochsOf(shard))
          this.planDedupRecordRead(shard, parkedSessionKey(shard.shardId, caller.clientId, epoch));
    }
    steps?.forEach((step, i) => {
      if (step?.kind !== StepKind.Decide) return;
      const command = commands[i] as LogCommand;
      const { requestClient, requestSequence, anchorClient } = step;
      for (const slot of anchorClient?.length ? slots : [])
        this.planDedupRecordRead(
          shard,
          requestRecordKey(atAnchor(command), bytesToMapKey(anchorClient as Buffer), slot),
        );
      if (requestClient.length === 0) return;
      const clientId = bytesToMapKey(requestClient);
      if (!step.requestAckedBelow)
        for (const slot of slots) this.planDedupRecordRead(shard, requestRecordKey(command, clientId, slot));
      else if (shard.sessions.find(clientId)?.isPaged(requestSequence) !== false)
        this.planPageRead(shard, clientId, pageStartOf(shard, requestSequence));
    });
    if (!hasRequests) return;
    for (const [i, command] of commands.entries()) {
      const caller = sessions[command.session - 1];
      if (caller === undefined || !isRequestIdCaller(caller)) continue;
      this.bufferedBytes += returnedBytesOf(command, steps?.[i], reader);
      for (const slot of slots) this.planDedupRecordRead(shard, requestRecordKey(command, caller.clientId, slot));
    }
  }

  private planPageReads(shard: ShardState, entry: PreparedEntry): void {
    let lastClientId: string | undefined;
    let lastPageStart = 0;
    for (const command of entry.commands) {
      const clientId = pagedClientOf(shard, entry, command);
      if (clientId === undefined) continue;
      const pageStart = pageStartOf(shard, command.sequence);
      if (clientId === lastClientId && pageStart === lastPageStart) continue;
      lastClientId = clientId;
      lastPageStart = pageStart;
      this.planPageRead(shard, clientId, pageStart);
    }
  }

  private planPageRead(shard: ShardState, clientId: string, pageStart: number): void {
    for (const epoch of liveEpochsOf(shard))
      this.planDedupRecordRead(shard, outcomePageKey(shard.shardId, clientId, pageStart, epoch));
  }

  private planDedupRecordRead(shard: ShardState, key: Buffer): void {
    const name = bytesToMapKey(key);
    const cached = shard.readPending(name);
    if (cached === undefined) this.recordsToRead.set(name, key);
    else this.records.set(name, cached);
  }

  /** Estimates the size of each wanted value, from memory or the ordered index. A small value counts as 0. */
  measureSizes(reader: ValueReader, done: (sizes: readonly number[]) => void): void {
    const names = [...this.valuesToRead.values()];
    const cachedSizes = names.map((name) => reader.cachedStoredBytes(name));
    reader.headReader.readIndexEntries(names, (entries) => {
      const sizes = entries.map((entry) => {
        if (typeof entry === 'object') return entry.bytes;
        return entry === 'small' ? 0 : assumedValueBytes;
      });
      done(sizes.map((bytes, i) => cachedSizes[i] ?? bytes));
    });
  }

  /** Reads the first wanted values, up to `maxReadBytes`, and keeps only the outline of those whose bytes no command needs. */
  fetchChunk(reader: ValueReader, sizes: number[], done: (error: Error | undefined) => void): void {
    const chunk: [string, KeyName][] = [];
    let bytes = 0;
    for (const pendingEntry of this.valuesToRead) {
      bytes += sizes[chunk.length] ?? 0;
      if (bytes > maxReadBytes && chunk.length > 0) break;
      chunk.push(pendingEntry);
    }
    sizes.splice(0, chunk.length);
    const onFetched: Parameters<ValueReader['fetch']>[1] = (error, storedValues) => {
      for (const [i, [name, { bucketId, key }]] of chunk.entries()) {
        const value = storedValues[i];
        const keepsBytes = value === undefined || this.keysNeedingBytes?.has(name) !== false;
        this.values.set(bucketId, key, keepsBytes ? value : new MetadataOnlyValue(value));
        this.valuesToRead.delete(name);
      }
      done(error);
    };
    const dataKeys = chunk.map(([, name]) => dataKeyOf(name));
    reader.fetch(dataKeys, onFetched, minLargeValueBytes - 1);
  }

  /** Reads the missing values and records from the engine. */
  fetch(engine: Engine, reader: ValueReader, done: (error: Error | undefined) => void): void {
    let failure: Error | undefined;
    let pendingReads = 2;
    const finish = (error: Error | undefined): void => {
      failure ??= error;
      if (--pendingReads === 0) done(failure);
    };
    const names = [...this.valuesToRead.values()];
    if (names.length === 0) finish(undefined);
    else
      reader.fetch(names.map(dataKeyOf), (error, storedValues) => {
        names.forEach(({ bucketId, key }, i) => {
          this.values.set(bucketId, key, storedValues[i]);
        });
        finish(error);
      });
    const recordNames = [...this.recordsToRead.keys()];
    // Located only now, because the source of a copy may be deleted as soon as that is complete.
    const { sessionCopy } = this.shard;
    const recordKeys = [...this.recordsToRead.values()].map((key) => (sessionCopy ? sessionCopy.locate(key) : key));
    if (recordNames.length === 0) finish(undefined);
    else if (!recordKeys.every((key) => key !== undefined)) finish(lostSessionsError());
    else
      engine.getMany(recordKeys, (error, foundRecords) => {
        recordNames.forEach((name, i) => {
          const record = foundRecords[i];
          if (record !== undefined) this.records.set(name, record);
        });
        finish(error);
      });
  }
}
