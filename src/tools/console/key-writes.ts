/**
 * The one path of the console's writes to keys. It reads the key at the strongest level, compares it with the version
 * that the page showed, and writes with the revision or causal context of that read.
 *
 * Invariants:
 * 1. A write replaces or deletes only values that the page showed. A leaderless bucket has no conditions, so there a
 *    `newest` value or a map's field that is written between the read and the write can still be lost.
 * 2. A request id is applied at most once, however often a page sends it.
 */
import { assertNever, isRingraftError, majorityOf, RingraftError } from '../../base/index.js';
import { parseDuration } from '../../base/text/index.js';
import { leaseOptionsOf, withKeptLifetime } from '../../client/core/index.js';
import type { Merged, ReadOptions, WriteOptions } from '../../protocol/calls/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { ConsoleDeps } from './deps.js';
import { requireTypedConfirmation } from './fields.js';
import { keyDisplayName } from './key-display.js';
import { keyStateOf } from './key-state.js';
import { decodeKeyId } from './keys.js';
import { fieldOf, type KeyState, missingFieldVersion, missingKeyVersion, type WriteOutcome } from './messages/keys.js';
import type { ConsoleCommandFields } from './messages/requests.js';

type Request = ConsoleCommandFields['write'];
type Target = ConsoleDeps & { readonly bucket: MapBucket; readonly replication: number; readonly key: Buffer };
type Send = () => Promise<Partial<Merged>>;

/** The number of request ids that are remembered. A page repeats only its latest requests. */
const maxRememberedRequests = 1000;

const replacingOperations: readonly Request['op'][] = ['put', 'delete', 'drop'];

/** Whether the request would discard something that the page has not shown, or create something that exists. */
function isConflict({ op, field, version }: Request, current: KeyState): boolean {
  if (version === current.version || (field !== undefined && version === fieldOf(current, field).version)) return false;
  // The removal of a key stays in its history, so a restore discards nothing.
  if (op === 'restore') return current.version !== missingKeyVersion;
  // The other operations merge with concurrent writes.
  return replacingOperations.includes(op) || version === missingKeyVersion || version === missingFieldVersion;
}

const strongestRead = ({ bucket, replication, timeoutMs }: Target): ReadOptions =>
  bucket.mode === 'leaderless'
    ? { readQuorum: replication, strict: false, timeoutMs }
    : { consistency: 'linearizable', available: false, timeoutMs };

async function readCurrent(target: Target, options = strongestRead(target)) {
  const { client, bucket, key } = target;
  const read = await client.lookUp(bucket.name, key, options);
  return { ...read, current: keyStateOf(bucket, key, read) };
}

/** Where the last write wins, a write from a minority would discard the values that only the other replicas have. */
async function readForComparison(target: Target, request: Request) {
  const { bucket, replication, timeoutMs } = target;
  const read = await readCurrent(target);
  const isLastWriteWins = bucket.merging?.kind === 'newest' || bucket.merging?.kind === 'map';
  const needsMajority = isLastWriteWins && replacingOperations.includes(request.op);
  if (read.quorum !== 'missed' || !needsMajority || isConflict(request, read.current)) return read;
  return readCurrent(target, { readQuorum: majorityOf(replication), strict: true, timeoutMs }).catch(
    (cause: unknown) => {
      if (!isRingraftError(cause, 'NO_QUORUM')) throw cause;
      const message = `nothing was written: a majority of the key's replicas cannot be read, and may have a newer value. Try again later, or overwrite it with kvctl`;
      throw new RingraftError('NO_QUORUM', message, { cause });
    },
  );
}

/** A put keeps the key's lease, and its TTL unless `ttl` is given. A blank `ttl` means the bucket's. */
async function withLifetime(target: Target, ttl: string | undefined, options: WriteOptions): Promise<WriteOptions> {
  const { client, bucket, key, timeoutMs } = target;
  if (ttl === undefined)
    return withKeptLifetime(client, bucket.name, key, { ...options, timeoutMs }, strongestRead(target));
  const lease = options.ifRevision && (await leaseOptionsOf(client, { bucket: bucket.name, key }, {}, timeoutMs));
  return { ...options, ...lease, ...(ttl.trim() !== '' && { ttlMs: parseDuration(ttl) }) };
}

