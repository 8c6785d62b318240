/** `Bucket.update`: read-modify-write of one key, retried after a conflict. */
import {
  Backoff,
  type Clock,
  checkArgument,
  checkedOptions,
  isRingraftError,
  optionKinds,
  pause,
  RingraftError,
  systemRandom,
} from '../../base/index.js';
import { CallDeadline, type GetResult, type LookUpResult, type PutResult } from '../core/index.js';
import type { Changed, Entry } from './entries.js';
import { type GetOptions, known, millisecondsOf, type PutOptions, type UpdateOptions } from './options.js';
import { isRefusedEarly } from './transact.js';
import type { UpdateOnce } from './update-once.js';

/** The bucket's operations on the key that is updated. */
export type UpdateParts<Read, Write, Key> = {
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly lookUp: (options: GetOptions) => Promise<LookUpResult>;
  readonly decode: (item: GetResult) => Entry<Read, Key>;
  readonly put: (value: Write, options: PutOptions<Write>) => Promise<PutResult>;
  readonly once: (requestId: string) => UpdateOnce<Read, Write, Key>;
};

const conflictBackoff = new Backoff(5, 200);

export async function update<Read, Write, Key>(
  parts: UpdateParts<Read, Write, Key>,
  key: Key,
  change: (value: Read, siblings: readonly Read[]) => Write | Promise<Write>,
  options: UpdateOptions<Read>,
): Promise<Changed<Write, Key>> {
  checkArgument('the second argument of update', change, optionKinds.action);
  const { initial, timeout, requestId, ...others } = checkedOptions(options, known.update);
  const deadline = new CallDeadline(parts.clock, millisecondsOf(timeout ?? parts.timeoutMs));
  const { leftMs } = deadline;
  const once = requestId === undefined ? undefined : parts.once(requestId);
  /** For the update's own requests. What `change` throws is passed on as it is. */
  const own = <T>(request: Promise<T>): Promise<T> =>
    request.catch(deadline.rethrow).catch((error: unknown) => Promise.reject(once?.errorOf(error) ?? error));
  const { signal, field, strict } = options;

  const attempt = async ({ item, context }: LookUpResult, write: Writer<Write, Key>): Promise<Changed<Write, Key>> => {
    const before = item === undefined ? undefined : parts.decode(item);
    const old = before === undefined ? initialOf(key, initial) : before.value;
    const value = await change(old, before?.siblings ?? [old]);
    const condition = before === undefined ? { ifAbsent: true } : { ifRevision: before.revision };
    return own(write(value, { ...others, timeout: leftMs(), ...(context === undefined ? condition : { context }) }));
  };

  for (let retries = 0; ; retries++) {
    const found = await own(latest(parts, { timeout: leftMs(), signal, field, strict, available: false }));
    if (once !== undefined && found.context !== undefined) throw notLeaderless();
    // Only a conflict of the write is retried, not one that `change` throws.
    let isWriting = false;
    try {
      return await attempt(found, async (value, write) => {
        isWriting = true;
        return once === undefined ? { key, value, ...(await parts.put(value, write)) } : once.write(value, write);
      });
    } catch (error) {
      // The attempt may have failed only because an earlier call with this id has already changed the key.
      const mayBeRepeated = !isWriting || isRingraftError(error, 'CONFLICT') || isRefusedEarly(error);
      const earlier =
        mayBeRepeated && once !== undefined ? await own(once.earlier({ timeout: leftMs(), signal })) : undefined;
      if (earlier !== undefined) return earlier;
      const isRefused = isWriting && isRingraftError(error, 'CONFLICT') && error.happened === 'no';
      if (!isRefused || parts.clock.nowMs() + conflictBackoff.delayMs(retries) >= deadline.atMs) throw error;
    }
    await pause(parts.clock, conflictBackoff.fullJitterMs(systemRandom, retries));
  }
}

type Writer<Write, Key> = (value: Write, options: PutOptions<Write>) => Promise<Changed<Write, Key>>;

/**
 * Repeats a possibly stale read as linearizable. A leaderless bucket has no such level, and only the causal context in
 * its response identifies it.
 */
async function latest({ lookUp }: Pick<UpdateParts<never, never, never>, 'lookUp'>, read: GetOptions) {
  const found = await lookUp(read);
  return found.context === undefined && found.maybeStale ? lookUp({ ...read, consistency: 'linearizable' }) : found;
}

const notLeaderless = (): RingraftError =>
  new RingraftError('BAD_REQUEST', 'requestId is not supported in a leaderless bucket', {
    fields: { option: 'requestId' },
  });

function initialOf<Read>(key: unknown, initial: Read | undefined): Read {
  if (initial !== undefined) return initial;
  throw new RingraftError('NOT_FOUND', `no such key: ${String(key)}; set the option \`initial\` to create it`);
}
