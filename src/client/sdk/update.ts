/** `Bucket.update`: read-modify-write of one key, retried after a conflict. */
import {
  Backoff,
  checkArgument,
  checkedOptions,
  isRingraftError,
  optionKinds,
  pause,
  RingraftError,
  systemClock,
  systemRandom,
} from '../../base/index.js';
import type { GetResult, LookUpResult, PutResult } from '../direct/index.js';
import type { Changed, Entry } from './entries.js';
import { type GetOptions, known, millisecondsOf, type PutOptions, type UpdateOptions } from './options.js';

/** The bucket's operations on the key that is updated. */
export type UpdateParts<Read, Write, Key> = {
  readonly timeoutMs: number;
  readonly lookUp: (options: GetOptions) => Promise<LookUpResult>;
  readonly decode: (item: GetResult) => Entry<Read, Key>;
  readonly put: (value: Write, options: PutOptions<Write>) => Promise<PutResult>;
};

const conflictBackoff = new Backoff(5, 200);

export async function update<Read, Write, Key>(
  parts: UpdateParts<Read, Write, Key>,
  key: Key,
  change: (value: Read, siblings: readonly Read[]) => Write | Promise<Write>,
  options: UpdateOptions<Read>,
): Promise<Changed<Write, Key>> {
  checkArgument('the change of update', change, optionKinds.action);
  const { initial, timeout, ...others } = checkedOptions(options, known.update);
  const deadlineMs = systemClock.nowMs() + (timeout === undefined ? parts.timeoutMs : millisecondsOf(timeout));
  const leftMs = (): number => Math.max(1, deadlineMs - systemClock.nowMs());
  for (let retries = 0; ; retries++) {
    const { signal, field, strict } = options;
    const read = { timeout: leftMs(), signal, field, strict, available: false };
    let found = await parts.lookUp(read);
    // Repeat a possibly stale read as linearizable. A leaderless bucket has no such level, and only the causal context
    // in its response identifies it.
    if (found.context === undefined && found.maybeStale) {
      found = await parts.lookUp({ ...read, consistency: 'linearizable' });
    }
    const { item, context } = found;
    const before = item === undefined ? undefined : parts.decode(item);
    const old = before === undefined ? initialOf(key, initial) : before.value;
    const value = await change(old, before?.siblings ?? [old]);
    const condition = before === undefined ? { ifAbsent: true } : { ifRevision: before.revision };
    try {
      const seen = context === undefined ? condition : { context };
      const written = await parts.put(value, { ...others, timeout: leftMs(), ...seen });
      return { key, value, ...written };
    } catch (error) {
      const isRefused = isRingraftError(error, 'CONFLICT') && error.happened === 'no';
      if (!isRefused || systemClock.nowMs() + conflictBackoff.delayMs(retries) >= deadlineMs) throw error;
    }
    await pause(systemClock, conflictBackoff.fullJitterMs(systemRandom, retries));
  }
}

function initialOf<Read>(key: unknown, initial: Read | undefined): Read {
  if (initial !== undefined) return initial;
  throw new RingraftError('NOT_FOUND', `no such key: ${String(key)}; give \`initial\` to begin with something`);
}
