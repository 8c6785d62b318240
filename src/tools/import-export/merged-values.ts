/**
 * Imports records into leaderless buckets of CRDTs. An export holds a counter, set, flag or map as JSON; this file
 * converts that JSON into the operations that give a key this value. Importing a record again changes nothing, because
 * a counter is incremented by the difference from its current value.
 */
import {
  bytesOfShown,
  isRingraftError,
  type MemberExpiries,
  RingraftError,
  type SetExpiries,
} from '../../base/index.js';
import {
  type BatchOperation,
  type Change,
  maxEditItems,
  type Settled,
  type WriteOptions,
} from '../../client/core/index.js';
import { parsedJson } from './member-expiries.js';
import type { ImportClient } from './record.js';

/** The CRDT types. Buckets of the other merge kinds store plain bytes. */
export const mergedKinds = ['counter', 'set', 'flag', 'map'] as const;
export type MergedKind = (typeof mergedKinds)[number];

export type MergedRecord = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly options: WriteOptions;
  /** The expiry times of members or fields, in the shape of the value. Their TTLs are computed from `nowMs`. */
  readonly expiries?: { readonly times: MemberExpiries; readonly nowMs: number };
};

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const isNumber = (value: unknown): value is number => Number.isSafeInteger(value);

type Shape = {
  readonly what: string;
  readonly is: (value: unknown) => boolean;
  readonly hasNumbers?: true;
};

const shapes: Readonly<Record<MergedKind, Shape>> = {
  counter: { what: 'an integer', is: isNumber, hasNumbers: true },
  set: { what: 'a JSON list of strings', is: Array.isArray },
  flag: { what: 'true or false', is: (value) => typeof value === 'boolean' },
  map: { what: 'a JSON object', is: isObject, hasNumbers: true },
};

