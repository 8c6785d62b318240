/**
 * What clients do to leaderless buckets, one for each of four kinds of merging, and what a key must hold in the end. A value is written by one
 * call, so that it tells by whom.
 */
import { type Random, randomBetween } from '../../../base/index.js';
import type { RingraftClient } from '../../../client/direct/index.js';
import type { MergeKind } from '../../../protocol/wire/index.js';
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

/** What an answer showed, and the context that it had. */
export type Sight = {
  readonly values: readonly string[];
  readonly context: string;
  /** As many of the key's own replicas took part as the bucket asks for. */
  readonly isMet: boolean;
};

type Told = { readonly context?: string; readonly quorum?: 'met' | 'missed' };

const sightOf = ({ context = '', quorum }: Told, values: readonly string[]): Sight => ({
  values,
  context,
  isMet: quorum === 'met',
});

/** What a write does, beside when. */
export type Effect = Pick<MergeWrite, 'value' | 'seen' | 'mayReplace'> & {
  /** Of an increment; 0: it is none. */
  readonly by: number;
};

export type Write = MergeWrite & Effect & { readonly client: string; readonly what: string };

export type Act = {
  /** For people. */
  readonly what: string;
  /** undefined: it reads. */
  readonly effect: Effect | undefined;
  /** Rejects as the client does. */
  run(client: RingraftClient, bucket: string, key: string, timeoutMs: number): Promise<Sight>;
};

/** By how much clocks of one machine may seem to differ. */
const skewMs = 50;

const none: readonly string[] = [];

/** What one node alone has, or as many as the bucket says. */
export async function look(
  client: RingraftClient,
  bucket: MergingName,
  key: string,
  timeoutMs: number,
  isOfOne = false,
): Promise<Sight> {
  const options = { timeoutMs, ...(isOfOne ? { consistency: 'one' as const } : {}) };
  if (bucket === 'tags') {
    const told = await client.members(bucket, key, options);
    return sightOf(told, told.members.map(String));
  }
  const told = await client.lookUp(bucket, key, options);
  const { item } = told;
  return sightOf(told, item === undefined ? none : (item.siblings ?? [item.value]).map(String));
}

const reading = (bucket: MergingName, isOfOne: boolean): Act => ({
  what: isOfOne ? 'get from one node' : 'get',
  effect: undefined,
  run: (client, _, key, timeoutMs) => look(client, bucket, key, timeoutMs, isOfOne),
});

const having = (sight: Sight | undefined): string =>
  sight === undefined ? '' : ` having seen ${sight.values.join(', ') || 'nothing'}`;

const contextIn = (sight: Sight | undefined): { readonly context?: string } =>
  sight === undefined ? {} : { context: sight.context };

/** Without a sight it replaces what its node knows. */
function putting(value: string, sight: Sight | undefined): Act {
  const seen = sight?.values ?? none;
  return {
    what: `put ${value}${having(sight)}`,
    effect: { value, seen, mayReplace: sight === undefined ? 'everything' : none, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return sightOf(await client.put(bucket, key, value, { ...contextIn(sight), timeoutMs }), [...seen, value]);
    },
  };
}

function deleting(sight: Sight | undefined): Act {
  const seen = sight?.values ?? none;
  return {
    what: `del${having(sight)}`,
    effect: { value: null, seen, mayReplace: sight === undefined ? 'everything' : none, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return sightOf(await client.delete(bucket, key, { ...contextIn(sight), timeoutMs }), seen);
    },
  };
}

const adding = (member: string): Act => ({
  what: `add ${member}`,
  effect: { value: member, seen: none, mayReplace: none, by: 0 },
  async run(client, bucket, key, timeoutMs) {
    return sightOf(await client.add(bucket, key, member, { timeoutMs }), [member]);
  },
});

function removing(member: string, sight: Sight | undefined): Act {
  const seen = sight?.values.includes(member) === true ? [member] : none;
  return {
    what: `remove ${member}${having(sight)}`,
    effect: { value: null, seen, mayReplace: sight === undefined ? [member] : none, by: 0 },
    async run(client, bucket, key, timeoutMs) {
      return sightOf(await client.remove(bucket, key, member, { ...contextIn(sight), timeoutMs }), seen);
    },
  };
}

const incrementing = (by: number): Act => ({
  what: `incr ${by}`,
  effect: { value: null, seen: none, mayReplace: none, by },
  async run(client, bucket, key, timeoutMs) {
    return sightOf(await client.incr(bucket, key, by, { timeoutMs }), none);
  },
});

/** A write that knows nothing of the key. */
export function plainWrite(bucket: MergingName, value: string): Act {
  if (bucket === 'likes') return incrementing(1);
  return bucket === 'tags' ? adding(value) : putting(value, undefined);
}

/** `sight`: what somebody was told of this key lately. `fresh`: a value that nobody has written. */
export function nextAct(random: Random, bucket: MergingName, sight: Sight | undefined, fresh: string): Act {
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

/** `found`: what every copy holds. */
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
