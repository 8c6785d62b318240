/**
 * Adapters for `connect()`: an administrator's store, which uses the direct client, or an application's, which uses the
 * public subjects.
 */
import { type Random, randomBetween } from '../../../src/base/index.js';
import { type BucketInfo, type Codec, PartlyFailedError, type Store } from '../../../src/index.js';
import { collect } from '../collect.js';
import { clientKeyOps, isPastDeadline, methodOf, settledOutcome, type UntypedApi } from './client-doors.js';
import {
  bytesOf,
  comparisonNames,
  type Door,
  failureOf,
  type OptionNames,
  outcomeOf,
  sameNames,
  sortByName,
  spellOptions,
  supportedOptionsOf,
  whereNames,
  whereOf,
} from './door.js';
import { multiKeyOutcomeOf } from './model.js';
import {
  adminOps,
  type CallOutcome,
  changesOf,
  conditions,
  findOps,
  hasOneKind,
  leaseOps,
  type ModelCall,
  type ModelOp,
  type OptionName,
  optionsOf,
  partsOf,
  queryOps,
  restrictingOptions,
  withParts,
} from './vocabulary.js';

/** Refuses anything but a string, as the codec of a typed program would. */
const latin1: Codec<string> = {
  encode: (value) => (typeof value === 'string' ? bytesOf(value) : value),
  decode: (bytes) => bytes.toString('latin1'),
};

const commonNames: OptionNames = {
  ...sameNames(...conditions, 'requestId', 'purge', 'lease', 'revision', 'consistency', 'readQuorum', 'available'),
  ...sameNames('signal', 'initial', 'field', 'strict', 'context', 'writeQuorum', 'prefix', 'gte', 'lt', 'reverse'),
  ...sameNames('limit', 'withExpiry', 'onMore', 'mode', 'defaultLevel', 'maxValueBytes', 'cacheShare', 'cacheEvict'),
  ...sameNames('maxBytes', 'evict', 'history', 'markerTtlMs', 'announce', 'merge', 'unique'),
  ...sameNames('filter', 'keepTtl', 'keepLifetime', 'ifMissing'),
  ordered: 'kind',
  afterKey: 'after',
  snapshot: 'snapshot',
  ttlMs: 'ttl',
  timeoutMs: 'timeout',
  maxStalenessMs: 'maxStaleness',
  afterToken: 'after',
  by: '(by)',
  leaseRevision: '(revision of the lease)',
};

function names(op: ModelOp): OptionNames {
  if (op === 'find.where') return whereNames;
  if (op === 'txn.when') return { ...commonNames, ...comparisonNames };
  if (op.startsWith('transact.')) return { ...commonNames, inBucket: '(bucket)' };
  return op === 'touch' || op === 'txn.touch' ? { ...commonNames, ttlMs: '(ttl)' } : commonNames;
}

/** The model has the settings of the cluster map, where `ordered` and `mode` give the kind. */
const bucketOutcomeOf = ({ kind, ...settings }: BucketInfo): CallOutcome => ({
  ...settings,
  ...(kind === 'ordered' && { ordered: true }),
  ...(kind === 'leaderless' && { mode: kind }),
});

class StoreAdapter {
  constructor(
    private readonly store: Store,
    private readonly random: Random,
    private readonly door: () => Door,
  ) {}

  private flipCoin(): boolean {
    return randomBetween(this.random, 0, 1) === 0;
  }

  /** On every other call, absent options that select nothing are passed as undefined, which must mean the same. */
  private undefinedOptions(op: ModelOp): object {
    const supportedNames = this.flipCoin()
      ? supportedOptionsOf(this.door(), op)
          .filter((option) => !restrictingOptions.includes(option))
          .map((option) => names(op)[option] ?? '')
      : [];
    return Object.fromEntries(supportedNames.filter((name) => !name.startsWith('(')).map((name) => [name, undefined]));
  }