async function prepare(target: Target, request: Request, current: KeyState, options: WriteOptions): Promise<Send> {
  const { client, key, timeoutMs } = target;
  const { bucket, field } = request;
  // A counter, set or flag that a put replaces has no lifetime that a value could keep.
  const replacesValue = field === undefined || fieldOf(current, field).kind === 'value';
  const preparePut = async (value: Buffer, ttl?: string): Promise<Send> => {
    const putOptions = await withLifetime(target, replacesValue ? ttl : (ttl ?? ''), options);
    return () => client.put(bucket, key, value, putOptions);
  };
  switch (request.op) {
    case 'put':
      return preparePut(Buffer.from(request.base64, 'base64'), request.ttl);
    case 'restore': {
      const oldVersion = await client.get(bucket, key, { revision: request.from, timeoutMs });
      if (oldVersion !== undefined) return preparePut(oldVersion.value);
      throw new RingraftError('NOT_FOUND', `revision ${request.from} is no longer in the history of the key`);
    }
    case 'delete':
    case 'drop':
      return () => client.delete(bucket, key, options);
    case 'incr':
      return () => client.incr(bucket, key, request.by, options);
    case 'add':
    case 'remove':
      return () => client[request.op](bucket, key, Buffer.from(request.base64, 'base64'), options);
    case 'enable':
    case 'disable':
      return () => client[request.op](bucket, key, options);
    default:
      return assertNever(request);
  }
}

/** `repeat` responds to a repetition of a request that was applied, or may have been. */
type Attempt = ({ readonly outcome: WriteOutcome } | { readonly error: unknown }) & {
  readonly repeat?: (() => Promise<Attempt>) | undefined;
};

function savedAttempt(result: Partial<Merged>, isRepeat: boolean): Attempt {
  const copies = result.quorum === 'missed' ? result.copies : undefined;
  return { outcome: { type: 'saved', isRepeat, copies }, repeat: async () => savedAttempt(result, true) };
}

async function sendWrite(target: Target, request: Request, send: Send, isRepeat = false): Promise<Attempt> {
  try {
    return savedAttempt(await send(), isRepeat);
  } catch (error) {
    if (isRingraftError(error) && error.happened === 'no') {
      // A unique index also refuses with CONFLICT.
      const current = error.code === 'CONFLICT' ? (await readCurrent(target)).current : undefined;
      return current && isConflict(request, current) ? { outcome: { type: 'conflict', current } } : { error };
    }
    // A shard recognizes the request id. A leaderless bucket would apply the write twice, so the user must decide.
    const repeat = async (): Promise<Attempt> =>
      target.bucket.mode === 'leaderless'
        ? { outcome: { type: 'conflict', current: (await readCurrent(target)).current } }
        : sendWrite(target, request, send, true);
    return { error, repeat };
  }
}

async function firstAttempt(deps: ConsoleDeps, request: Request): Promise<Attempt> {
  const { client, timeoutMs } = deps;
  const { op, field, requestId } = request;
  const key = decodeKeyId(request.key);
  if (op === 'delete') requireTypedConfirmation(request.typed, keyDisplayName(key));
  const { replication } = (await client.map(timeoutMs)).map;
  const target = { ...deps, key, replication, bucket: await client.bucketNamed(request.bucket) };
  const { current, context } = await readForComparison(target, request);
  if (isConflict(request, current)) return { outcome: { type: 'conflict', current } };
  const condition = context === undefined ? { ifRevision: current.revision, requestId } : { context };
  const options = { ...condition, ...(field !== undefined && { field }), timeoutMs };
  return sendWrite(target, request, await prepare(target, request, current, options));
}

export class KeyWriter {
  /** By request id, oldest first. A repetition waits for the attempt before it. */
  private readonly repeats = new Map<string, Promise<Attempt['repeat']>>();

  constructor(private readonly deps: ConsoleDeps) {}

  async write(request: Request): Promise<WriteOutcome> {
    const { repeats } = this;
    const pendingAttempt = this.attemptAfter(repeats.get(request.requestId), request);
    repeats.set(
      request.requestId,
      pendingAttempt.then(({ repeat }) => repeat),
    );
    if (repeats.size > maxRememberedRequests) repeats.delete(repeats.keys().next().value as string);
    const attempt = await pendingAttempt;
    if ('error' in attempt) throw attempt.error;
    return attempt.outcome;
  }

  private async attemptAfter(previous: Promise<Attempt['repeat']> | undefined, request: Request): Promise<Attempt> {
    const repeat = await previous;
    return {
      repeat,
      ...(await (repeat?.() ?? firstAttempt(this.deps, request)).catch((error: unknown) => ({ error }))),
    };
  }
}
