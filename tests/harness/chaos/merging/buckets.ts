/**
 * The client operations on the four leaderless buckets (siblings, last write wins, counter and set), and the checks of
 * a key's final value. Each value is written by one call only, so a value identifies its write.
 */
import { type Random, randomBetween } from '../../../../src/base/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import type { MergeKind } from '../../../../src/protocol/wire/index.js';
import {
  boundsOfCount,
  faultsInNewest,
  faultsInValues,
  type MergeFault,
  type MergeWrite,
} from '../../checker/index.js';
import { chance, pick } from '../workload.js';

export const mergingNames = ['carts', 'profiles', 'likes', 'tags'] as const;
export type MergingName = (typeof mergingNames)[number];

export const mergeKindOf: Readonly<Record<MergingName, MergeKind>> = {
  carts: 'siblings',
  profiles: 'newest',
  likes: 'counter',
  tags: 'set',
};

/** The values and the causal context that a response returned. */
export type Observation = {
  readonly values: readonly string[];
  readonly context: string;
  /** The bucket's quorum was met by the key's own replicas, without fallback replicas. */
  readonly isMet: boolean;
};

type ResponseFacts = { readonly context?: string; readonly quorum?: 'met' | 'missed' };

const sightOf = ({ context = '', quorum }: ResponseFacts, values: readonly string[]): Observation => ({
  values,
  context,
  isMet: quorum === 'met',
});

/** The effect of a write, without its timing. */
export type Effect = Pick<MergeWrite, 'value' | 'seen' | 'mayReplace'> & {
  /** The amount of an increment, or 0 for other writes. */
  readonly by: number;
};

export type Write = MergeWrite & Effect & { readonly client: string; readonly what: string };

export type Action = {
  /** A human-readable description. */
  readonly what: string;
  /** Undefined for a read. */
  readonly effect: Effect | undefined;
  /** Rejects with the client's error. */
  run(client: KeyClient, bucket: string, key: string, timeoutMs: number): Promise<Observation>;
};

/** The apparent clock skew that is tolerated between processes on one machine. */
const skewMs = 50;

const none: readonly string[] = [];

/** Reads a key from one node if `isOfOne` is set, and otherwise with the bucket's read quorum. */
export async function look(
  client: KeyClient,
  bucket: MergingName,
  key: string,
  timeoutMs: number,
  isOfOne = false,
): Promise<Observation> {
  const options = { timeoutMs, ...(isOfOne ? { consistency: 'one' as const } : {}) };
  if (bucket === 'tags') {
    const told = await client.members(bucket, key, options);
    return sightOf(told, told.members.map(String));
  }
  const told = await client.lookUp(bucket, key, options);
  const { item } = told;
  return sightOf(told, item === undefined ? none : (item.siblings ?? [item.value]).map(String));
}

const reading = (bucket: MergingName, isOfOne: boolean): Action => ({
  what: isOfOne ? 'get from one node' : 'get',
  effect: undefined,
  run: (client, _, key, timeoutMs) => look(client, bucket, key, timeoutMs, isOfOne),
});

const having = (sight: Observation | undefined): string =>
  sight === undefined ? '' : ` having seen ${sight.values.join(', ') || 'nothing'}`;

const contextIn = (sight: Observation | undefined): { readonly context?: string } =>
  sight === undefined ? {} : { context: sight.context };

/** A put without a context replaces the values that its coordinator knows. */
function putting(value: string, sight: Observation | undefined): Action {
  const seen = sight?.values ?? none;
  return {
    what: `put ${value}${having(sight)}`,
    effect: { value, seen, mayReplace: sight === undefined ? 'everything' : none, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return sightOf(await client.put(bucket, key, value, { ...contextIn(sight), timeoutMs }), [...seen, value]);
    },
  };
}

function deleting(sight: Observation | undefined): Action {
  const seen = sight?.values ?? none;
  return {
    what: `del${having(sight)}`,
    effect: { value: null, seen, mayReplace: sight === undefined ? 'everything' : none, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return sightOf(await client.delete(bucket, key, { ...contextIn(sight), timeoutMs }), seen);
    },
  };
}

const adding = (member: string): Action => ({
  what: `add ${member}`,
  effect: { value: member, seen: none, mayReplace: none, by: 0 },
  async run(client, bucket, key, timeoutMs) {
    return sightOf(await client.add(bucket, key, member, { timeoutMs }), [member]);
  },
});

function removing(member: string, sight: Observation | undefined): Action {
  const seen = sight?.values.includes(member) === true ? [member] : none;
  return {
    what: `remove ${member}${having(sight)}`,
    effect: { value: null, seen, mayReplace: sight === undefined ? [member] : none, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return sightOf(await client.remove(bucket, key, member, { ...contextIn(sight), timeoutMs }), seen);
    },
  };
}

const incrementing = (by: number): Action => ({
  what: `incr ${by}`,
  effect: { value: null, seen: none, mayReplace: none, by },
  async run(client, bucket, key, timeoutMs) {
    return sightOf(await client.incr(bucket, key, by, { timeoutMs }), none);
  },
});

/** A write without a context. */
export function plainWrite(bucket: MergingName, value: string): Action {
  if (bucket === 'likes') return incrementing(1);
  return bucket === 'tags' ? adding(value) : putting(value, undefined);
}

/**
 * Draws the next operation. `sight` is the latest response that any client received for this key. `fresh` is a value
 * that has never been written.
 */
export function nextAct(random: Random, bucket: MergingName, sight: Observation | undefined, fresh: string): Action {
  if (chance(random, 40)) return reading(bucket, chance(random, 25));
  const given = chance(random, 75) ? sight : undefined;
  switch (bucket) {
    case 'likes':
      return incrementing(pick(random, [1, 1, 2, 5, -1]));
    case 'tags': {
      const known = sight?.values ?? none;
      return known.length > 0 && chance(random, 40) ? removing(pick(random, known), given) : adding(fresh);
    }
    default:
      return randomBetween(random, 1, 10) === 1 ? deleting(given) : putting(fresh, given);
  }
}

/** Checks a key's final values against its writes. `found` is what all replicas hold. */
export function faultsIn(
  bucket: MergingName,
  writes: readonly Write[],
  found: readonly string[],
): readonly MergeFault<Write>[] {
  switch (bucket) {
    case 'likes': {
      const increments = writes.map((write) => ({ by: write.by, isAcknowledged: Number.isFinite(write.completed) }));
      const { least, most } = boundsOfCount(increments);
      const count = Number(found[0] ?? 0);
      return count >= least && count <= most
        ? []
        : [{ kind: 'miscounted', value: `${count}, not ${least} to ${most}`, writes }];
    }
    case 'profiles':
      return faultsInNewest(writes, found[0] ?? null, skewMs);
    default:
      return faultsInValues(writes, found);
  }
}