  /** The arguments between the key and the options, and the options. */
  private argumentsOf(call: ModelCall, abortController = new AbortController()): [unknown[], Record<string, unknown>] {
    const { op, value } = call;
    const fields = spellOptions(call, names(op), (provided, type, option) => {
      if (type === 'duration') return this.flipCoin() ? provided : `${provided}ms`;
      if (option === 'ordered') return 'ordered';
      if (type === 'callback') return () => {};
      if (provided === 'abortedLater') setTimeout(() => abortController.abort(), 50);
      if (type === 'signal') return provided === 'aborted' ? AbortSignal.abort() : abortController.signal;
      return option === 'lease' ? { name: provided, revision: call.options.leaseRevision } : provided;
    });
    const { '(by)': by, '(ttl)': ttl = 'forever', '(bucket)': _, '(revision of the lease)': _r, ...provided } = fields;
    const options = { ...this.undefinedOptions(op), ...provided };
    const verb = op.slice(op.indexOf('.') + 1);
    if (verb === 'incr') return [[by], options];
    if (verb === 'touch') return [[ttl], options];
    if (verb === 'edit') return [[changesOf(value, String)], options];
    if (verb === 'append') return [[bytesOf(value)], options];
    if (verb === 'update') return [[(old: string) => old + value], options];
    return [['put', 'putIfAbsent', 'add', 'remove', 'contains'].includes(verb) ? [value] : [], options];
  }

  private bucket(name: unknown): UntypedApi {
    return this.store.bucket(name as string, { codec: latin1 }) as unknown as UntypedApi;
  }

  /** Calls the method of a part. One without options gets no object for them. */
  private callPart(target: UntypedApi, part: ModelCall, ...leadingArgs: unknown[]): unknown {
    const [middleArgs, options] = this.argumentsOf(part);
    const trailingArgs = Object.keys(options).length === 0 ? [] : [options];
    return target[methodOf(part.op.slice(part.op.indexOf('.') + 1))]?.(
      ...leadingArgs,
      part.key,
      ...middleArgs,
      ...trailingArgs,
    );
  }

  private async runTransactionBuilder(call: ModelCall): Promise<CallOutcome> {
    const transaction = this.bucket(call.bucket).transaction?.() as unknown as UntypedApi;
    const { parts = [] } = call;
    for (const part of parts) {
      if (part === parts.find(({ isElse }) => isElse === true)) transaction.otherwise?.();
      this.callPart(transaction, part);
    }
    return outcomeOf(await transaction.run?.(this.argumentsOf(call)[1]));
  }

  private async transact(call: ModelCall): Promise<CallOutcome> {
    const abortController = new AbortController();
    const work = async (transaction: unknown): Promise<CallOutcome> => {
      const read: unknown[] = [];
      for (const part of call.parts ?? []) {
        const result = await this.callPart(
          transaction as UntypedApi,
          part,
          this.bucket(part.options.inBucket ?? call.bucket),
        );
        if (part.op === 'transact.get') read.push(result ?? null);
      }
      if (call.options.signal === 'abortedMeanwhile') abortController.abort();
      return { read };
    };
    return this.store.transact(work, this.argumentsOf(call, abortController)[1]);
  }

  private async administer(call: ModelCall): Promise<CallOutcome> {
    const { op, bucket, key, value } = call;
    const admin = this.store.admin as unknown as UntypedApi;
    const [, fields] = this.argumentsOf(call);
    const options = fields.mode === 'leaderless' ? { ...fields, mode: undefined, kind: fields.mode } : fields;
    const operands = { buckets: [], dropIndex: [bucket, key], createIndex: [bucket, key, value] }[op as string] ?? [
      bucket,
    ];
    const trailingArgs = optionsOf(op).length === 0 && call.mistake === undefined ? [] : [options];
    try {
      const result: unknown = await admin[op]?.(...operands, ...trailingArgs);
      if (op === 'buckets') return { buckets: sortByName((result as BucketInfo[]).map(bucketOutcomeOf)) };
      return result === undefined ? {} : bucketOutcomeOf(result as BucketInfo);
    } catch (error) {
      // Since its release `createIndex` rejects with the reason of its signal.
      if ((error as Error).name === 'AbortError') return { error: { code: 'CLOSED', happened: 'no' } };
      throw error;
    }
  }

