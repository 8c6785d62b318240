/**
 * Prefetches what entries need before they are applied and what is not in memory: old values that decide an outcome,
 * and the remembered outcomes of possible retries.
 *
 * Invariant: what is found in memory is held from then on, because it may be evicted or flushed before it is needed.
 * What is absent stays absent, because a shard's entries are applied one after another.
 */
import { type BucketId, isOrderedKey, mapKey, supports } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  type Command,
  type CommandBatch,
  CommandKind,
  ComparedPart,
  type KeyName,
  type KeyPlan,
  nameOf,
  OperationKind,
  StepKind,
  type TransactionOperation,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { minHeadedBytes } from '../records/index-entries.js';
import { KeyMap } from '../records/key-map.js';
import { dataKey } from '../records/keys.js';
import { parkedKey, requestKey } from '../records/remembered-keys.js';
import { type StoredValue, ValueOutline } from '../records/stored-values.js';
import { isRequest, slotsThatCount } from '../sessions/request-records.js';
import type { ShardState } from '../shards/shard-state.js';
import type { Reader } from '../values/reader.js';
import { hasKey, needsOldBytes, needsOldValue } from './command-kinds.js';
import type { KnownRecords } from './entry-deduplicator.js';
import { isPage, keysOfPageIn } from './key-page.js';
import { type PreparedEntry, stepsIn } from './prepared-entry.js';

/** The prefetched old values and deduplication records. */
export type Prefetched = {
  /** A key that did not exist maps to undefined. */
  readonly values: Pick<KeyMap<StoredValue | undefined>, 'get'>;
  readonly records: KnownRecords;
};

export const nothingKnown: Prefetched = { values: new KeyMap<undefined>(), records: new Map() };

/** Old values are read in portions of this size. */
export const maxReadBytes = 8 * 1024 * 1024;
/** The assumed size of a value of unknown size: the default limit of a cluster without large values. */
export const unsizedBytes = 512 * 1024;

export const dataKeyOf = ({ bucketId, key }: KeyName): Buffer => dataKey(bucketId, ringHash(key), key);

/** Tells whether a put in a bucket needs the key's old value. */
type NeedsOldValue = Pick<ShardState, 'needsBefore'>;

/** `needsBytes` tells whether an index reads the bucket's old values. */
type Needs = NeedsOldValue & { needsBytes(bucketId: BucketId): boolean };

/** Called for each key whose old value is needed. `needsBytes` means that its `ValueOutline` is not enough. */
type Note = (name: KeyName, needsBytes: boolean) => void;

const needsAll: Needs = { needsBefore: () => true, needsBytes: () => true };

/** A quota tally needs the old value of every write too. */
const needsOldValuesIn = (shard: ShardState, bucketId: BucketId): boolean =>
  shard.needsBefore(bucketId) || shard.tallies?.has(bucketId) === true;

/**
 * Also covers buckets whose unique indexes are declared by one of these entries. All replicas must read the same
 * values, however many entries each applies at once.
 */
function needsIn(shard: ShardState, prepared: readonly PreparedEntry[]): Needs {
  const declared = new Set<BucketId>();
  for (const { commands } of prepared) {
    for (const { kind, bucketId } of commands) {
      if (kind === CommandKind.UniqueFields) declared.add(bucketId);
    }
  }
  return {
    needsBefore: (bucketId) => needsOldValuesIn(shard, bucketId) || declared.has(bucketId),
    needsBytes: (bucketId) => shard.needsBefore(bucketId) || declared.has(bucketId),
  };
}

const needsOldValues = (shard: ShardState, commands: readonly Command[]): boolean => {
  if (commands.some(needsOldValue)) return true;
  const mayNeedBefore = shard.indexes !== undefined || !shard.uniqueFields.isEmpty || shard.tallies !== undefined;
  return mayNeedBefore && commands.some(({ bucketId }) => needsOldValuesIn(shard, bucketId));
};

/** Whether the entries need any lookup. With unconditional puts they almost never do. */
export function needsLookUps(shard: ShardState, prepared: readonly PreparedEntry[]): boolean {
  let { featureLevel } = shard;
  for (const entry of prepared) {
    if (needsOldValues(shard, entry.commands)) return true;
    featureLevel = Math.max(featureLevel, entry.featureLevel);
    if (!supports(featureLevel, 'durableOutcomes')) continue;
    for (const caller of entry.sessions)
      if (isRequest(caller) || shard.sessions.find(caller.clientId) === undefined) return true;
  }
  return false;
}

