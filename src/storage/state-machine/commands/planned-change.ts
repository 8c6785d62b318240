/** A dry run of a write: runs the code that executes writes, but records the change instead of making it. */
import { emptyBytes } from '../../../base/index.js';
import type { KeyPlan } from '../../../protocol/wire/index.js';
import type { StoredValue } from '../records/stored-values.js';
import type { Outcome } from '../sessions/outcome.js';
import type { ShardState } from '../shards/shard-state.js';
import type { ChangeTaker, KeyEffect, KeyWrite } from './effect.js';

type KeyOf = Parameters<ChangeTaker['put']>[1];

/** Records the change of one key. */
class ChangeNote implements ChangeTaker {
  plan: KeyPlan | undefined;

  put(_shard: ShardState, of: KeyOf, expiresAtMs: number, value: Buffer): number {
    return this.note(of, false, value, expiresAtMs);
  }

  remove(_shard: ShardState, of: KeyOf): number {
    return this.note(of, true, emptyBytes, 0);
  }

  expire(_shard: ShardState, of: KeyOf): number {
    return this.note(of, true, emptyBytes, 0);
  }

  /** Returns 0, because the revision is assigned only when the change is made. */
  private note({ maxVersions = 0 }: KeyOf, isRemoved: boolean, value: Buffer, expiresAtMs: number): number {
    this.plan = { isRemoved, value, expiresAtMs, maxVersions };
    return 0;
  }
}

/**
 * `held` is the key's stored value, even if expired, and `current` is its unexpired value. An undefined `plan` means no
 * change.
 */
export function plannedChange(
  effect: KeyEffect,
  shard: ShardState,
  write: KeyWrite,
  held: StoredValue | undefined,
  current: StoredValue | undefined,
): { readonly outcome: Outcome; readonly plan: KeyPlan | undefined } {
  const note = new ChangeNote();
  return { outcome: effect(note, shard, write, held, current), plan: note.plan };
}