function unfit(what: string, wanted: string): never {
  throw new RingraftError('BAD_REQUEST', `${what} must be ${wanted}`);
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
function additions(value: readonly unknown[], times: SetExpiries | undefined, nowMs: number): Change[] {
  const groups = new Map<number | null | undefined, Set<unknown>>();
  for (const [at, member] of value.entries()) {
    const time = typeof times === 'object' ? times?.[at] : times;
    groups.set(time, (groups.get(time) ?? new Set()).add(member));
  }
  return [...groups].flatMap(([time, group]) => {
    const members = [...group].map((each) => bytesOfShown(each) ?? unfit('a member of a set', 'a string'));
    const life = ttlOf(time, nowMs);
    return Array.from(
      { length: life === undefined ? 0 : Math.ceil(members.length / maxEditItems) },
      (_, at): Change => ({
        op: 'add',
        members: members.slice(at * maxEditItems, (at + 1) * maxEditItems),
        ...life,
      }),
    );
  });
}

/** `now` is the current value in the bucket. */
function changesFor(value: unknown, now: unknown, times: SetExpiries | undefined, nowMs: number): Change[] {
  if (Array.isArray(value)) return additions(value, times, nowMs);
  const life = ttlOf(times as number | undefined, nowMs);
  if (life === undefined) return [];
  if (isNumber(value)) return [{ op: 'incr', by: value - (isNumber(now) ? now : 0), ...life }];
  if (typeof value === 'boolean') return [value ? { op: 'enable', ...life } : { op: 'disable' }];
  return [
    {
      op: 'put',
      value: bytesOfShown(value) ?? unfit('a field of a map', 'a string, an integer, a list or a boolean'),
      ...life,
    },
  ];
}

function changesOf(value: unknown, now: unknown, { expiries }: MergedRecord): readonly Change[] {
  const { times, nowMs = 0 } = expiries ?? {};
  if (!isObject(value)) return changesFor(value, now, times as SetExpiries | undefined, nowMs);
  const timesOfFields = new Map<string, SetExpiries>(Object.entries(times ?? {}));
  return Object.entries(value).flatMap(([field, each]) => {
    const changes = changesFor(each, isObject(now) ? now[field] : undefined, timesOfFields.get(field), nowMs);
    return changes.map((change) => ({ ...change, field }));
  });
}

const itemsOf = (change: Change): number => ('members' in change ? change.members.length : 1);

/** Packs the changes, in order, into as few edits as possible. */
function asEdits(all: readonly Change[], { key, options }: MergedRecord): readonly BatchOperation[] {
  const edits: Change[][] = [];
  let items = Number.POSITIVE_INFINITY;
  for (const change of all) {
    if (items + itemsOf(change) > maxEditItems) {
      edits.push([]);
      items = 0;
    }
    edits.at(-1)?.push(change);
    items += itemsOf(change);
  }
  return edits.map((changes) => ({ op: 'edit', key, changes, options }));
}

/**
 * The fallback for a cluster that does not support `edit`: one operation per member or field. Each costs a node as much
 * work as writing the whole key.
 */
const oneByOne = (changes: readonly Change[], { key, options: shared }: MergedRecord): readonly BatchOperation[] =>
  changes.flatMap((whole): readonly BatchOperation[] => {
    const { field, ttlMs, ...change } = { ttlMs: undefined, ...whole };
    const options = { ...shared, ...(field !== undefined && { field }), ...(ttlMs !== undefined && { ttlMs }) };
    if ('members' in change) return change.members.map((member) => ({ op: 'add', key, member, options }));
    return [{ ...change, key, options } as BatchOperation];
  });

export class MergedStoring {
  /** False once the cluster has refused an edit because its feature level is too low. */
  private takesEdits = true;

  constructor(
    private readonly client: Pick<ImportClient, 'get' | 'batch'>,
    private readonly bucket: string,
    private readonly kind: MergedKind,
    private readonly timeoutMs: number,
  ) {}

  /** Returns the outcome of the first operation that failed, or success. */
  async store(record: MergedRecord): Promise<Settled<unknown>> {
    try {
      const value = parsedJson(record.value);
      const { what, is, hasNumbers = false } = shapes[this.kind];
      if (!is(value))
        unfit(`a value in a bucket of ${this.kind}s`, `${what}, not ${record.value.toString().slice(0, 40)}`);
      const now = hasNumbers
        ? await this.client.get(this.bucket, record.key, { timeoutMs: this.timeoutMs })
        : undefined;
      return await this.write(changesOf(value, parsedJson(now?.value), record), record);
    } catch (error) {
      if (error instanceof RingraftError) return { ok: false, error };
      throw error;
    }
  }

  private async write(changes: readonly Change[], record: MergedRecord): Promise<Settled<unknown>> {
    const isSeveral = changes.length > 1 || changes.some((change) => itemsOf(change) > 1);
    if (isSeveral && this.takesEdits) {
      const outcome = await this.edit(changes, record);
      if (outcome.ok || !isRingraftError(outcome.error, 'CONFIG')) return outcome;
      this.takesEdits = false;
    }
    return this.run(oneByOne(changes, record));
  }

  /**
   * Retries once after an unknown outcome. The client does not retry a large edit, so the loss of one node would
   * otherwise stop the import. An edit without increments is idempotent. If the retry fails too, the first outcome is
   * returned, since that attempt may have been applied.
   */
  private async edit(changes: readonly Change[], record: MergedRecord): Promise<Settled<unknown>> {
    const edits = asEdits(changes, record);
    const first = await this.run(edits);
    const isUnknown = !first.ok && isRingraftError(first.error) && first.error.happened === 'unknown';
    if (!isUnknown || changes.some(({ op }) => op === 'incr')) return first;
    const second = await this.run(edits);
    return second.ok ? second : first;
  }

  private async run(operations: readonly BatchOperation[]): Promise<Settled<unknown>> {
    const outcomes = await this.client.batch(this.bucket, operations);
    return outcomes.find(({ ok }) => !ok) ?? { ok: true, result: undefined };
  }
}
