/** The rules of the model as they are, and mistakes that it has to find. */
import { Copy } from '../../../../../src/node/leaderless/copies/copy.js';
import { forgettable } from '../../../../../src/node/leaderless/copies/forgetting.js';
import type { ObjectKey } from '../../../../../src/node/leaderless/copies/object-key.js';
import { beyond, type Context } from '../../../../../src/node/leaderless/values/context.js';
import { EntryKind } from '../../../../../src/node/leaderless/values/entry.js';
import type { EventClock } from '../../../../../src/node/leaderless/values/event-clock.js';
import { withoutExpired } from '../../../../../src/node/leaderless/values/expiry.js';
import type { MergeObject } from '../../../../../src/node/leaderless/values/merge-object.js';
import type { ToldContext } from '../../../../../src/node/leaderless/values/told-context.js';
import type { Focus } from './run.js';

export type Rules = {
  readonly Copy: typeof Copy;
  readonly forgettable: typeof forgettable;
  /** What a write knows of the context that it was given. */
  readonly readContext: (context: ToldContext) => ToldContext;
  readonly keepsActorOverCrash: boolean;
  readonly keepsActorOfGuests: boolean;
  readonly keepsActorOfDamaged: boolean;
  readonly savesClockFirst: boolean;
  readonly adoptsAnotherClock: boolean;
  readonly letsGoFirst: boolean;
  readonly keepsFloor: boolean;
};

export const rulesAsTheyAre: Rules = {
  Copy,
  forgettable,
  readContext: (context) => context,
  keepsActorOverCrash: false,
  keepsActorOfGuests: false,
  keepsActorOfDamaged: false,
  savesClockFirst: false,
  adoptsAnotherClock: false,
  letsGoFirst: false,
  keepsFloor: false,
};

/** The newest event of each actor, whatever is missing before it. */
const topOf = (clock: EventClock): Context => new Map([...clock.stretches()].map(([actor, , last]) => [actor, last]));

class StrippedTooEarly extends Copy {
  protected override stripped(context: Context): Context {
    return beyond(context, topOf(this.clock));
  }
}

class SeenFromTheTop extends Copy {
  protected override seenNow(): Context {
    return topOf(this.clock);
  }
}

class TieKeptLocally extends Copy {
  protected override merged(own: MergeObject, ownSeen: Context, object: MergeObject, seen: Context): MergeObject {
    const isTied = ({ kind, field, timeUs }: MergeObject['entries'][number]): boolean =>
      kind === EntryKind.Register && own.entries.some((entry) => entry.field === field && entry.timeUs === timeUs);
    const entries = object.entries.filter((entry) => !isTied(entry));
    return super.merged(own, ownSeen, { ...object, entries }, seen);
  }
}

class ExpiredWithoutMark extends Copy {
  protected override current(object: MergeObject, nowMs: number): MergeObject {
    const left = withoutExpired(object, nowMs);
    if (left === object) return object;
    const isExpired = (entry: MergeObject['entries'][number]): boolean =>
      entry.isDeleted && !object.entries.includes(entry);
    return { ...left, entries: left.entries.filter((entry) => !isExpired(entry)) };
  }
}

class NothingAnnounced extends Copy {
  override announce(): readonly never[] {
    return [];
  }
}

class ContextsNotStripped extends Copy {
  protected override stripped(context: Context): Context {
    return context;
  }
}

class FloorFromTheStart extends Copy {
  protected override seenNow(key: ObjectKey, base?: Context): Context {
    const { floor } = this;
    return floor === undefined ? super.seenNow(key, base) : new Map([...this.clock.base, ...floor.seen]);
  }
}

class NeverLooked extends Copy {
  protected override get isPlain(): boolean {
    return true;
  }
}

/** Each with what has to happen often for it to show soon. */
export const mistakes = {
  none: [{}, {}],
  'context-stripped-too-early': [{ Copy: StrippedTooEarly }, {}],
  'base-filled-from-the-top': [{ Copy: SeenFromTheTop }, {}],
  'clock-saved-before-objects': [{ savesClockFirst: true }, {}],
  'actor-kept-over-crash': [{ keepsActorOverCrash: true }, {}],
  'clock-of-another-adopted': [{ adoptsAnotherClock: true }, { fill: 5 }],
  'removed-before-given': [{ letsGoFirst: true }, {}],
  'tie-kept-locally': [{ Copy: TieKeptLocally }, {}],
  'expired-without-mark': [{ Copy: ExpiredWithoutMark }, { tidy: 5, late: 5 }],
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
  'floor-before-the-stretch': [{ Copy: FloorFromTheStart }, {}],
  'difference-not-announced': [{ Copy: NothingAnnounced }, { damage: 5 }],
  'contexts-left-of-deleted-keys': [{ Copy: ContextsNotStripped }, {}],
  'marks-forgotten-by-one': [{ forgettable: () => () => true }, { tidy: 5 }],
  'old-value-never-looked-at': [{ Copy: NeverLooked }, {}],
  'time-of-the-context-ignored': [
    { readContext: (context: ToldContext) => ({ ...context, newestUs: 0 }) },
    { read: 5 },
  ],
} satisfies Readonly<Record<string, readonly [Partial<Rules>, Focus]>>;
