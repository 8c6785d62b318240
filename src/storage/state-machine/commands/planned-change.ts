/** What a write would come to: the same code finds it out that carries writes out, and its change is noted instead of made. */
import { emptyBytes } from '../../../base/index.js';
import type { KeyPlan } from '../../../protocol/wire/index.js';
import type { StoredValue } from '../records/stored-values.js';
import type { Outcome } from '../sessions/outcome.js';
import type { ShardState } from '../shards/shard-state.js';
import type { ChangeTaker, KeyEffect, KeyWrite } from './effect.js';

type KeyOf = Parameters<ChangeTaker['put']>[1];

/** Notes the change of one key. */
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

  /** The revision comes with the change. */
  private note({ maxVersions = 0 }: KeyOf, isRemoved: boolean, value: Buffer, expiresAtMs: number): number {
    this.plan = { isRemoved, value, expiresAtMs, maxVersions };
    return 0;
  }
}

/** `held`: what the key has, whether its time is over or not. `current`: that while its time is not over. Without a plan nothing changes. */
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
