/**
 * A mirror of bucket `a` in the second cluster, its operator's actions, and its checks:
 *
 * 1. A mirror holds only values that its source had.
 * 2. When it reports that it is complete up to a time, it is.
 * 3. It never discards the last copy of a value that its source lost in a rollback or with its cluster. Only `resync`
 *    allows that.
 * 4. An ordered mirror that is complete has had every version that its source retains, and a promotion continues the sequence.
 * 5. An ordered mirror is not emptied while its source has had only one sequence, whatever happens to its own shards.
 */
import { RingraftError } from '../../../src/base/index.js';
import { fetchBucket } from '../../../src/client/admin/index.js';
import {
  createMirror,
  decodeStatus,
  isMirror,
  type MirrorCommandParts,
  type MirroredBucket,
  type MirrorStatus,
  promoteMirror,
  resyncMirror,
} from '../../../src/client/mirror/index.js';
import type { MapBucket } from '../../../src/protocol/wire/index.js';
import { Violation } from '../checks.js';
import { wallStartMs } from '../life.js';
import type { AtRest } from './at-rest.js';
import type { Era } from './eras.js';
import { isLeased } from './keys.js';
import { clusterName } from './node-services.js';
import { command } from './operator.js';
import { Call, type Moment, mayHaveExpired, wrongListing } from './reads.js';
import type { Run } from './run.js';
import { orderTimeoutMs, type Site } from './site.js';
import { type BucketTruth, describe, shown, type Timeline, type Version } from './truth.js';

const name = 'a';
/** A mirror polls its source every two seconds. */
const settleMs = 4000;

export class Mirroring {
  status: MirrorStatus | undefined;
  /** The world time up to which the mirror was last found complete. */
  wholeMs = 0;
  /** When the operator allowed a resync after which the mirror has not been complete yet. */
  private resyncedMs = Number.NEGATIVE_INFINITY;
  private hasPromotionBegun = false;
  private reportedMs = 0;
  /** World time of its last change as a mirror. */
  private followedMs = 0;
  /** Whether the source may have diverged while the mirror was unprotected. */
  private mayBeWrong = false;
  /** The mirror's era at its last change. An ordered mirror is replaced when it must copy its source again. */
  private changed: Era | undefined;

  constructor(
    private readonly run: Run,
    private readonly source: Site,
    private readonly site: Site,
  ) {
    site.onChange = (bucket, key, version) => this.onChange(bucket, key, version);
  }

  /** The mirror's era, or undefined if there is no mirror or it was promoted. */
  get following(): Era | undefined {
    const era = this.site.eras.of(name);
    return era?.bucket.mirror === undefined ? undefined : era;
  }

  private order<T>(work: (parts: MirrorCommandParts, bucket: MirroredBucket) => Promise<T>): Promise<T> {
    return command(this.site, async (parts) => {
      const { bucket } = await fetchBucket(parts.client, clusterName, name, orderTimeoutMs);
      if (!isMirror(bucket)) throw new RingraftError('BAD_REQUEST', 'it is promoted already');
      return work({ ...parts, timeoutMs: orderTimeoutMs }, bucket);
    });
  }

  async mirror(): Promise<boolean> {
    const wish = { name, mirror: { from: 'first', bucket: name }, ...(this.run.isMirrorOrdered && { ordered: true }) };
    await command(this.site, (parts) => createMirror({ ...parts, timeoutMs: orderTimeoutMs }, wish));
    return true;
  }

