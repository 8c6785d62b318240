/** Adapters for the direct client (`connectClient`): its methods, and operations as data through `batch` and `run`. */
import { type Random, randomBetween } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { Settled } from '../../../src/protocol/calls/index.js';
import { collect } from '../collect.js';
import {
  bytesOf,
  comparisonNames,
  type Door,
  failureOf,
  type OptionEncoder,
  type OptionNames,
  outcomeOf,
  sameNames,
  spellOptions,
  whereNames,
  whereOf,
} from './door.js';
import { missingBucket } from './generator.js';
import { multiKeyOutcomeOf } from './model.js';
import {
  type CallOutcome,
  changesOf,
  conditions,
  findOps,
  keyOps,
  type ModelCall,
  type ModelOp,
  type OptionName,
  partsOf,
} from './vocabulary.js';

/** The adapters pass options that the types forbid, as a JavaScript program can. */
export type UntypedApi = Record<string, (...args: unknown[]) => never>;

/** Methods by their names in the client. */
export const methodOf = (op: string): string => (op === 'del' ? 'delete' : op);

const commonNames: OptionNames = {
  ...sameNames(...conditions, 'ttlMs', 'requestId', 'purge', 'lease', 'leaseRevision', 'maxOldValueBytes', 'revision'),
  ...sameNames('consistency', 'readQuorum', 'maxStalenessMs', 'available', 'timeoutMs'),
  ...sameNames('field', 'strict', 'context', 'writeQuorum', 'prefix', 'gte', 'lt', 'reverse', 'limit', 'keysOnly'),
  ...sameNames('withExpiry', 'withOver', 'everyPlace', 'stallTimeoutMs', 'onLevel', 'onMore', 'keepTtl'),
  keepLifetime: 'keepLifetime',
  filter: 'filter',
  snapshot: 'snapshot',
  afterToken: 'after',
};

function names(op: ModelOp): OptionNames {
  if (op === 'find.where') return whereNames;
  if (op === 'txn.when') return { ...commonNames, ...comparisonNames, inBucket: 'bucket' };
  if (op.startsWith('txn.')) return { ...commonNames, by: 'by', inBucket: 'bucket' };
  return { ...commonNames, by: '(by)', ...(op === 'touch' || op === 'grant' ? { ttlMs: '(ttlMs)' } : {}) };
}

