/**
 * The rules (settings and indexes) of a mirror's source. History and indexes are adopted while the mirror follows,
 * because they change no key and take time to fill. The other settings are only recorded, and take effect at the
 * promotion. An ordered mirror also adopts the TTLs, which decide how long it keeps markers.
 *
 * Invariant: what an operator has configured on the mirror stays, unless the source has something else under the same
 * name.
 */
import {
  failoverCodes,
  hasCode,
  isRingraftError,
  type Logger,
  messageOf,
  type RingraftError,
} from '../../base/index.js';
import {
  type BucketCommand,
  type BucketRules,
  decodeNotedRules,
  type IndexRule,
  jsonOfNote,
  type MapBucket,
  mirrorsBucket,
  type NotedRules,
  rulesKeyOf,
} from '../../protocol/wire/index.js';
import { fetchBuckets, runBucketCommand } from '../admin/index.js';
import type { RingraftClient } from '../core/index.js';

export const commandTimeoutMs = 10_000;
const unset = { history: 1, ttlMs: 0, markerTtlMs: 0 } as const;

export async function askRules(client: RingraftClient, bucket: MapBucket): Promise<NotedRules> {
  return decodeNotedRules(jsonOfNote(await client.get(mirrorsBucket, rulesKeyOf(bucket))));
}

function indexOrders(
  { name, indexes = [] }: MapBucket,
  rule: IndexRule,
  before: IndexRule | undefined,
): BucketCommand[] {
  const { name: index, on, isUnique } = rule;
  const own = indexes.find((each) => each.name === index);
  const create = { op: 'createIndex', name, index, on, ...(isUnique && { unique: true }) } as const;
  if (own === undefined) return [create];
  if (own.on !== on) return [{ op: 'dropIndex', name, index }, create];
  if (own.unique === undefined) return isUnique ? [create] : [];
  return before?.isUnique === true && !isUnique ? [{ op: 'setUnique', name, index, unique: 'none' }] : [];
}

/**
 * The admin commands that give a mirror the history and indexes of `source`. `adopted` is the rules that it adopted
 * last. Pure.
 */
export function adoptionOrders(
  bucket: MapBucket,
  source: BucketRules,
  adopted: BucketRules | undefined,
): BucketCommand[] {
  const { name, indexes = [] } = bucket;
  const before = adopted?.indexes ?? [];
  const dropped = before
    .filter((old) => !source.indexes.some((rule) => rule.name === old.name))
    .filter((old) => indexes.some((own) => own.name === old.name && own.on === old.on));
  const settings = (bucket.ordered === true ? (['history', 'ttlMs', 'markerTtlMs'] as const) : (['history'] as const))
    .filter((setting) => source[setting] !== undefined || adopted?.[setting] !== undefined)
    .map((setting) => [setting, source[setting] ?? unset[setting]] as const)
    .filter(([setting, value]) => value !== (bucket[setting] ?? unset[setting]));
  return [
    ...(settings.length > 0 ? [{ op: 'configureBucket', name, ...Object.fromEntries(settings) } as const] : []),
    ...dropped.map(({ name: index }) => ({ op: 'dropIndex', name, index }) as const),
    ...source.indexes.flatMap((rule) =>
      indexOrders(
        bucket,
        rule,
        before.find((old) => old.name === rule.name),
      ),
    ),
  ];
}

const isRefusal = (error: unknown): error is RingraftError => !hasCode(error, failoverCodes) && isRingraftError(error);

/**
 * Safe to repeat. Returns the manager's refusals, such as for a feature level that is too low. The other commands still
 * run.
 */
export async function adoptRules(
  client: RingraftClient,
  { id }: MapBucket,
  source: BucketRules,
  adopted: BucketRules | undefined,
): Promise<readonly string[]> {
  const { buckets } = await fetchBuckets(client, commandTimeoutMs);
  const bucket = buckets.find((each) => each.id === id);
  if (bucket?.mirror === undefined) return [];
  const refusals: string[] = [];
  for (const order of adoptionOrders(bucket, source, adopted)) {
    try {
      await runBucketCommand(client, order, commandTimeoutMs);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      // The following node or a promotion has dropped the index in the meantime.
      if (order.op === 'dropIndex' && error.code === 'NOT_FOUND') continue;
      refusals.push(`${'index' in order ? `index ${order.index}` : 'history'}: ${error.message}`);
    }
  }
  return refusals;
}

const isEqual = <Rules>(one: Rules, other: Rules): boolean => JSON.stringify(one) === JSON.stringify(other);

/**
 * The rules that the mirror may have adopted. They include the source's recorded rules, because a follower may have
 * adopted those, fully or partly, and stopped before it recorded that.
 */
function mayHaveAdopted({ source, adopted }: NotedRules): BucketRules | undefined {
  if (source === undefined || adopted === undefined) return source ?? adopted;
  const others = adopted.indexes.filter((old) => !source.indexes.some((rule) => isEqual(rule, old)));
  const indexes = [...source.indexes, ...others].sort((one, other) => Number(other.isUnique) - Number(one.isUnique));
  return { ...adopted, ...source, indexes };
}

export type RuleKeeperParts = {
  readonly client: RingraftClient;
  readonly logger: Logger;
  readonly bucket: MapBucket;
};

/**
 * Records the rules that the source reports, and adopts them in the background, so that replication does not wait for
 * the manager.
 */
export class RuleKeeper {
  private noted: NotedRules | undefined;
  /** The rules that are being adopted, or were adopted last. */
  private adoption: { readonly rules: BucketRules; isRunning: boolean } | undefined;

  /** Resolves when the latest attempt to adopt rules has ended. */
  attempt: Promise<void> = Promise.resolve();

  constructor(private readonly parts: RuleKeeperParts) {}

  /** Resolves once the rules are recorded. */
  async take(source: BucketRules): Promise<void> {
    const { client, bucket } = this.parts;
    this.noted ??= await askRules(client, bucket);
    const adoption = this.adoption;
    const earlier = isEqual(source, this.noted.source) ? this.noted.adopted : mayHaveAdopted(this.noted);
    const next = { source, adopted: adoption === undefined || adoption.isRunning ? earlier : adoption.rules };
    if (!isEqual(next.source, this.noted.source) || !isEqual(next.adopted, this.noted.adopted)) {
      await client.put(mirrorsBucket, rulesKeyOf(bucket), JSON.stringify(next));
      this.noted = next;
    }
    if (adoption?.isRunning !== true && !isEqual(adoption?.rules, source))
      this.attempt = this.adopt(source, next.adopted);
  }

  private async adopt(rules: BucketRules, adopted: BucketRules | undefined): Promise<void> {
    const { client, logger, bucket } = this.parts;
    const adoption = { rules, isRunning: true };
    this.adoption = adoption;
    try {
      const refusals = await adoptRules(client, bucket, rules, adopted);
      adoption.isRunning = false;
      // The promotion tries them again and reports those that fail.
      for (const error of refusals)
        logger.warn(
          { bucket: bucket.name, error },
          'a mirror cannot apply an index or the history setting of its source; promotion will try again. Keys are still replicated, and no action is needed until then',
        );
    } catch (error) {
      // The source's next report of its rules starts another attempt.
      this.adoption = undefined;
      logger.warn(
        { bucket: bucket.name, error: messageOf(error) },
        'a mirror could not apply the indexes and history setting of its source, and will retry; no action is needed',
      );
    }
  }
}