/** Whether an operation of a transaction needs the key's old value. A put needs it only where a single put would. */
export const dependsOnOld = (
  shard: NeedsOldValue,
  {
    kind,
    bucketId,
    key,
    maxVersions,
    keepsTtl,
  }: Pick<TransactionOperation, 'kind' | 'bucketId' | 'key' | 'maxVersions' | 'keepsTtl'>,
): boolean =>
  kind !== OperationKind.Put ||
  maxVersions > 1 ||
  keepsTtl === true ||
  isOrderedKey(key) ||
  shard.needsBefore(bucketId);

/** Whether the planned change of a locked key needs its old value. */
export const planDependsOnOld = (shard: NeedsOldValue, { bucketId, key }: KeyName, plan: KeyPlan | null): boolean =>
  plan !== null && (plan.isRemoved || plan.maxVersions > 1 || isOrderedKey(key) || shard.needsBefore(bucketId));

const operationNeedsBytes = (needs: Needs, { kind, bucketId, key, maxVersions }: TransactionOperation): boolean =>
  (kind !== OperationKind.Put && kind !== OperationKind.Delete) ||
  maxVersions > 1 ||
  isOrderedKey(key) ||
  needs.needsBytes(bucketId);

const keepsVersions = (plan: KeyPlan | null | undefined): boolean => (plan?.maxVersions ?? 0) > 1;

/** Calls `note` for every key whose old value a transaction step needs. */
function noteKeysOfStep({ transactions }: ShardState, needs: Needs, step: TransactionStep, note: Note): void {
  for (const comparison of step.comparisons) note(comparison, comparison.part !== ComparedPart.Revision);
  for (const operation of step.thenDo)
    if (dependsOnOld(needs, operation)) note(operation, operationNeedsBytes(needs, operation));
  for (const operation of step.elseDo)
    if (dependsOnOld(needs, operation)) note(operation, operationNeedsBytes(needs, operation));
  if (step.kind !== StepKind.Finish) return;
  for (const name of step.keys) {
    const lock = transactions.lockOf(name);
    // A key without a lock may still be locked by an entry that is applied together with this one. The step that locks
    // it has then already requested the bytes of its old value.
    if (
      lock === undefined ||
      planDependsOnOld(needs, name, lock.thenPlan) ||
      planDependsOnOld(needs, name, lock.elsePlan)
    )
      note(
        name,
        needs.needsBytes(name.bucketId) ||
          isOrderedKey(name.key) ||
          keepsVersions(lock?.thenPlan) ||
          keepsVersions(lock?.elsePlan),
      );
  }
}

/** Calls `note` for every key whose old value a command of the entry needs. */
function noteKeysOfEntry(
  shard: ShardState,
  needs: Needs,
  { commands, steps = [] }: Pick<PreparedEntry, 'commands' | 'steps'>,
  note: Note,
): void {
  for (const command of commands) {
    const isNeeded = needsOldValue(command) || needs.needsBefore(command.bucketId);
    if (!isNeeded || !hasKey(command)) continue;
    const { kind, bucketId } = command;
    if (isPage(kind)) for (const key of keysOfPageIn(command)) note({ bucketId, key }, needs.needsBytes(bucketId));
    else note(command, needsOldBytes(command) || needs.needsBytes(bucketId));
  }
  for (const [at, step] of steps.entries()) {
    if (step !== undefined)
      noteKeysOfStep(shard, commands[at]?.fullBuckets === undefined ? needs : needsAll, step, note);
  }
}

const noNames: readonly KeyName[] = [];

/** The keys whose old values the commands need and that are not in memory. */
export function unknownKeysOf(shard: ShardState, { commands }: CommandBatch, reader: Reader): readonly KeyName[] {
  if (!needsOldValues(shard, commands)) return noNames;
  const wanted = new Map<string, KeyName>();
  const note = (name: KeyName): void => {
    if (!reader.knows(name.bucketId, name.key)) wanted.set(nameOf(name), name);
  };
  noteKeysOfEntry(shard, needsIn(shard, []), { commands, steps: stepsIn(commands) }, note);
  return [...wanted.values()];
}

const likelyBytesOf = (name: KeyName, reader: Reader): number =>
  reader.storedBytesNow(name) ?? (reader.knows(name.bucketId, name.key) ? 0 : unsizedBytes);

