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
import type { IdempotentUpdate } from './idempotent-update.js';
import { acceptedOptions, type GetOptions, millisecondsOf, type PutOptions, type UpdateOptions } from './options.js';
import { mayBeRefusedBeforeShard } from './transact.js';

/** The bucket's operations on the key that is updated. */
export type UpdateDeps<Read, Write, Key> = {
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly lookUp: (options: GetOptions) => Promise<LookUpResult>;
  readonly decode: (item: GetResult) => Entry<Read, Key>;
  readonly put: (value: Write, options: PutOptions<Write>) => Promise<PutResult>;
  readonly createIdempotentUpdate: (requestId: string) => IdempotentUpdate<Read, Write, Key>;
};

const conflictBackoff = new Backoff(5, 200);

export async function update<Read, Write, Key>(
  deps: UpdateDeps<Read, Write, Key>,
  key: Key,
  change: (value: Read, siblings: readonly Read[]) => Write | Promise<Write>,
  options: UpdateOptions<Read>,
): Promise<Changed<Write, Key>> {
  checkArgument('the second argument of update', change, optionKinds.action);
  const { initial, timeout, requestId, ...otherOptions } = checkedOptions(options, acceptedOptions.update);
  const deadline = new CallDeadline(deps.clock, millisecondsOf(timeout ?? deps.timeoutMs));
  const { remainingMs } = deadline;
  const idempotentUpdate = requestId === undefined ? undefined : deps.createIdempotentUpdate(requestId);
  /** For the update's own requests. What `change` throws is passed on as it is. */
  const withUpdateErrors = <T>(request: Promise<T>): Promise<T> =>
    request
      .catch(deadline.rethrowWithCallTimeout)
      .catch((error: unknown) => Promise.reject(idempotentUpdate?.errorOf(error) ?? error));
  const { signal, field, strict } = options;

  const attempt = async (
    { item, context }: LookUpResult,
    write: UpdateWriter<Write, Key>,
  ): Promise<Changed<Write, Key>> => {
    const currentEntry = item === undefined ? undefined : deps.decode(item);
    const currentValue = currentEntry === undefined ? requireInitial(key, initial) : currentEntry.value;
    const value = await change(currentValue, currentEntry?.siblings ?? [currentValue]);
    const condition = currentEntry === undefined ? { ifAbsent: true } : { ifRevision: currentEntry.revision };
    return withUpdateErrors(
      write(value, { ...otherOptions, timeout: remainingMs(), ...(context === undefined ? condition : { context }) }),
    );
  };

  for (let retries = 0; ; retries++) {
    const lookup = await withUpdateErrors(
      lookUpLatest(deps, { timeout: remainingMs(), signal, field, strict, available: false }),
    );
    if (idempotentUpdate !== undefined && lookup.context !== undefined) throw leaderlessRequestIdError();
    // Only a conflict of the write is retried, not one that `change` throws.
    let isWriting = false;
    try {
      return await attempt(lookup, async (value, write) => {
        isWriting = true;
        return idempotentUpdate === undefined
          ? { key, value, ...(await deps.put(value, write)) }
          : idempotentUpdate.write(value, write);
      });
    } catch (error) {
      // The attempt may have failed only because an earlier call with this id has already changed the key.
      const mayBeRepeated = !isWriting || isRingraftError(error, 'CONFLICT') || mayBeRefusedBeforeShard(error);
      const earlierResult =
        mayBeRepeated && idempotentUpdate !== undefined
          ? await withUpdateErrors(idempotentUpdate.earlierResult({ timeout: remainingMs(), signal }))
          : undefined;
      if (earlierResult !== undefined) return earlierResult;
      const isRefused = isWriting && isRingraftError(error, 'CONFLICT') && error.happened === 'no';
      if (!isRefused || deps.clock.nowMs() + conflictBackoff.delayMs(retries) >= deadline.deadlineMs) throw error;
    }
    await pause(deps.clock, conflictBackoff.fullJitterMs(systemRandom, retries));
  }
}

type UpdateWriter<Write, Key> = (value: Write, options: PutOptions<Write>) => Promise<Changed<Write, Key>>;

/**
 * Repeats a possibly stale read as linearizable. A leaderless bucket has no such level, and only the causal context in
 * its response identifies it.
 */
async function lookUpLatest({ lookUp }: Pick<UpdateDeps<never, never, never>, 'lookUp'>, readOptions: GetOptions) {
  const lookup = await lookUp(readOptions);
  return lookup.context === undefined && lookup.maybeStale
    ? lookUp({ ...readOptions, consistency: 'linearizable' })
    : lookup;
}

const leaderlessRequestIdError = (): RingraftError =>
  new RingraftError('BAD_REQUEST', 'requestId is not supported in a leaderless bucket', {
    fields: { option: 'requestId' },
  });

function requireInitial<Read>(key: unknown, initial: Read | undefined): Read {
  if (initial !== undefined) return initial;
  throw new RingraftError('NOT_FOUND', `no such key: ${String(key)}; set the option \`initial\` to create it`);
}
