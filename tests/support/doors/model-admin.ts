/** The model of bucket and index administration. */
import { hasDuplicates } from './model-queries.js';
import { type Bucket, compare, isLeaderless, isOrdered, Refusal, refuseIf, type State, skipIf } from './state.js';
import type { Call, Options, Outcome } from './vocabulary.js';

function shown(bucket: Bucket): Outcome {
  const common = { mode: 'consistent', ttlMs: 0, maxValueBytes: 0, cacheShare: 0, announce: false };
  const absent = { cacheEvict: undefined, maxBytes: undefined, evict: undefined, markerTtlMs: undefined };
  const own = isLeaderless(bucket)
    ? { merge: 'siblings', writeQuorum: 1, readQuorum: 1, strict: false }
    : { defaultLevel: 'linearizable', history: 1 };
  const indexes = [...bucket.indexes]
    .sort(([one], [other]) => compare(one, other))
    .map(([name, { on, unique }]) => ({ name, on, unique: unique || undefined }));
  const { name, settings } = bucket;
  const normalized = { ordered: settings.ordered || undefined, indexes: indexes.length > 0 ? indexes : undefined };
  return { name, ...common, ...absent, ...own, ...settings, ...normalized };
}

function configure(bucket: Bucket, asked: Options): Outcome {
  const settings = { ...bucket.settings, ...asked };
  const { merge, writeQuorum, readQuorum, strict, defaultLevel, history, announce, maxBytes } = settings;
  if (settings.mode === 'leaderless') {
    refuseIf([defaultLevel, history, maxBytes].some((each) => each !== undefined) || announce === true);
    refuseIf((writeQuorum ?? 1) > 1 || (readQuorum ?? 1) > 1);
  } else {
    refuseIf([merge, writeQuorum, readQuorum, strict].some((each) => each !== undefined));
  }
  if (settings.ordered === true) refuseIf(settings.mode === 'leaderless' || settings.evict !== undefined);
  else refuseIf(settings.markerTtlMs !== undefined);
  refuseIf(settings.evict !== undefined && maxBytes === undefined);
  refuseIf(settings.cacheEvict !== undefined && settings.cacheShare === undefined);
  bucket.settings = settings;
  return shown(bucket);
}

function createIndex(bucket: Bucket, { key: name, value: on, options }: Call): Outcome {
  const known = bucket.indexes.get(name);
  refuseIf(isLeaderless(bucket));
  refuseIf(known !== undefined && known.on !== on, 'CONFLICT');
  const unique = options.unique === true || known?.unique === true;
  const isBroken = unique && hasDuplicates(bucket, on);
  bucket.indexes.set(name, { on, unique: unique && !isBroken });
  return isBroken ? { error: { code: 'NOT_UNIQUE' } } : {};
}

export function administer(state: State, call: Call): Outcome {
  const { op, bucket: name, key, options } = call;
  if (op === 'buckets') {
    return { buckets: [...state.buckets.values()].sort((one, other) => compare(one.name, other.name)).map(shown) };
  }
  if (op === 'createBucket') {
    const { ifMissing, ...settings } = options;
    if (state.buckets.has(name)) {
      const actual = shown(state.bucket(name));
      // A leaderless bucket takes no read level, but reports this one.
      const known: Outcome = { defaultLevel: 'quorum', ...actual };
      const isSame = Object.entries(settings).every(([setting, value]) => (known[setting] ?? false) === value);
      refuseIf(ifMissing !== true || !isSame, 'CONFLICT');
      return actual;
    }
    const maps = { entries: new Map(), cells: new Map(), leases: new Map(), indexes: new Map() };
    state.buckets.set(name, { name, settings: {}, ...maps });
    return configure(state.bucket(name), settings);
  }
  const bucket = state.bucket(name);
  if (op === 'changeBucket') {
    const { mode, merge, ordered } = options;
    skipIf(Object.keys(options).length === 0 && call.mistake === undefined);
    refuseIf(mode !== undefined && (mode === 'leaderless') !== isLeaderless(bucket));
    refuseIf(ordered !== undefined && ordered !== isOrdered(bucket));
    refuseIf(merge !== undefined && merge !== (bucket.settings.merge ?? 'siblings'));
    return configure(bucket, options);
  }
  if (op === 'createIndex') return createIndex(bucket, call);
  if (op === 'removeBucket') state.buckets.delete(name);
  else if (!bucket.indexes.delete(key)) throw new Refusal('NOT_FOUND');
  return {};
}
