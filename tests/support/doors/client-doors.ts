/** Adapters for the direct client (`connectClient`): its methods, and operations as data through `batch` and `run`. */
import { type Random, randomBetween } from '../../../src/base/index.js';
import type { RingraftClient, Settled } from '../../../src/index.js';
import {
  bytesOf,
  comparisonNames,
  type Door,
  type Encode,
  failureOf,
  listOf,
  type Names,
  outcomeOf,
  sameNames,
  spelt,
  whereNames,
  whereOf,
} from './door.js';
import { missingBucket } from './generator.js';
import { ofManyKeys } from './model.js';
import {
  type Call,
  changesOf,
  conditions,
  findOps,
  keyOps,
  type Op,
  type Option,
  type Outcome,
  partsOf,
} from './vocabulary.js';

/** The adapters pass options that the types forbid, as a JavaScript program can. */
export type Untyped = Record<string, (...args: unknown[]) => never>;

/** Methods by their names in the client. */
export const methodOf = (op: string): string => (op === 'del' ? 'delete' : op);

const common: Names = {
  ...sameNames(...conditions, 'ttlMs', 'requestId', 'purge', 'lease', 'leaseRevision', 'maxOldValueBytes', 'revision'),
  ...sameNames('consistency', 'readQuorum', 'maxStalenessMs', 'available', 'timeoutMs'),
  ...sameNames('field', 'strict', 'context', 'writeQuorum', 'prefix', 'gte', 'lt', 'reverse', 'limit', 'keysOnly'),
  ...sameNames('withExpiry', 'withOver', 'everyPlace', 'stallTimeoutMs', 'onLevel', 'onMore', 'keepTtl'),
  filter: 'filter',
  snapshot: 'snapshot',
  afterToken: 'after',
};

function names(op: Op): Names {
  if (op === 'find.where') return whereNames;
  if (op === 'txn.when') return { ...common, ...comparisonNames, inBucket: 'bucket' };
  if (op.startsWith('txn.')) return { ...common, by: 'by', inBucket: 'bucket' };
  return { ...common, by: '(by)', ...(op === 'touch' || op === 'grant' ? { ttlMs: '(ttlMs)' } : {}) };
}

/** Released programs pass null for these, and mean that the option is absent. */
const nullIsAbsent: readonly Option[] = [
  'consistency',
  'available',
  'ifAbsent',
  'purge',
  'keepTtl',
  'timeoutMs',
  'stallTimeoutMs',
  'reverse',
  'keysOnly',
  'withExpiry',
  'withOver',
  'snapshot',
  'by',
];

/** A program that passes the time left until its deadline may pass a negative one. */
export const isPastDeadline = (option: Option, value: unknown): boolean => /timeoutMs$/i.test(option) && value === -1;

const encode: Encode = (value, type) => {
  if (type === 'callback') return () => {};
  return type === 'bytes' ? bytesOf(value) : value;
};

export const settledOutcome = (settled: Settled<unknown>): Outcome =>
  settled.ok ? outcomeOf(settled.result) : failureOf(settled.error);

const valueFor = ({ op, value }: Call): Readonly<Record<string, unknown>> => {
  if (op === 'edit') return { changes: changesOf(value, bytesOf) };
  if (['put', 'append', 'txn.put', 'txn.append'].includes(op)) return { value: bytesOf(value) };
  return ['add', 'remove', 'contains'].includes(op) ? { member: bytesOf(value) } : {};
};

function requestOf({ parts = [] }: Call): object {
  const partOf = (part: Call): object => ({
    ...(part.op === 'txn.when' ? {} : { op: methodOf(part.op.slice('txn.'.length)) }),
    key: part.key,
    ...valueFor(part),
    ...spelt(part, names(part.op), encode),
  });
  const work = parts.filter(({ op }) => op !== 'txn.when');
  return {
    if: parts.filter(({ op }) => op === 'txn.when').map(partOf),
    do: work.filter(({ isElse }) => isElse !== true).map(partOf),
    else: work.filter(({ isElse }) => isElse === true).map(partOf),
  };
}

async function query(client: Untyped, call: Call, given: object): Promise<Outcome> {
  const { op, bucket, key } = call;
  const told: Record<string, unknown> = {};
  const onLevel = (consistency: string): unknown => Object.assign(told, { consistency });
  const onMore = (next: string): unknown => Object.assign(told, { next });
  const options: Record<string, unknown> = { onLevel, ...(op === 'find' ? { onMore } : {}), ...given };
  if (call.mistake?.type !== 'mistyped') Object.assign(options, { onLevel }, op === 'find' ? { onMore } : {});
  const where = findOps.includes(op) ? [whereOf(call)] : [];
  const result: unknown = client[op]?.(bucket, ...where, ...(op === 'findRank' ? [key] : []), options);
  if (op === 'scan' || op === 'find') {
    return outcomeOf({ items: await listOf(result as AsyncIterable<unknown>), ...told });
  }
  const number = await result;
  if (op === 'findRank') return number === undefined ? { found: false } : { rank: number };
  return { count: number, ...told };
}

