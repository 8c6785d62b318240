/**
 * Generates random calls. Keys and values are few, and conditions are often taken from the model's state, so that calls
 * hit what earlier ones wrote.
 */
import { type Random, randomBetween } from '../../../src/base/index.js';
import { type Door, hangTimeoutMs, supportedOptionsOf } from './door.js';
import { contextPrefix, fieldFor, malformedContext } from './model-leaderless.js';
import { currentVersionOf, isLeaderless, type ModelBucket, type ModelState } from './state.js';
import {
  adminOps,
  callOf,
  findOps,
  futureRevision,
  hourMs,
  instantTtlMs,
  leaseOps,
  type ModelCall,
  type ModelOp,
  type ModelOptions,
  type OptionName,
  optionTypes,
  partsOf,
  queryOps,
} from './vocabulary.js';

const leaderlessOptions = (merge: string): ModelOptions => ({ mode: 'leaderless', merge });

/** The buckets with data. Their settings stay as they are: clients keep a copy of the cluster map for a while. */
export const dataBuckets: Readonly<Record<string, ModelOptions>> = {
  plain: {},
  versions: { history: 4 },
  ordered: { ordered: true },
  orderedVersions: { ordered: true, history: 3 },
  limited: { ttlMs: 9 * hourMs, maxValueBytes: 8, defaultLevel: 'one' },
  users: {},
  large: {},
  ...Object.fromEntries(
    ['siblings', 'newest', 'counter', 'set', 'flag', 'map'].map((kind) => [kind, leaderlessOptions(kind)]),
  ),
};

/** The buckets in which an option has the most effect. */
const bucketsFor: Partial<Record<OptionName, readonly string[]>> = {
  field: ['map'],
  context: ['siblings'],
  lease: ['plain', 'ordered'],
  leaseRevision: ['plain', 'ordered'],
  purge: ['versions', 'orderedVersions'],
  revision: ['versions', 'orderedVersions'],
  keepTtl: ['limited', 'plain', 'ordered', 'users'],
  keepLifetime: ['limited', 'plain', 'ordered', 'users'],
};

export const missingBucket = 'nowhere';
const spareLeaderlessBucket = 'spare-3';
export const permanentIndexes = ['age', 'tags'];
export const keys = ['{t}.a', '{t}.b', 'a.1', 'a.2', 'b.1', 'c'];
const leases = ['{t}.lease', '{t}.other'];
const bounds = ['a', 'a.2', 'b', 'c', '{'];
const prefixes = ['a', 'a.', 'b.', '{t}.'];
const values = ['x', 'yz', '5', '-12', '40', '', 'two words', '\xff\x00\n'];
const ages = [17, 18, 30, 41, '18', 'old', 'older', true, null];

const policies = ['lru', 'lfu', 'fifo'];

/** The values of options that do not depend on the state. */
const choices: Partial<Record<OptionName, readonly unknown[]>> = {
  initial: ['first'],
  maxOldValueBytes: [1, 100],
  by: [-3, 0, 2, 10],
  readQuorum: [1, 1, 2],
  writeQuorum: [1, 1, 2],
  maxStalenessMs: [600_000],
  timeoutMs: [hangTimeoutMs - 1],
  stallTimeoutMs: [hangTimeoutMs - 1],
  signal: ['live', 'live', 'live', 'live', 'aborted'],
  onLevel: [true],
  onMore: [true],
  startsWith: ['o', 'olde'],
  prefix: prefixes,
  filter: ['*.1', 'a.*', '*', '*.>', '{t}.>', 'a.2', '*.a'],
  gte: bounds,
  lt: bounds,
  afterKey: bounds,
  limit: [1, 2, 3],
  afterToken: ['after a page'],
  is: ['=', '!=', '<', '<=', '>', '>='],
  hasNumber: [-12, 0, 5, 40],
  inBucket: ['plain', 'versions', 'ordered'],
  markerTtlMs: [hourMs, 2 * hourMs],
  defaultLevel: ['lease', 'quorum', 'one'],
  history: [2, 9],
  unique: [true, false],
  maxValueBytes: [100, 2000],
  maxBytes: [2 ** 26, 2 ** 27],
  cacheShare: [0.125, 0.25],
  cacheEvict: policies,
  evict: policies,
};

