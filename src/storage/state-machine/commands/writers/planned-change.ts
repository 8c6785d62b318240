/** A dry run of a write: runs the code that executes writes, but records the change instead of making it. */
import { emptyBytes } from '../../../../base/index.js';
import type { KeyPlan } from '../../../../protocol/wire/index.js';
import type { StoredValue } from '../../records/stored-values.js';
import type { Outcome } from '../../sessions/outcome.js';
import type { ShardState } from '../../shards/shard-state.js';
import type { KeyChangeSink, KeyEffect, KeyWrite } from '../effect.js';
import type { KeyTarget } from './bucket-writer.js';

/** Records the change of one key. */
class ChangeRecorder implements KeyChangeSink {
  plan: KeyPlan | undefined;

  /** A plan is the same for every layout. */
  writerOf(): this {
    return this;
  }

  put(_shard: ShardState, target: KeyTarget, expiresAtMs: number, value: Buffer): number {
    return this.record(target, false, value, expiresAtMs);
  }

  remove(_shard: ShardState, target: KeyTarget): number {
    return this.record(target, true, emptyBytes, 0);
  }

  expire(_shard: ShardState, target: KeyTarget): number {
    return this.record(target, true, emptyBytes, 0);
  }

  /** Returns 0, because the revision is assigned only when the change is made. */
  private record(target: KeyTarget, isRemoved: boolean, value: Buffer, expiresAtMs: number): number {
    const { maxVersions = 0, hasOwnTtl = false, keepsLease = false } = target;
    const plan = { isRemoved, value, expiresAtMs, maxVersions };
    this.plan = hasOwnTtl || keepsLease ? { isRemoved, value, expiresAtMs, maxVersions, hasOwnTtl, keepsLease } : plan;
    return 0;
  }
}

/**
 * `previous` is the key's stored value, even if expired, and `current` is its unexpired value. An undefined `plan` means no
 * change.
 */
export function plannedChange(
  effect: KeyEffect,
  shard: ShardState,
  write: KeyWrite,
  previous: StoredValue | undefined,
  current: StoredValue | undefined,
): { readonly outcome: Outcome; readonly plan: KeyPlan | undefined } {
  const recorder = new ChangeRecorder();
  return { outcome: effect(recorder, shard, write, previous, current), plan: recorder.plan };
}