  private async query(call: ModelCall): Promise<CallOutcome> {
    const { op, key } = call;
    const [, options] = this.argumentsOf(call);
    let next: string | undefined;
    if (op === 'find' && call.mistake?.option !== 'onMore') options.onMore = (after: string) => (next = after);
    const leadingArgs = findOps.includes(op) ? [whereOf(call)] : [];
    const result: unknown = this.bucket(call.bucket)[op]?.(
      ...leadingArgs,
      ...(op === 'findRank' ? [key] : []),
      options,
    );
    if (op === 'keys')
      return { items: (await collect(result as AsyncIterable<string>)).map((itemKey) => ({ key: itemKey })) };
    if (op === 'scan' || op === 'find')
      return outcomeOf({ items: await collect(result as AsyncIterable<unknown>), next });
    const number = await result;
    if (op !== 'findRank') return { count: number };
    return number === undefined ? { found: false } : { rank: number };
  }

  private async sendMultiKey(call: ModelCall): Promise<CallOutcome> {
    const { op, keys = [], value } = call;
    const list = op === 'putMany' ? keys.map((key) => [key, value]) : keys;
    try {
      const results = await this.bucket(call.bucket)[op]?.(list, this.argumentsOf(call)[1]);
      return { items: (results as unknown as unknown[]).map(outcomeOf) };
    } catch (error) {
      if (error instanceof PartlyFailedError) return multiKeyOutcomeOf(error.outcomes.map(settledOutcome));
      throw error;
    }
  }

  async send(call: ModelCall): Promise<CallOutcome> {
    const { op, key } = call;
    if (adminOps.includes(op)) return this.administer(call);
    if (op === 'txn') return this.runTransactionBuilder(call);
    if (op === 'transact') return this.transact(call);
    if (call.keys !== undefined) return this.sendMultiKey(call);
    if (queryOps.includes(op)) return this.query(call);
    const [middleArgs, options] = this.argumentsOf(call);
    const method = op === 'putIfAbsent' ? 'create' : methodOf(op);
    const result: unknown = await this.bucket(call.bucket)[method]?.(key, ...middleArgs, options);
    return op === 'contains' ? { found: result } : outcomeOf(result);
  }
}

/** Leases are objects that renew themselves here: see `surface.ts`. */
const dataOps: readonly ModelOp[] = [
  ...clientKeyOps.filter((op) => !leaseOps.includes(op)),
  'putIfAbsent',
  'update',
  'getMany',
  'putMany',
  'deleteMany',
  'getTogether',
  'scan',
  'keys',
  'count',
  ...findOps,
  'find.where',
  'txn',
  ...partsOf('txn'),
  'transact',
  ...partsOf('transact'),
];

function canMistype(op: ModelOp, option: OptionName, value: unknown): boolean {
  // As in every release, a transaction takes null for the default amount.
  if (op === 'txn.incr' && option === 'by') return value !== null;
  if (option === 'unique') return value !== null;
  return option !== 'leaseRevision' && option !== 'inBucket' && !isPastDeadline(option, value);
}

export function storeDoor(role: 'administrator' | 'application', store: Store, random: Random): Door {
  const isAdministrator = role === 'administrator';
  const adapter: StoreAdapter = new StoreAdapter(store, random, () => door);
  const door: Door = {
    name: `${role}'s store`,
    ops: isAdministrator ? [...dataOps, ...adminOps] : dataOps,
    names,
    unsupportedOptions: { count: ['limit'] },
    // The model has no labels. tests/system/jetstream/default-domain.test.ts checks them.
    adapterNames: (op) => (op.endsWith('Bucket') ? ['description', 'metadata'] : []),
    ignoredOptions: (op) =>
      op === 'findCount' ? ['reverse'] : /^(transact|(txn|transact)\.(get|del))$/.test(op) ? ['ttlMs'] : [],
    omittedFields: (op) => (queryOps.includes(op) ? ['more', 'consistency'] : []),
    // A lease is an object with a name and a revision.
    canExpress: (call) =>
      hasOneKind(call) &&
      withParts(call).every(({ options }) => (options.lease === undefined) === (options.leaseRevision === undefined)),
    canMistype,
    send: (call) => adapter.send(call).catch(failureOf),
  };
  return door;
}