/** Options that are refused, as a rule, without another one. */
const companionOptions: Partial<Record<OptionName, ModelOptions>> = {
  readQuorum: { consistency: 'quorum' },
  maxStalenessMs: { consistency: 'one' },
  leaseRevision: { lease: '{t}.lease' },
  markerTtlMs: { ordered: true },
  keepTtl: { ttlMs: 5 * hourMs },
  evict: { maxBytes: 2 ** 26 },
  cacheEvict: { cacheShare: 0.125 },
};

/** Options with a fixed set of values, each of which is a case of its own. */
export function enumValuesOf(op: ModelOp, option: OptionName): readonly unknown[] | undefined {
  if (option === 'signal') return op === 'transact' ? ['aborted', 'abortedMeanwhile'] : ['aborted'];
  return option === 'is' ? ['!=', '<', '<=', '>', '>='] : undefined;
}

export class CallGenerator {
  private requestCount = 0;

  constructor(
    private readonly random: Random,
    private readonly session: { readonly state: ModelState; tokens(prefix: string): readonly string[] },
  ) {}

  pick<T>(list: readonly T[]): T {
    return list[randomBetween(this.random, 0, list.length - 1)] as T;
  }

  chance(percent: number): boolean {
    return randomBetween(this.random, 1, 100) <= percent;
  }

  shuffled<T>(list: readonly T[]): T[] {
    const weightedItems = list.map((item) => ({ item, sortKey: this.random.nextU32() }));
    return weightedItems.sort((one, other) => one.sortKey - other.sortKey).map(({ item }) => item);
  }

  private bucketFor(op: ModelOp, requiredOption: OptionName | undefined): string {
    if (op === 'createIndex' || op === 'dropIndex') return this.pick(['users', 'users', 'users', 'set']);
    if (adminOps.includes(op)) return this.pick(['spare-1', 'spare-2', spareLeaderlessBucket]);
    const suitableBuckets = requiredOption === undefined ? undefined : bucketsFor[requiredOption];
    if (suitableBuckets !== undefined && this.chance(60)) return this.pick(suitableBuckets);
    if (this.chance(10) && op !== 'grant')
      return this.pick(Object.keys(dataBuckets).filter((name) => name !== 'large'));
    if (findOps.includes(op)) return 'users';
    if (['add', 'remove', 'contains', 'members', 'edit'].includes(op)) return this.pick(['set', 'set', 'map']);
    if (op === 'enable' || op === 'disable') return this.pick(['flag', 'flag', 'map']);
    if (leaseOps.includes(op)) return this.pick(['plain', 'versions', 'ordered', 'orderedVersions']);
    if (this.chance(30)) return this.pick([op === 'incr' ? 'counter' : 'siblings', 'newest', 'map']);
    return this.pick(['plain', 'plain', 'versions', 'versions', 'ordered', 'orderedVersions', 'users', 'limited']);
  }

  private valueIn(bucket: string): string {
    if (bucket === 'set' || bucket === 'map') return this.pick(['x', 'yz', '\xff\x00\n']);
    if (bucket !== 'users') return this.pick(values);
    const tags = this.shuffled(['new', 'old', 'top']).slice(this.pick([0, 1, 2]));
    return JSON.stringify({ email: this.pick(['a', 'b', 'c', 'd', 'e', 'f', null]), age: this.pick(ages), tags });
  }

  private bucketOf({ bucket, options }: ModelCall): ModelBucket | undefined {
    return this.session.state.buckets.get(options.inBucket ?? bucket);
  }

  private revisionOf(call: ModelCall): number {
    const bucket = this.bucketOf(call);
    const versions = bucket?.entries.get(call.key)?.versions.filter((version) => version.op === 'put') ?? [];
    const candidates = leaseOps.includes(call.op) ? [bucket?.leases.get(call.key)] : [...versions, versions.at(-1)];
    return this.pick([0, futureRevision, ...candidates.flatMap((candidate) => candidate?.revision ?? [])]);
  }

  private storedValueOf(call: ModelCall): string {
    const bucket = this.bucketOf(call);
    return (bucket && this.chance(50) ? currentVersionOf(bucket, call.key)?.value : undefined) ?? this.pick(values);
  }

