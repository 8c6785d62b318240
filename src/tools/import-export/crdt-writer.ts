/**
 * Imports records into leaderless buckets of CRDTs. An export holds a counter, set, flag or map as JSON; this file
 * converts that JSON into the operations that give a key this value. Importing a record again changes nothing, because
 * a counter is incremented by the difference from its current value.
 */
import {
  fromJsonBytes,
  isRingraftError,
  type MemberExpiries,
  RingraftError,
  type SetExpiries,
} from '../../base/index.js';
import type { BatchOperation, Change, Settled, WriteOptions } from '../../protocol/calls/index.js';
import { maxEditItems } from '../../protocol/wire/index.js';
import { tryParseJson } from './member-expiries.js';
import type { ImportClient } from './record.js';

/** The CRDT types. Buckets of the other merge kinds store plain bytes. */
export const crdtKinds = ['counter', 'set', 'flag', 'map'] as const;
export type CrdtKind = (typeof crdtKinds)[number];

export type CrdtRecord = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly options: WriteOptions;
  /** The expiry times of members or fields, in the shape of the value. Their TTLs are computed from `nowMs`. */
  readonly expiries?: { readonly times: MemberExpiries; readonly nowMs: number };
};

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const isInteger = (value: unknown): value is number => Number.isSafeInteger(value);

type ValueShape = {
  readonly description: string;
  readonly matches: (value: unknown) => boolean;
  readonly hasNumbers?: true;
};

const shapes: Readonly<Record<CrdtKind, ValueShape>> = {
  counter: { description: 'an integer', matches: isInteger, hasNumbers: true },
  set: { description: 'a JSON list of strings', matches: Array.isArray },
  flag: { description: 'true or false', matches: (value) => typeof value === 'boolean' },
  map: { description: 'a JSON object', matches: isObject, hasNumbers: true },
};

function throwInvalidValue(description: string, expected: string): never {
  throw new RingraftError('BAD_REQUEST', `${description} must be ${expected}`);
}

/**
 * Converts an expiry time to the TTL of a change, or to undefined if it has passed. A change without `ttlMs` gets the
 * record's TTL.
 */
function ttlOf(time: number | null | undefined, nowMs: number): { readonly ttlMs?: number } | undefined {
  if (time === null || time === undefined) return {};
  return time > nowMs ? { ttlMs: Math.ceil(time - nowMs) } : undefined;
}

/** Members with the same expiry time become one change, or several if they exceed `maxEditItems`. */
function setAddChanges(value: readonly unknown[], times: SetExpiries | undefined, nowMs: number): Change[] {
  const membersByExpiry = new Map<number | null | undefined, Set<unknown>>();
  for (const [index, member] of value.entries()) {
    const time = typeof times === 'object' ? times?.[index] : times;
    membersByExpiry.set(time, (membersByExpiry.get(time) ?? new Set()).add(member));
  }
  return [...membersByExpiry].flatMap(([time, group]) => {
    const members = [...group].map((item) => fromJsonBytes(item) ?? throwInvalidValue('a member of a set', 'a string'));
    const ttlOption = ttlOf(time, nowMs);
    return Array.from(
      { length: ttlOption === undefined ? 0 : Math.ceil(members.length / maxEditItems) },
      (_, index): Change => ({
        op: 'add',
        members: members.slice(index * maxEditItems, (index + 1) * maxEditItems),
        ...ttlOption,
      }),
    );
  });
}

/** `current` is the current value in the bucket. */
function changesForField(value: unknown, current: unknown, times: SetExpiries | undefined, nowMs: number): Change[] {
  if (Array.isArray(value)) return setAddChanges(value, times, nowMs);
  const ttlOption = ttlOf(times as number | undefined, nowMs);
  if (ttlOption === undefined) return [];
  if (isInteger(value)) return [{ op: 'incr', by: value - (isInteger(current) ? current : 0), ...ttlOption }];
  if (typeof value === 'boolean') return [value ? { op: 'enable', ...ttlOption } : { op: 'disable' }];
  return [
    {
      op: 'put',
      value: fromJsonBytes(value) ?? throwInvalidValue('a field of a map', 'a string, an integer, a list or a boolean'),
      ...ttlOption,
    },
  ];
}

