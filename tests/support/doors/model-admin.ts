/** The model of bucket and index administration. */
import { hasDuplicates } from './model-queries.js';
import {
  compare,
  isLeaderless,
  isOrdered,
  type ModelBucket,
  ModelRefusal,
  type ModelState,
  refuseIf,
  skipIf,
} from './state.js';
import type { CallOutcome, ModelCall, ModelOptions } from './vocabulary.js';

function bucketViewOf(bucket: ModelBucket): CallOutcome {
  const commonDefaults = { mode: 'consistent', ttlMs: 0, maxValueBytes: 0, cacheShare: 0, announce: false };
  const absentFields = { cacheEvict: undefined, maxBytes: undefined, evict: undefined, markerTtlMs: undefined };
  const modeDefaults = isLeaderless(bucket)
    ? { merge: 'siblings', writeQuorum: 1, readQuorum: 1, strict: false }
    : { defaultLevel: 'linearizable', history: 1 };
  const indexes = [...bucket.indexes]
    .sort(([one], [other]) => compare(one, other))
    .map(([name, { on, unique }]) => ({ name, on, unique: unique || undefined }));
  const { name, settings } = bucket;
  const normalized = { ordered: settings.ordered || undefined, indexes: indexes.length > 0 ? indexes : undefined };
  return { name, ...commonDefaults, ...absentFields, ...modeDefaults, ...settings, ...normalized };
}

function configure(bucket: ModelBucket, requestedSettings: ModelOptions): CallOutcome {
  const settings = { ...bucket.settings, ...requestedSettings };
  const { merge, writeQuorum, readQuorum, strict, defaultLevel, history, announce, maxBytes } = settings;
  if (settings.mode === 'leaderless') {
    refuseIf([defaultLevel, history, maxBytes].some((setting) => setting !== undefined) || announce === true);
    refuseIf((writeQuorum ?? 1) > 1 || (readQuorum ?? 1) > 1);
  } else {
    refuseIf([merge, writeQuorum, readQuorum, strict].some((setting) => setting !== undefined));
  }
  if (settings.ordered === true) refuseIf(settings.mode === 'leaderless' || settings.evict !== undefined);
  else refuseIf(settings.markerTtlMs !== undefined);
  refuseIf(settings.evict !== undefined && maxBytes === undefined);
  refuseIf(settings.cacheEvict !== undefined && settings.cacheShare === undefined);
  bucket.settings = settings;
  return bucketViewOf(bucket);
}

function createIndex(bucket: ModelBucket, { key: name, value: on, options }: ModelCall): CallOutcome {
  const existingIndex = bucket.indexes.get(name);
  refuseIf(isLeaderless(bucket));
  refuseIf(existingIndex !== undefined && existingIndex.on !== on, 'CONFLICT');
  const unique = options.unique === true || existingIndex?.unique === true;
  const violatesUniqueness = unique && hasDuplicates(bucket, on);
  bucket.indexes.set(name, { on, unique: unique && !violatesUniqueness });
  return violatesUniqueness ? { error: { code: 'NOT_UNIQUE' } } : {};
}

export function administer(state: ModelState, call: ModelCall): CallOutcome {
  const { op, bucket: name, key, options } = call;
  if (op === 'buckets') {
    return {
      buckets: [...state.buckets.values()].sort((one, other) => compare(one.name, other.name)).map(bucketViewOf),
    };
  }
  if (op === 'createBucket') {
    const { ifMissing, ...settings } = options;
    if (state.buckets.has(name)) {
      const existingBucket = bucketViewOf(state.bucket(name));
      // A leaderless bucket takes no read level, but reports this one.
      const effectiveSettings: CallOutcome = { defaultLevel: 'quorum', ...existingBucket };
      const isSame = Object.entries(settings).every(
        ([setting, value]) => (effectiveSettings[setting] ?? false) === value,
      );
      refuseIf(ifMissing !== true || !isSame, 'CONFLICT');
      return existingBucket;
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
  else if (!bucket.indexes.delete(key)) throw new ModelRefusal('NOT_FOUND');
  return {};
}