  async promote(isForced = this.run.world.chance(0.7)): Promise<boolean> {
    const { source, site, run } = this;
    if (this.following === undefined) return false;
    this.hasPromotionBegun = true;
    const call = new Call(source, name, 'a promotion');
    const settingsBefore = call.era?.truth.settings.length ?? 0;
    // A mirror of the last release cannot recognize leased keys, except those of locks.
    site.keepsLeasedKeys ||= !this.isProtected;
    const { isWhole, rules, warnings } = await this.order((parts, bucket) =>
      promoteMirror(parts, bucket, { isForced }),
    );
    if (run.isLoaded) run.effects.note('promotion', name);
    site.keepsLeasedKeys ||= warnings.some((words) => words.includes('without its TTL or lease'));
    if (!isWhole || !this.isProtected || this.mayBeWrong) return true;
    const following = site.eras.of(name) as Era;
    const { revision } = following.truth.sequence;
    if (revision < call.revision) call.judge('promotion', () => `it goes on after ${revision}, not ${call.revision}`);
    call.judge('promotion', (moment) => this.wrongCopy(following, moment));
    call.judge('promotion', ({ truth }) => {
      const promoted = rulesOf(following.bucket);
      const had = truth.settings.slice(settingsBefore - 1).map(rulesOf);
      return had.includes(promoted) ? undefined : `it has ${promoted} from ${JSON.stringify(rules)}, the source ${had}`;
    });
    return true;
  }

  async resync(): Promise<boolean> {
    if (this.following === undefined || this.status?.isDiverged !== true) return false;
    this.resyncedMs = Number.POSITIVE_INFINITY;
    try {
      await this.order(resyncMirror);
    } finally {
      this.resyncedMs = this.run.world.nowMs + orderTimeoutMs;
    }
    return true;
  }

  /** Checks that the mirror catches up, or reports a diverged source and catches up after `resync`. */
  async judgeAtRest(atRest: AtRest): Promise<void> {
    if (this.following === undefined) return;
    const { nowMs } = this.run.world;
    const unless = (isDone: boolean): string | undefined =>
      isDone ? undefined : `the mirror says ${JSON.stringify(this.status)}`;
    // An interrupted promotion has stopped the mirror.
    if (this.hasPromotionBegun) return;
    await atRest.until(() => unless(this.wholeMs > nowMs || this.status?.isDiverged === true), 30_000);
    await atRest.served('the mirror is resynchronised', () => this.resync());
    await atRest.until(() => unless(this.wholeMs > nowMs), 30_000);
  }

  /** A mirror reports its state forever, which keeps the cluster from settling. */
  async end(atRest: AtRest): Promise<void> {
    await atRest.served('the mirror is promoted', () => this.promote(true));
  }

  /**
   * Whether the mirror has been complete since both clusters were upgraded. Tokens of release 0.2 identify no
   * history.
   */
  private get isProtected(): boolean {
    return (
      !this.source.beganWithoutLineage ||
      this.wholeMs > Math.max(this.source.lineageSinceMs, this.site.lineageSinceMs) + settleMs
    );
  }

  private get maySourceBeReplaced(): boolean {
    const { run, source } = this;
    return source.timelines.length > 1 || run.has('recreate') || run.has('restore-replace');
  }

  private onChange(bucket: BucketTruth, key: string, version: Version): void {
    const era = this.following;
    if (era === undefined) return;
    this.followedMs = version.appliedMs;
    const changed = this.changed ?? era;
    this.changed = era;
    if (changed !== era && !this.maySourceBeReplaced)
      throw new Violation('mirror', 'it was emptied, although its source has had only one sequence');
    for (const held of changed === era ? [] : changed.truth.liveKeys)
      this.judgeLoss(held, changed.truth.newest(held), undefined);
    if (bucket === era.truth) this.judgeChange(era, key, version);
    else if (key === `${name}.${era.bucket.id}/status` && version.value !== undefined) {
      this.status = decodeStatus(Buffer.from(version.value));
      if (this.status !== undefined) this.judgeWhole(era, this.status);
    }
  }

  private judgeChange({ truth }: Era, key: string, version: Version): void {
    const { source } = this;
    const { value } = version;
    if (value !== undefined && !source.timelines.some(({ values }) => values.has(value)))
      throw new Violation('mirror', `the source never had ${describe(version)} of ${key}`);
    this.run.effects.note('mirror', name);
    this.judgeLoss(key, truth.before(key, version.revision), value);
  }