function changesForRecord(value: unknown, current: unknown, { expiries }: CrdtRecord): readonly Change[] {
  const { times, nowMs = 0 } = expiries ?? {};
  if (!isObject(value)) return changesForField(value, current, times as SetExpiries | undefined, nowMs);
  const timesByField = new Map<string, SetExpiries>(Object.entries(times ?? {}));
  return Object.entries(value).flatMap(([field, item]) => {
    const changes = changesForField(
      item,
      isObject(current) ? current[field] : undefined,
      timesByField.get(field),
      nowMs,
    );
    return changes.map((change) => ({ ...change, field }));
  });
}

const itemCountOf = (change: Change): number => ('members' in change ? change.members.length : 1);

/** Packs the changes, in order, into as few edits as possible. */
function asEdits(allChanges: readonly Change[], { key, options }: CrdtRecord): readonly BatchOperation[] {
  const edits: Change[][] = [];
  let items = Number.POSITIVE_INFINITY;
  for (const change of allChanges) {
    if (items + itemCountOf(change) > maxEditItems) {
      edits.push([]);
      items = 0;
    }
    edits.at(-1)?.push(change);
    items += itemCountOf(change);
  }
  return edits.map((changes) => ({ op: 'edit', key, changes, options }));
}

/** A change of one member or field needs no `edit`. */
const asSingleOperations = (
  changes: readonly Change[],
  { key, options: sharedOptions }: CrdtRecord,
): readonly BatchOperation[] =>
  changes.flatMap((fullChange): readonly BatchOperation[] => {
    const { field, ttlMs, ...change } = { ttlMs: undefined, ...fullChange };
    const options = { ...sharedOptions, ...(field !== undefined && { field }), ...(ttlMs !== undefined && { ttlMs }) };
    if ('members' in change) return change.members.map((member) => ({ op: 'add', key, member, options }));
    return [{ ...change, key, options } as BatchOperation];
  });

export class CrdtWriter {
  constructor(
    private readonly client: Pick<ImportClient, 'get' | 'batch'>,
    private readonly bucket: string,
    private readonly kind: CrdtKind,
    private readonly timeoutMs: number,
  ) {}

  /** Returns the outcome of the first operation that failed, or success. */
  async store(record: CrdtRecord): Promise<Settled<unknown>> {
    try {
      const value = tryParseJson(record.value);
      const { description, matches, hasNumbers = false } = shapes[this.kind];
      if (!matches(value))
        throwInvalidValue(
          `a value in a bucket of ${this.kind}s`,
          `${description}, not ${record.value.toString().slice(0, 40)}`,
        );
      const current = hasNumbers
        ? await this.client.get(this.bucket, record.key, { timeoutMs: this.timeoutMs })
        : undefined;
      return await this.write(changesForRecord(value, tryParseJson(current?.value), record), record);
    } catch (error) {
      if (error instanceof RingraftError) return { ok: false, error };
      throw error;
    }
  }

  private async write(changes: readonly Change[], record: CrdtRecord): Promise<Settled<unknown>> {
    const hasSeveralItems = changes.length > 1 || changes.some((change) => itemCountOf(change) > 1);
    return hasSeveralItems
      ? this.sendEditsWithRetry(changes, record)
      : this.sendBatch(asSingleOperations(changes, record));
  }

  /**
   * Retries once after an unknown outcome. The client does not retry a large edit, so the loss of one node would
   * otherwise stop the import. An edit without increments is idempotent. If the retry fails too, the first outcome is
   * returned, since that attempt may have been applied.
   */
  private async sendEditsWithRetry(changes: readonly Change[], record: CrdtRecord): Promise<Settled<unknown>> {
    const edits = asEdits(changes, record);
    const firstOutcome = await this.sendBatch(edits);
    const isOutcomeUnknown =
      !firstOutcome.ok && isRingraftError(firstOutcome.error) && firstOutcome.error.happened === 'unknown';
    if (!isOutcomeUnknown || changes.some(({ op }) => op === 'incr')) return firstOutcome;
    const retryOutcome = await this.sendBatch(edits);
    return retryOutcome.ok ? retryOutcome : firstOutcome;
  }

  private async sendBatch(operations: readonly BatchOperation[]): Promise<Settled<unknown>> {
    const outcomes = await this.client.batch(this.bucket, operations);
    return outcomes.find(({ ok }) => !ok) ?? { ok: true, result: undefined };
  }
}
