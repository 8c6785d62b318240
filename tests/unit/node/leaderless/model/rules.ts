/** The real rules of the model, and the mistakes that it must detect. */

import type { CausalContext } from '../../../../../src/node/leaderless/crdt/causal-context.js';
import type { CrdtObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { EntryKind } from '../../../../../src/node/leaderless/crdt/entry.js';
import { withoutExpired } from '../../../../../src/node/leaderless/crdt/expiry.js';
import type { NodeClock } from '../../../../../src/node/leaderless/crdt/node-clock.js';
import { uncoveredBy, type VersionVector } from '../../../../../src/node/leaderless/crdt/version-vector.js';
import type { ObjectKey } from '../../../../../src/node/leaderless/replicas/object-key.js';
import { ReplicaState } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import { collectableRule } from '../../../../../src/node/leaderless/replicas/tombstone-rule.js';
import type { Focus } from './run.js';

export type Rules = {
  readonly ReplicaState: typeof ReplicaState;
  readonly forgettable: typeof collectableRule;
  /** The part of a given causal context that a write uses. */
  readonly readContext: (context: CausalContext) => CausalContext;
  readonly keepsActorOverCrash: boolean;
  readonly keepsActorOfGuests: boolean;
  readonly keepsActorOfDamaged: boolean;
  readonly savesClockFirst: boolean;
  readonly adoptsAnotherClock: boolean;
  readonly letsGoFirst: boolean;
  readonly keepsFloor: boolean;
};

export const rulesAsTheyAre: Rules = {
  ReplicaState,
  forgettable: collectableRule,
  readContext: (context) => context,
  keepsActorOverCrash: false,
  keepsActorOfGuests: false,
  keepsActorOfDamaged: false,
  savesClockFirst: false,
  adoptsAnotherClock: false,
  letsGoFirst: false,
  keepsFloor: false,
};

/** The newest dot of each actor, ignoring gaps before it. */
const topOf = (clock: NodeClock): VersionVector => new Map([...clock.ranges()].map(([actor, , last]) => [actor, last]));

class StrippedTooEarly extends ReplicaState {
  protected override stripContext(context: VersionVector): VersionVector {
    return uncoveredBy(context, topOf(this.clock));
  }
}

class SeenFromTheTop extends ReplicaState {
  protected override liveSeenDotsOf(): VersionVector {
    return topOf(this.clock);
  }
}

class TieKeptLocally extends ReplicaState {
  protected override mergeObject(
    own: CrdtObject,
    ownSeen: VersionVector,
    object: CrdtObject,
    seen: VersionVector,
  ): CrdtObject {
    const isTied = ({ kind, field, timeUs }: CrdtObject['entries'][number]): boolean =>
      kind === EntryKind.Register && own.entries.some((entry) => entry.field === field && entry.timeUs === timeUs);
    const entries = object.entries.filter((entry) => !isTied(entry));
    return super.mergeObject(own, ownSeen, { ...object, entries }, seen);
  }
}

class ExpiredWithoutMark extends ReplicaState {
  protected override withoutExpiredEntries(object: CrdtObject, nowMs: number): CrdtObject {
    const left = withoutExpired(object, nowMs);
    if (left === object) return object;
    const isExpired = (entry: CrdtObject['entries'][number]): boolean =>
      entry.isDeleted && !object.entries.includes(entry);
    return { ...left, entries: left.entries.filter((entry) => !isExpired(entry)) };
  }
}

class NothingAnnounced extends ReplicaState {
  override reissueWithNewDots(): readonly never[] {
    return [];
  }
}

class ContextsNotStripped extends ReplicaState {
  protected override stripContext(context: VersionVector): VersionVector {
    return context;
  }
}

class FloorFromTheStart extends ReplicaState {
  protected override liveSeenDotsOf(key: ObjectKey, base?: VersionVector): VersionVector {
    const { fullSync } = this;
    return fullSync === undefined
      ? super.liveSeenDotsOf(key, base)
      : new Map([...this.clock.base, ...fullSync.seenDots]);
  }
}

class NeverLooked extends ReplicaState {
  protected override get isCoveredByBase(): boolean {
    return true;
  }
}

/** Each mistake names the events that must be frequent for it to show soon. */
export const mistakes = {
  none: [{}, {}],
  'context-stripped-too-early': [{ ReplicaState: StrippedTooEarly }, {}],
  'base-filled-from-the-top': [{ ReplicaState: SeenFromTheTop }, {}],
  'clock-saved-before-objects': [{ savesClockFirst: true }, {}],
  'actor-kept-over-crash': [{ keepsActorOverCrash: true }, {}],
  'clock-of-another-adopted': [{ adoptsAnotherClock: true }, { fill: 5 }],
  'removed-before-given': [{ letsGoFirst: true }, {}],
  'tie-kept-locally': [{ ReplicaState: TieKeptLocally }, {}],
  'expired-without-mark': [{ ReplicaState: ExpiredWithoutMark }, { tidy: 5, late: 5 }],
  'actor-kept-after-letting-go': [{ keepsActorOfGuests: true }, { letGo: 10, repair: 5, cut: 0 }],
  'actor-kept-after-damage': [{ keepsActorOfDamaged: true }, { damage: 5 }],
  'floor-kept-for-another-fill': [
    { keepsFloor: true },
    {
      fill: 5,
      late: 1,
      crash: 3,
      replace: 5,
      repair: 0,
      read: 0,
      damage: 0,
      cut: 0,
      letGo: 0,
      tidy: 0,
      tell: 0,
      remove: 0,
    },
  ],
  'floor-before-the-stretch': [{ ReplicaState: FloorFromTheStart }, {}],
  'difference-not-announced': [{ ReplicaState: NothingAnnounced }, { damage: 5 }],
  'contexts-left-of-deleted-keys': [{ ReplicaState: ContextsNotStripped }, {}],
  'marks-forgotten-by-one': [{ forgettable: () => () => true }, { tidy: 5 }],
  'old-value-never-looked-at': [{ ReplicaState: NeverLooked }, {}],
  'time-of-the-context-ignored': [
    { readContext: (context: CausalContext) => ({ ...context, newestUs: 0 }) },
    { read: 5 },
  ],
} satisfies Readonly<Record<string, readonly [Partial<Rules>, Focus]>>;
