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
import type { Keys, WithAdmin } from '../../protocol/calls/index.js';
import {
  type BucketAdminCommand,
  type BucketRules,
  decodeStoredRules,
  type IndexRule,
  type MapBucket,
  mirrorsBucket,
  parseJsonRecord,
  rulesKeyOf,
  type StoredMirrorRules,
} from '../../protocol/wire/index.js';
import { fetchBuckets, runBucketCommand } from '../admin-tasks/index.js';

export const commandTimeoutMs = 10_000;
const defaultSettings = { history: 1, ttlMs: 0, markerTtlMs: 0 } as const;

export async function fetchStoredMirrorRules(client: Pick<Keys, 'get'>, bucket: MapBucket): Promise<StoredMirrorRules> {
  return decodeStoredRules(parseJsonRecord(await client.get(mirrorsBucket, rulesKeyOf(bucket))));
}

function indexCommands(
  { name, indexes = [] }: MapBucket,
  rule: IndexRule,
  previousRule: IndexRule | undefined,
): BucketAdminCommand[] {
  const { name: index, on, isUnique } = rule;
  const localIndex = indexes.find((candidate) => candidate.name === index);
  const createCommand = { op: 'createIndex', name, index, on, ...(isUnique && { unique: true }) } as const;
  if (localIndex === undefined) return [createCommand];
  if (localIndex.on !== on) return [{ op: 'dropIndex', name, index }, createCommand];
  if (localIndex.unique === undefined) return isUnique ? [createCommand] : [];
  return previousRule?.isUnique === true && !isUnique ? [{ op: 'setUnique', name, index, unique: 'none' }] : [];
}

/**
 * The admin commands that give a mirror the history and indexes of `source`. `adopted` is the rules that it adopted
 * last. Pure.
 */
function adoptionCommands(
  bucket: MapBucket,
  source: BucketRules,
  adopted: BucketRules | undefined,
): BucketAdminCommand[] {
  const { name, indexes = [] } = bucket;
  const previousRules = adopted?.indexes ?? [];
  const droppedRules = previousRules
    .filter((oldRule) => !source.indexes.some((rule) => rule.name === oldRule.name))
    .filter((oldRule) =>
      indexes.some((localIndex) => localIndex.name === oldRule.name && localIndex.on === oldRule.on),
    );
  const settings = (bucket.ordered === true ? (['history', 'ttlMs', 'markerTtlMs'] as const) : (['history'] as const))
    .filter((setting) => source[setting] !== undefined || adopted?.[setting] !== undefined)
    .map((setting) => [setting, source[setting] ?? defaultSettings[setting]] as const)
    .filter(([setting, value]) => value !== (bucket[setting] ?? defaultSettings[setting]));
  return [
    ...(settings.length > 0 ? [{ op: 'configureBucket', name, ...Object.fromEntries(settings) } as const] : []),
    ...droppedRules.map(({ name: index }) => ({ op: 'dropIndex', name, index }) as const),
    ...source.indexes.flatMap((rule) =>
      indexCommands(
        bucket,
        rule,
        previousRules.find((oldRule) => oldRule.name === rule.name),
      ),
    ),
  ];
}

const isRefusal = (error: unknown): error is RingraftError => !hasCode(error, failoverCodes) && isRingraftError(error);

/**
 * Safe to repeat. Returns the manager's refusals. The other commands still run.
 */
export async function adoptRules(
  client: WithAdmin<'manage'>,
  { id }: MapBucket,
  source: BucketRules,
  adopted: BucketRules | undefined,
): Promise<readonly string[]> {
  const { buckets } = await fetchBuckets(client, commandTimeoutMs);
  const bucket = buckets.find((candidate) => candidate.id === id);
  if (bucket?.mirror === undefined) return [];
  const refusals: string[] = [];
  for (const command of adoptionCommands(bucket, source, adopted)) {
    try {
      await runBucketCommand(client, command, commandTimeoutMs);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      // The following node or a promotion has dropped the index in the meantime.
      if (command.op === 'dropIndex' && error.code === 'NOT_FOUND') continue;
      refusals.push(`${'index' in command ? `index ${command.index}` : 'history'}: ${error.message}`);
    }
  }
  return refusals;
}

const isEqual = <Rules>(a: Rules, b: Rules): boolean => JSON.stringify(a) === JSON.stringify(b);

/**
 * The rules that the mirror may have adopted. They include the source's recorded rules, because a follower may have
 * adopted those, fully or partly, and stopped before it recorded that.
 */
function possiblyAdoptedRules({ source, adopted }: StoredMirrorRules): BucketRules | undefined {
  if (source === undefined || adopted === undefined) return source ?? adopted;
  const leftoverIndexes = adopted.indexes.filter((oldRule) => !source.indexes.some((rule) => isEqual(rule, oldRule)));
  const indexes = [...source.indexes, ...leftoverIndexes].sort((a, b) => Number(b.isUnique) - Number(a.isUnique));
  return { ...adopted, ...source, indexes };
}

export type RuleAdopterDeps = {
  readonly client: Pick<Keys, 'get' | 'put'> & WithAdmin<'manage'>;
  readonly logger: Logger;
  readonly bucket: MapBucket;
};

/**
 * Records the rules that the source reports, and adopts them in the background, so that replication does not wait for
 * the manager.
 */
export class RuleAdopter {
  private recordedRules: StoredMirrorRules | undefined;
  /** The rules that are being adopted, or were adopted last. */
  private adoption: { readonly rules: BucketRules; isRunning: boolean } | undefined;

  /** Resolves when the latest attempt to adopt rules has ended. */
  latestAdoptionAttempt: Promise<void> = Promise.resolve();

  constructor(private readonly deps: RuleAdopterDeps) {}

  /** Resolves once the rules are recorded. */
  async onSourceRules(source: BucketRules): Promise<void> {
    const { client, bucket } = this.deps;
    this.recordedRules ??= await fetchStoredMirrorRules(client, bucket);
    const adoption = this.adoption;
    const previousRules = isEqual(source, this.recordedRules.source)
      ? this.recordedRules.adopted
      : possiblyAdoptedRules(this.recordedRules);
    const nextRecord = {
      source,
      adopted: adoption === undefined || adoption.isRunning ? previousRules : adoption.rules,
    };
    if (
      !isEqual(nextRecord.source, this.recordedRules.source) ||
      !isEqual(nextRecord.adopted, this.recordedRules.adopted)
    ) {
      await client.put(mirrorsBucket, rulesKeyOf(bucket), JSON.stringify(nextRecord));
      this.recordedRules = nextRecord;
    }
    if (adoption?.isRunning !== true && !isEqual(adoption?.rules, source))
      this.latestAdoptionAttempt = this.adopt(source, nextRecord.adopted);
  }

  private async adopt(rules: BucketRules, adopted: BucketRules | undefined): Promise<void> {
    const { client, logger, bucket } = this.deps;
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