  private judgeLoss(key: string, before: Version, value: string | undefined): void {
    const { source, site } = this;
    const { value: old } = before;
    if (old === undefined || !old.startsWith('{"id"') || isLeased(key) || mayHaveExpired(site, before)) return;
    const last = source.timelines.findLastIndex(({ values }) => values.has(old));
    if (last === source.timelines.length - 1 || this.wholeMs <= this.resyncedMs || !this.isProtected || this.mayBeWrong)
      return;
    if (wasFollowedBy(source.timelines, key, old, value)) return;
    throw new Violation('mirror', `the last copy of ${key}, ${describe(before)}, became ${shown(value)}`);
  }

  private judgeWhole(mirror: Era, { wholeMs, isCopying, isDiverged }: MirrorStatus): void {
    const { source, site } = this;
    if (isDiverged && source.timelines.length === 1)
      throw new Violation('mirror', 'an intact source is called diverged');
    if (isCopying || wholeMs === 0 || wholeMs === this.reportedMs) return;
    this.reportedMs = wholeMs;
    const fromMs = site.hasClockJumped ? site.world.nowMs - settleMs : wholeMs - wallStartMs;
    if (!this.isProtected && source.timelines.length > 1) this.mayBeWrong = true;
    this.wholeMs = Math.max(this.wholeMs, fromMs);
    const era = source.eras.of(name);
    if (era === undefined || era.settledMs > fromMs || site.hasClockJumped || this.mayBeWrong) return;
    const wrong = this.wrongCopy(mirror, { site: source, truth: era.truth, fromMs });
    site.judged++;
    if (wrong !== undefined) throw new Violation('mirror', `it says that it has everything: ${wrong}`);
  }

  /** Clients' writes to a promoted mirror do not count. */
  private wrongCopy({ truth }: Era, moment: Moment): string | undefined {
    const lacking = moment.truth.sequence.retained.find(({ key, revision }) => {
      const written = moment.truth.versionsOf(key).find((version) => version.revision >= revision);
      return written !== undefined && written.appliedMs < moment.fromMs && truth.sequence.at(revision) === undefined;
    });
    if (lacking !== undefined) return `it never got ${JSON.stringify(lacking)}`;
    const found = new Map<string, string>();
    for (const key of truth.keys.keys()) {
      const version = truth.versionsOf(key).findLast(({ appliedMs }) => appliedMs <= this.followedMs);
      if (version?.value !== undefined && !isLeased(key) && !mayHaveExpired(this.site, version))
        found.set(key, version.value);
    }
    // The mirror's site counts the clock jumps of both sites, and either may have expired a key.
    return wrongListing({ ...moment, site: this.site }, found, (key) => !isLeased(key));
  }
}

function rulesOf({ ttlMs, history, maxBytes, evict, indexes = [] }: MapBucket): string {
  return JSON.stringify({ ttlMs, history, maxBytes, evict, indexes: indexes.map(({ name }) => name) });
}

/**
 * Whether the key changed from one value to the other in some timeline, or the operator removed its bucket, even after
 * a rollback.
 */
function wasFollowedBy(timelines: readonly Timeline[], key: string, old: string, next: string | undefined): boolean {
  const all = timelines.flatMap(({ buckets }) => [...buckets.values()]);
  const named = all.filter(({ settings }) => settings.at(-1)?.name === name);
  return named.some((bucket) => {
    const versions = bucket.versionsOf(key);
    const at = versions.findIndex(({ value }) => value === old);
    if (at < 0) return false;
    // Timelines share the settings of their common past.
    if (named.some(({ isRemoved, settings }) => isRemoved && settings[0] === bucket.settings[0])) return true;
    return versions.slice(at).some((later) => later.value === next || (next === undefined && later.expiresAtMs > 0));
  });
}