/** The keys that a branch deletes, if it also returns values. */
const takenIn = (branch: readonly TransactionOperation[]): readonly KeyName[] =>
  branch.some(({ kind }) => kind === OperationKind.Get)
    ? branch.filter(({ kind }) => kind === OperationKind.Delete)
    : noNames;

/**
 * The size of the values that a command returns and removes. If a key is gone, the command may be a retry that reads
 * the value from its remembered outcome, whose size is unknown.
 */
function takenBytesOf(command: Command, step: TransactionStep | undefined, reader: Reader): number {
  if (command.maxOldValueBytes === 0) return 0;
  const names = step === undefined ? [command] : [...takenIn(step.thenDo), ...takenIn(step.elseDo)];
  const bytes = names.reduce((sum, name) => sum + (reader.storedBytesNow(name) || unsizedBytes), 0);
  return Math.min(bytes, command.maxOldValueBytes);
}

/** A returned value is copied into the response and into the remembered outcome. */
const takenCopies = 2;

/** The size of the old values that a command must read in full. Hot path: it allocates nothing for a plain put. */
export function keptBytesOf(shard: ShardState, command: Command, reader: Reader): number {
  if (command.kind === CommandKind.Transaction) return keptBytesOfStep(shard, command, reader);
  const needsBytes = (needsOldValue(command) && needsOldBytes(command)) || shard.needsBefore(command.bucketId);
  if (!needsBytes || !hasKey(command)) return 0;
  return likelyBytesOf(command, reader) + takenCopies * takenBytesOf(command, undefined, reader);
}

function keptBytesOfStep(shard: ShardState, command: Command, reader: Reader): number {
  const commands = [command];
  const steps = stepsIn(commands);
  let bytes = takenCopies * takenBytesOf(command, steps?.[0], reader);
  noteKeysOfEntry(shard, needsIn(shard, []), { commands, steps }, (name, needsBytes) => {
    if (needsBytes) bytes += likelyBytesOf(name, reader);
  });
  return bytes;
}

export class Prefetch implements Prefetched {
  readonly values = new KeyMap<StoredValue | undefined>();
  /** The request records and parked sessions (`request-records.ts`) that were found, by engine key as a string. */
  readonly records = new Map<string, Buffer>();
  private readonly wantedValues = new Map<string, KeyName>();
  private readonly wantedRecords = new Map<string, Buffer>();
  /** Every key that the entries may change in a bucket with a quota tally. */
  private tallied: Map<string, KeyName> | undefined;

  /** The wanted values whose bytes are needed. Used only by `fetchPortion`. */
  private readonly wantedWhole: Set<string> | undefined;
  /**
   * The size of the values copied from memory, plus that of values which remembered outcomes may hold. Copying stops
   * once this exceeds `maxReadBytes`.
   */
  heldBytes = 0;

  /** With `isInPortions`, nothing is copied from memory before `fetchPortion`. */
  constructor(shard: ShardState, prepared: readonly PreparedEntry[], reader: Reader, isInPortions = false) {
    this.wantedWhole = isInPortions ? new Set() : undefined;
    let { featureLevel } = shard;
    const needs = needsIn(shard, prepared);
    for (const entry of prepared) {
      featureLevel = Math.max(featureLevel, entry.featureLevel);
      noteKeysOfEntry(shard, needs, entry, (name, needsBytes) => this.noteValue(shard, name, needsBytes, reader));
      if (supports(featureLevel, 'durableOutcomes')) this.noteRecords(shard, entry, reader);
    }
  }

  /** Whether nothing is left to read from the engine. */
  get isComplete(): boolean {
    return this.wantedValues.size === 0 && this.wantedRecords.size === 0;
  }

  /** The number of values that are still to be read. */
  get wantedCount(): number {
    return this.wantedValues.size;
  }

  /**
   * Updates the quota tallies. Must be called right after the entries were applied, while every key that they changed
   * is in memory.
   */
  tellTallies(shard: ShardState, reader: Reader): void {
    if (this.tallied === undefined) return;
    for (const { bucketId, key } of this.tallied.values()) {
      const before = this.values.get(bucketId, key);
      const after = reader.peek(bucketId, key, before);
      if (after !== undefined) shard.tallies?.get(bucketId)?.noteChange(key, before, after ?? undefined);
    }
  }