async function byMethod(client: Untyped, call: Call, looksUp: boolean): Promise<Outcome> {
  const { op, bucket, key, value, keys = [] } = call;
  const { '(by)': by, '(ttlMs)': ttlMs, ...options } = spelt(call, names(op), encode);
  const ask = (method: string, ...args: unknown[]): unknown => client[method]?.(bucket, ...args, options);
  const many = async (list: unknown): Promise<Outcome> =>
    ofManyKeys(((await ask(op, list)) as Settled<unknown>[]).map(settledOutcome));
  switch (op) {
    case 'getMany':
    case 'deleteMany':
      return many(keys);
    case 'putMany':
      return many(keys.map((each) => [each, bytesOf(value)]));
    case 'getTogether':
      return { items: ((await ask(op, keys)) as unknown[]).map(outcomeOf) };
    case 'txn':
      return outcomeOf(await ask('transact', requestOf(call)));
    case 'incr':
      return outcomeOf(await ask(op, key, by));
    case 'touch':
    case 'grant':
      return outcomeOf(await ask(op, key, ttlMs));
    default:
      if (!keyOps.includes(op)) return query(client, call, options);
      if (op === 'get' && looksUp) return outcomeOf(((await ask('lookUp', key)) as { item: unknown }).item);
      return outcomeOf(await ask(methodOf(op), key, ...Object.values(valueFor(call))));
  }
}

const namesInData = (op: Op): Names => ({ ...names(op), ttlMs: 'ttlMs' });

async function asData(client: RingraftClient, call: Call, isAlone: boolean): Promise<Outcome> {
  const { '(by)': by, ...options } = spelt(call, namesInData(call.op), encode);
  const operation = { op: methodOf(call.op), key: call.key, ...valueFor(call), by, options } as never;
  if (isAlone) return outcomeOf((await client.run(call.bucket, operation)).result);
  const [settled] = await client.batch(call.bucket, [operation]);
  return settled?.ok === true ? outcomeOf(settled.result.result) : failureOf(settled?.error);
}

/** `ttl`, `putIfAbsent` and `cas` are `exists` and `put` here. */
export const clientKeyOps = keyOps.filter((op) => !['ttl', 'putIfAbsent', 'cas'].includes(op));

/** A count or a rank is about all that a query finds, in whatever form and order. */
export const sharedWithLists: Partial<Record<Op, readonly Option[]>> = {
  count: ['reverse', 'keysOnly', 'withExpiry'],
  findCount: ['reverse', 'keysOnly', 'limit', 'afterToken', 'onMore'],
  findRank: ['keysOnly', 'limit', 'afterToken', 'onMore', 'everyPlace'],
};

/** The client lists fewer options once it knows the kind of the bucket. */
const probing = (call: Call): Call =>
  call.mistake?.type === 'unknown' && keyOps.includes(call.op) ? { ...call, bucket: missingBucket } : call;

export function clientDoors(client: RingraftClient, random: Random): Record<'direct' | 'asData', Door> {
  const toss = (): boolean => randomBetween(random, 0, 1) === 0;
  const shared = {
    canMistype: (_op: Op, option: Option, value: unknown) =>
      !isPastDeadline(option, value) && (value !== null || !nullIsAbsent.includes(option)),
    ignores: (op: Op) => sharedWithLists[op] ?? ignoredWithWarning(op),
    omits: (op: Op) => (op === 'scan' ? ['more'] : []),
  };
  const several = ['getMany', 'putMany', 'deleteMany', 'getTogether', 'scan', 'count', 'find.where', 'txn'] as const;
  return {
    direct: {
      name: 'direct client',
      ops: [...clientKeyOps, ...several, ...findOps, ...partsOf('txn')],
      names,
      ownNames: (op) =>
        op.startsWith('txn.') ? ['op', 'key', 'value'] : op === 'touch' || op === 'grant' ? ['ttlMs'] : [],
      ...shared,
      send: (call) => byMethod(client as unknown as Untyped, probing(call), toss()).catch(failureOf),
    },
    asData: {
      name: 'direct client, batch and run',
      ops: clientKeyOps,
      names: namesInData,
      ...shared,
      send: (call) => asData(client, probing(call), call.mistake?.type === 'unknown' || toss()).catch(failureOf),
    },
  };
}

function ignoredWithWarning(op: Op): readonly Option[] {
  if (op === 'txn.get') return ['revision', 'ttlMs'];
  return op.startsWith('txn.') && op !== 'txn.when' ? ['ttlMs'] : [];
}