  /** A value of the right type. A few are out of range for the bucket. */
  valueOf(call: ModelCall, option: OptionName): unknown {
    const { op, bucket, key, options } = call;
    switch (option) {
      case 'ifRevision':
      case 'hasRevision':
        return this.revisionOf(call);
      case 'revision':
        return this.revisionOf(call) || futureRevision;
      case 'ifValue':
      case 'hasValue':
        return this.storedValueOf(call);
      case 'ttlMs':
        return ['add', 'edit', 'enable'].includes(op) ? instantTtlMs : this.pick([1, 2, 3, 4]) * hourMs;
      case 'requestId':
        return `request-${++this.requestCount}`;
      case 'lease':
        return options.lease ?? this.pick(leases);
      case 'leaseRevision':
        return (this.chance(60) && this.bucketOf(call)?.leases.get(options.lease ?? '')?.revision) || futureRevision;
      case 'consistency':
        return this.pick(['linearizable', 'one', ...(queryOps.includes(op) ? [] : ['lease', 'quorum'])]);
      case 'field':
        return fieldFor(op === 'putMany' || op === 'update' ? 'put' : op) ?? this.pick(['newest', 'counter']);
      case 'context':
        return this.pick([malformedContext, ...this.session.tokens(contextPrefix(bucket, key)).slice(-3)]);
      case 'merge':
        return this.pick(['newest', 'set', this.bucketOf(call)?.settings.merge ?? 'siblings']);
      case 'mode':
        return bucket === spareLeaderlessBucket ? 'leaderless' : this.pick(['consistent', 'available', 'leaderless']);
      default:
        if (option in choices) return this.pick(choices[option] ?? []);
        if (optionTypes[option] !== 'operand') return this.chance(85);
        return this.pick(key === 'tags' ? ['new', 'old'] : ages.filter((age) => age !== null || option === 'equals'));
    }
  }

  private withOptions(door: Door, baseCall: ModelCall, requiredOption: OptionName | undefined): ModelCall {
    const supportedOptions = supportedOptionsOf(door, baseCall.op);
    const bucket = this.session.state.buckets.get(baseCall.bucket);
    const isLeaderlessBucket = bucket !== undefined && isLeaderless(bucket);
    const neededOptions: OptionName[] = [
      ...(baseCall.bucket === 'map' && this.chance(90) ? (['field'] as const) : []),
      ...(baseCall.op === 'createBucket' && baseCall.bucket === spareLeaderlessBucket ? (['mode'] as const) : []),
      ...(requiredOption === 'lease' && supportedOptions.includes('leaseRevision') && this.chance(50)
        ? (['leaseRevision'] as const)
        : []),
      ...(baseCall.op === 'grant' ? (['ttlMs'] as const) : []),
      ...(baseCall.op === 'cas' ? [this.pick(supportedOptions.filter((option) => option.startsWith('if')))] : []),
      ...(baseCall.op === 'txn.when' ? [this.pick(['hasRevision', 'hasValue', 'hasNumber'] as const)] : []),
    ];
    // A page token comes from an earlier call, and a unique index is slow to build, so these are chosen only on
    // request.
    const randomOptions = supportedOptions.filter(
      (option) => !['afterToken', 'unique'].includes(option) && this.chance(isLeaderlessBucket ? 6 : 14),
    );
    const isReplaced = (option: OptionName): boolean =>
      /^(if|has)/.test(option) && option.slice(0, 2) === requiredOption?.slice(0, 2);
    let call = baseCall;
    for (const option of [
      ...neededOptions.filter((neededOption) => !isReplaced(neededOption)),
      ...randomOptions,
      ...(requiredOption ? [requiredOption] : []),
    ]) {
      if (!supportedOptions.includes(option)) continue;
      if (option in companionOptions && this.chance(70))
        call = { ...call, options: { ...call.options, ...companionOptions[option] } };
      call = { ...call, options: { ...call.options, [option]: this.valueOf(call, option) } };
    }
    const { equals, inBucket } = call.options;
    if (equals !== undefined)
      return { ...call, options: requiredOption === undefined || requiredOption === 'equals' ? { equals } : {} };
    // Revisions belong to a key of one bucket.
    const hasForeignRevision =
      inBucket !== undefined && (call.options.ifRevision ?? call.options.hasRevision) !== undefined;
    if (!hasForeignRevision) return call;
    const name = call.op === 'txn.when' ? 'hasRevision' : 'ifRevision';
    return { ...call, options: { ...call.options, [name]: this.revisionOf(call) } };
  }