  private noteValue(shard: ShardState, about: KeyName, needsBytes: boolean, reader: Reader): void {
    const { bucketId, key } = about;
    if (shard.tallies?.has(bucketId) === true && !shard.hasLost(key))
      this.tallied = (this.tallied ?? new Map()).set(nameOf(about), about);
    if (needsBytes) this.wantedWhole?.add(nameOf(about));
    const mayCopy = this.wantedWhole === undefined && this.heldBytes <= maxReadBytes;
    const known = mayCopy ? reader.peek(bucketId, key) : undefined;
    if (known === undefined) this.wantedValues.set(nameOf(about), about);
    else this.values.set(bucketId, key, known ?? undefined);
    this.heldBytes += known?.encoded.length ?? 0;
  }

  private noteRecords(shard: ShardState, { sessions, commands, steps }: PreparedEntry, reader: Reader): void {
    const slots = slotsThatCount(shard.slot);
    let hasRequests = false;
    for (const caller of sessions) {
      if (isRequest(caller)) hasRequests = true;
      else if (shard.sessions.find(caller.clientId) === undefined)
        for (const slot of slots) this.noteRecord(shard, parkedKey(shard.shardId, caller.clientId, slot));
    }
    steps?.forEach((step, at) => {
      if (step?.kind !== StepKind.Decide || step.requestClient.length === 0) return;
      const client = mapKey(step.requestClient);
      for (const slot of slots) this.noteRecord(shard, requestKey(commands[at] as Command, client, slot));
    });
    if (!hasRequests) return;
    for (const [at, command] of commands.entries()) {
      const caller = sessions[command.session - 1];
      if (caller === undefined || !isRequest(caller)) continue;
      this.heldBytes += takenBytesOf(command, steps?.[at], reader);
      for (const slot of slots) this.noteRecord(shard, requestKey(command, caller.clientId, slot));
    }
  }

  private noteRecord(shard: ShardState, key: Buffer): void {
    const name = mapKey(key);
    const known = shard.recall(name);
    if (known === undefined) this.wantedRecords.set(name, key);
    else this.records.set(name, known);
  }

  /** Estimates the size of each wanted value, from memory or the ordered index. A small value counts as 0. */
  measure(reader: Reader, done: (sizes: readonly number[]) => void): void {
    const names = [...this.wantedValues.values()];
    const inMemory = names.map((name) => reader.storedBytesNow(name));
    reader.heads.entries(names, (entries) => {
      const sizes = entries.map((entry) => {
        if (typeof entry === 'object') return entry.bytes;
        return entry === 'small' ? 0 : unsizedBytes;
      });
      done(sizes.map((bytes, at) => inMemory[at] ?? bytes));
    });
  }

  /** Reads the first wanted values, up to `maxReadBytes`, and keeps only the outline of those whose bytes no command needs. */
  fetchPortion(reader: Reader, sizes: number[], done: (error: Error | undefined) => void): void {
    const portion: [string, KeyName][] = [];
    let bytes = 0;
    for (const wanted of this.wantedValues) {
      bytes += sizes[portion.length] ?? 0;
      if (bytes > maxReadBytes && portion.length > 0) break;
      portion.push(wanted);
    }
    sizes.splice(0, portion.length);
    const keep: Parameters<Reader['fetch']>[1] = (error, stored) => {
      for (const [at, [name, { bucketId, key }]] of portion.entries()) {
        const value = stored[at];
        const isWhole = value === undefined || this.wantedWhole?.has(name) !== false;
        this.values.set(bucketId, key, isWhole ? value : new ValueOutline(value));
        this.wantedValues.delete(name);
      }
      done(error);
    };
    const dataKeys = portion.map(([, name]) => dataKeyOf(name));
    reader.fetch(dataKeys, keep, minHeadedBytes - 1);
  }

  /** Reads the missing values and records from the engine. */
  fetch(engine: Engine, reader: Reader, done: (error: Error | undefined) => void): void {
    let failure: Error | undefined;
    let open = 2;
    const finish = (error: Error | undefined): void => {
      failure ??= error;
      if (--open === 0) done(failure);
    };
    const names = [...this.wantedValues.values()];
    if (names.length === 0) finish(undefined);
    else
      reader.fetch(names.map(dataKeyOf), (error, stored) => {
        names.forEach(({ bucketId, key }, at) => {
          this.values.set(bucketId, key, stored[at]);
        });
        finish(error);
      });
    const recordNames = [...this.wantedRecords.keys()];
    if (recordNames.length === 0) finish(undefined);
    else
      engine.getMany([...this.wantedRecords.values()], (error, found) => {
        recordNames.forEach((name, at) => {
          const record = found[at];
          if (record !== undefined) this.records.set(name, record);
        });
        finish(error);
      });
  }
}