/** Programs of release 0.6 may pass null for these, and mean that the option is absent. */
const nullableOptions: readonly OptionName[] = [
  'consistency',
  'available',
  'purge',
  'keepTtl',
  'keepLifetime',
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
export const isPastDeadline = (option: OptionName, value: unknown): boolean =>
  /timeoutMs$/i.test(option) && value === -1;

const encode: OptionEncoder = (value, type) => {
  if (type === 'callback') return () => {};
  return type === 'bytes' ? bytesOf(value) : value;
};

export const settledOutcome = (settled: Settled<unknown>): CallOutcome =>
  settled.ok ? outcomeOf(settled.result) : failureOf(settled.error);

const valueFieldsOf = ({ op, value }: ModelCall): Readonly<Record<string, unknown>> => {
  if (op === 'edit') return { changes: changesOf(value, bytesOf) };
  if (['put', 'append', 'txn.put', 'txn.append'].includes(op)) return { value: bytesOf(value) };
  return ['add', 'remove', 'contains'].includes(op) ? { member: bytesOf(value) } : {};
};

function requestOf({ parts = [] }: ModelCall): object {
  const partOf = (part: ModelCall): object => ({
    ...(part.op === 'txn.when' ? {} : { op: methodOf(part.op.slice('txn.'.length)) }),
    key: part.key,
    ...valueFieldsOf(part),
    ...spellOptions(part, names(part.op), encode),
  });
  const operations = parts.filter(({ op }) => op !== 'txn.when');
  return {
    if: parts.filter(({ op }) => op === 'txn.when').map(partOf),
    do: operations.filter(({ isElse }) => isElse !== true).map(partOf),
    else: operations.filter(({ isElse }) => isElse === true).map(partOf),
  };
}

async function query(client: UntypedApi, call: ModelCall, providedOptions: object): Promise<CallOutcome> {
  const { op, bucket, key } = call;
  const callbackFields: Record<string, unknown> = {};
  const onLevel = (consistency: string): unknown => Object.assign(callbackFields, { consistency });
  const onMore = (next: string): unknown => Object.assign(callbackFields, { next });
  const options: Record<string, unknown> = { onLevel, ...(op === 'find' ? { onMore } : {}), ...providedOptions };
  if (call.mistake?.type !== 'mistyped') Object.assign(options, { onLevel }, op === 'find' ? { onMore } : {});
  const where = findOps.includes(op) ? [whereOf(call)] : [];
  const result: unknown = client[op]?.(bucket, ...where, ...(op === 'findRank' ? [key] : []), options);
  if (op === 'scan' || op === 'find') {
    return outcomeOf({ items: await collect(result as AsyncIterable<unknown>), ...callbackFields });
  }
  const number = await result;
  if (op === 'findRank') return number === undefined ? { found: false } : { rank: number };
  return { count: number, ...callbackFields };
}

async function callMethod(client: UntypedApi, call: ModelCall, usesLookUp: boolean): Promise<CallOutcome> {
  const { op, bucket, key, value, keys = [] } = call;
  const { '(by)': by, '(ttlMs)': ttlMs, ...options } = spellOptions(call, names(op), encode);
  const invoke = (method: string, ...args: unknown[]): unknown => client[method]?.(bucket, ...args, options);
  const invokeMany = async (list: unknown): Promise<CallOutcome> =>
    multiKeyOutcomeOf(((await invoke(op, list)) as Settled<unknown>[]).map(settledOutcome));
  switch (op) {
    case 'getMany':
    case 'deleteMany':
      return invokeMany(keys);
    case 'putMany':
      return invokeMany(keys.map((itemKey) => [itemKey, bytesOf(value)]));
    case 'getTogether':
      return { items: ((await invoke(op, keys)) as unknown[]).map(outcomeOf) };
    case 'txn':
      return outcomeOf(await invoke('transact', requestOf(call)));
    case 'incr':
      return outcomeOf(await invoke(op, key, by));
    case 'touch':
    case 'grant':
      return outcomeOf(await invoke(op, key, ttlMs));
    default:
      if (!keyOps.includes(op)) return query(client, call, options);
      if (op === 'get' && usesLookUp) return outcomeOf(((await invoke('lookUp', key)) as { item: unknown }).item);
      return outcomeOf(await invoke(methodOf(op), key, ...Object.values(valueFieldsOf(call))));
  }
}

const batchNames = (op: ModelOp): OptionNames => ({ ...names(op), ttlMs: 'ttlMs' });

async function sendAsData(client: DirectClient, call: ModelCall, isSingle: boolean): Promise<CallOutcome> {
  const { '(by)': by, ...options } = spellOptions(call, batchNames(call.op), encode);
  const operation = { op: methodOf(call.op), key: call.key, ...valueFieldsOf(call), by, options } as never;
  if (isSingle) return outcomeOf((await client.run(call.bucket, operation)).result);
  const [settled] = await client.batch(call.bucket, [operation]);
  return settled?.ok === true ? outcomeOf(settled.result.result) : failureOf(settled?.error);
}

/** `ttl`, `putIfAbsent` and `cas` are `exists` and `put` here. */
export const clientKeyOps = keyOps.filter((op) => !['ttl', 'putIfAbsent', 'cas'].includes(op));

/** A count or a rank is about all that a query finds, in whatever form and order. */
export const ignoredListOptions: Partial<Record<ModelOp, readonly OptionName[]>> = {
  count: ['reverse', 'keysOnly', 'withExpiry'],
  findCount: ['reverse', 'keysOnly', 'limit', 'afterToken', 'onMore'],
  findRank: ['keysOnly', 'limit', 'afterToken', 'onMore', 'everyPlace'],
};

/** The client lists fewer options once it knows the kind of the bucket. */
const withProbeBucket = (call: ModelCall): ModelCall =>
  call.mistake?.type === 'unknown' && keyOps.includes(call.op) ? { ...call, bucket: missingBucket } : call;

export function clientDoors(client: DirectClient, random: Random): Record<'direct' | 'asData', Door> {
  const flipCoin = (): boolean => randomBetween(random, 0, 1) === 0;
  const sharedTraits = {
    canMistype: (_op: ModelOp, option: OptionName, value: unknown) =>
      !isPastDeadline(option, value) && (value !== null || !nullableOptions.includes(option)),
    ignoredOptions: (op: ModelOp) => ignoredListOptions[op] ?? ignoredWithWarning(op),
    omittedFields: (op: ModelOp) => (op === 'scan' ? ['more'] : []),
  };
  const multiKeyOps = [
    'getMany',
    'putMany',
    'deleteMany',
    'getTogether',
    'scan',
    'count',
    'find.where',
    'txn',
  ] as const;
  return {
    direct: {
      name: 'direct client',
      ops: [...clientKeyOps, ...multiKeyOps, ...findOps, ...partsOf('txn')],
      names,
      adapterNames: (op) =>
        op.startsWith('txn.') ? ['op', 'key', 'value'] : op === 'touch' || op === 'grant' ? ['ttlMs'] : [],
      ...sharedTraits,
      send: (call) => callMethod(client as unknown as UntypedApi, withProbeBucket(call), flipCoin()).catch(failureOf),
    },
    asData: {
      name: 'direct client, batch and run',
      ops: clientKeyOps,
      names: batchNames,
      ...sharedTraits,
      send: (call) =>
        sendAsData(client, withProbeBucket(call), call.mistake?.type === 'unknown' || flipCoin()).catch(failureOf),
    },
  };
}

function ignoredWithWarning(op: ModelOp): readonly OptionName[] {
  if (op === 'txn.get') return ['revision', 'ttlMs'];
  return op.startsWith('txn.') && op !== 'txn.when' ? ['ttlMs'] : [];
}