  private drawPart(door: Door, op: ModelOp, bucket: string, requiredOption?: OptionName): ModelCall {
    const part = this.withOptions(door, this.bareCall(op, bucket), requiredOption);
    return op.startsWith('txn.') && op !== 'txn.when' && this.chance(25) ? { ...part, isElse: true } : part;
  }

  private partsFor(
    door: Door,
    parentOp: ModelOp,
    bucket: string,
    focusOp: ModelOp,
    requiredOption?: OptionName,
  ): ModelCall[] {
    if (findOps.includes(parentOp))
      return [this.drawPart(door, 'find.where', bucket, focusOp === parentOp ? undefined : requiredOption)];
    const otherOps = Array.from({ length: this.pick([1, 1, 2, 3]) }, () => this.pick(partsOf(parentOp)));
    const parts = otherOps.filter((op) => op !== focusOp).map((op) => this.drawPart(door, op, bucket));
    if (focusOp !== parentOp)
      parts.splice(this.pick([0, 1, 2]), 0, this.drawPart(door, focusOp, bucket, requiredOption));
    const sectionOf = ({ op, isElse }: ModelCall): number => (op === 'txn.when' ? 0 : isElse === true ? 2 : 1);
    return parts.sort((one, other) => sectionOf(one) - sectionOf(other));
  }

  /** A call of the operation `focusOp`, or with `focusOp` as a part, that has the option `requiredOption`. */
  call(door: Door, focusOp: ModelOp, requiredOption?: OptionName, inBucket?: string): ModelCall {
    const op = focusOp === 'find.where' ? this.pick(findOps) : (focusOp.split('.')[0] as ModelOp);
    const bucket = inBucket ?? this.bucketFor(op, requiredOption);
    const call = this.withOptions(door, this.bareCall(op, bucket), op === focusOp ? requiredOption : undefined);
    const { key } = call;
    if (op.endsWith('Many') || op === 'getTogether') {
      // A revision or a context is that of the first key.
      const otherKeys = this.shuffled(
        keys.filter((otherKey) => otherKey !== key && otherKey.startsWith('{t}') === key.startsWith('{t}')),
      );
      const { context, ...options } = call.options;
      const isPortable = context === undefined || context === malformedContext;
      const multiKeyCall = { ...call, keys: [key, ...otherKeys.slice(0, this.pick([1, 2]))] };
      const revision = options.ifRevision === undefined ? {} : { ifRevision: this.pick([0, futureRevision]) };
      return { ...multiKeyCall, options: { ...(isPortable ? call.options : options), ...revision } };
    }
    const hasParts = findOps.includes(op) || partsOf(op).length > 0;
    return hasParts ? { ...call, parts: this.partsFor(door, op, bucket, focusOp, requiredOption) } : call;
  }

  private keyFor(op: ModelOp): string {
    if (op.endsWith('Index')) return 'email';
    if (op === 'find.where') return this.pick([...permanentIndexes, 'age', 'email']);
    if (op === 'deletePrefix') return this.pick(prefixes);
    if (leaseOps.includes(op)) return this.pick(leases);
    const isKeyless = [...adminOps, ...queryOps, 'txn', 'transact'].includes(op) && op !== 'findRank';
    return isKeyless ? '' : this.pick(keys);
  }

  /** A call without options. */
  private bareCall(op: ModelOp, bucket: string): ModelCall {
    const key = this.keyFor(op);
    if (op === 'createIndex') return callOf(op, bucket, key, `$.${key}`);
    if (/append|update/.test(op)) return callOf(op, bucket, key, this.pick(['', '0', 'z', '\xfe']));
    return callOf(op, bucket, key, /put|cas|^(add|remove|contains|edit)$/.test(op) ? this.valueIn(bucket) : '');
  }
}
