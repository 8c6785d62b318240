/**
 * A mirror of bucket `a` in the second cluster, what its operator does, and its judges:
 *
 * 1. A mirror holds only values that its source had.
 * 2. When it says that it has everything up to a moment, it has.
 * 3. It never gives up the last copy of a value: one that its source lost in a rollback or with its cluster. Only `resync` allows that.
 */
import { isRingraftError } from '../../../src/base/index.js';
import { askBucket, askMap, orderBucket } from '../../../src/management/index.js';
import { ClusterTarget, decodeStatus, endMirror, type MirrorStatus } from '../../../src/mirror/index.js';
import { mirrorsBucket } from '../../../src/wire/index.js';
import { Violation } from '../checks.js';
import { wallStartMs } from '../life.js';
import type { AtRest } from './at-rest.js';
import type { Era } from './eras.js';
import { clusterName } from './node-services.js';
import { command } from './operator.js';
import { mayHaveExpired, wrongListing } from './reads.js';
import type { Run } from './run.js';
import { orderTimeoutMs, type Site } from './site.js';
import { type BucketTruth, describe, isLeased, type Timeline, type Version } from './truth.js';

const name = 'a';

export class Mirroring {
  status: MirrorStatus | undefined;
  /** World time up to which the mirror was last found whole. */
  wholeMs = 0;
  /** The number of the source's timelines when the operator last allowed the mirror to start over. */
  private resyncedAt = 1;

  constructor(
    private readonly run: Run,
    private readonly source: Site,
    private readonly site: Site,
  ) {
    site.onChange = (bucket, key, version) => this.onChange(bucket, key, version);
  }

  /** undefined: there is no mirror, or it was promoted. */
  get following(): Era | undefined {
    const era = this.site.eras.of(name);
    return era?.bucket.mirror === undefined ? undefined : era;
  }

  get mayHaveDiverged(): boolean {
    return this.source.timelines.length > 1;
  }

  async mirror(): Promise<boolean> {
    await command(this.site, async ({ client }) => {
      await orderBucket(client, { op: 'createBucket', name: mirrorsBucket }, orderTimeoutMs).catch((error: unknown) => {
        if (!isRingraftError(error, 'CONFLICT')) throw error;
      });
      await orderBucket(client, { op: 'createBucket', name, mirror: { from: 'first', bucket: name } }, orderTimeoutMs);
    });
    return true;
  }

  async promote(): Promise<boolean> {
    if (this.following === undefined) return false;
    await command(this.site, async ({ client, clock }) => {
      const { bucket } = await askBucket(client, clusterName, name, orderTimeoutMs);
      await endMirror(new ClusterTarget({ clock, client, bucket, map: await askMap(client, orderTimeoutMs) }));
      await orderBucket(client, { op: 'configureBucket', name, mirror: null }, orderTimeoutMs);
    });
    if (this.run.isLoaded) this.run.effects.note('promotion', name);
    return true;
  }

  async resync(): Promise<boolean> {
    return false;
  }

  /** The mirror catches up, or says that it cannot and does so after `resync`. */
  async judgeAtRest(atRest: AtRest): Promise<void> {
    if (this.following === undefined) return;
    const { nowMs } = this.run.world;
    await atRest.until(
      () => (this.wholeMs > nowMs ? undefined : `the mirror says ${JSON.stringify(this.status)}`),
      30_000,
    );
  }

  /** A mirror reports its state for ever, which keeps the cluster from resting. */
  async end(atRest: AtRest): Promise<void> {
    await atRest.served('the mirror is promoted', () => this.promote());
  }

  private onChange(bucket: BucketTruth, key: string, version: Version): void {
    const era = this.following;
    if (era === undefined) return;
    if (bucket === era.truth) this.judgeChange(era, key, version);
    else if (key === `${name}.${era.bucket.id}/status` && version.value !== undefined) {
      this.status = decodeStatus(Buffer.from(version.value));
      if (this.status !== undefined) this.judgeWhole(era, this.status);
    }
  }

  private judgeChange({ truth }: Era, key: string, version: Version): void {
    const { source, site } = this;
    const { value } = version;
    if (value !== undefined && !source.timelines.some(({ values }) => values.has(value)))
      throw new Violation('mirror', `the source never had ${describe(version)} of ${key}`);
    this.run.effects.note('mirror', name);
    const before = truth.before(key, version.revision);
    const { value: old } = before;
    if (old === undefined || !old.startsWith('{"id"') || isLeased(key) || mayHaveExpired(site, before)) return;
    const last = source.timelines.findLastIndex(({ values }) => values.has(old));
    // Tokens of the last release name no history.
    const isProtected = !source.wasUpgraded || this.wholeMs > source.upgradedMs;
    if (last === source.timelines.length - 1 || last + 1 < this.resyncedAt || !isProtected) return;
    if (source.timelines.some((timeline) => wasFollowedBy(timeline, key, old, value))) return;
    throw new Violation('mirror', `the last copy of ${key}, ${describe(before)}, became ${describe(version)}`);
  }

  private judgeWhole({ truth }: Era, { wholeMs, isCopying }: MirrorStatus): void {
    const { source, site } = this;
    const fromMs = wholeMs - wallStartMs;
    if (isCopying || fromMs <= this.wholeMs) return;
    this.wholeMs = site.hasClockJumped ? site.world.nowMs - 2000 : fromMs;
    const era = source.eras.of(name);
    if (era === undefined || era.settledMs > fromMs || site.hasClockJumped) return;
    const found = new Map(
      truth.liveKeys.flatMap((key) => {
        const version = truth.newest(key);
        return isLeased(key) || mayHaveExpired(site, version) ? [] : [[key, version.value as string] as const];
      }),
    );
    const wrong = wrongListing({ site: source, truth: era.truth, fromMs }, found, (key) => !isLeased(key));
    site.judged++;
    if (wrong !== undefined) throw new Violation('mirror', `it says that it has everything: ${wrong}`);
  }
}

/** Whether the key went on from one value to the other in this timeline, or its bucket was replaced there. */
function wasFollowedBy({ buckets }: Timeline, key: string, old: string, next: string | undefined): boolean {
  const named = [...buckets.values()].filter(({ settings }) => settings.at(-1)?.name === name);
  return named.some((bucket) => {
    const versions = bucket.versionsOf(key);
    const at = versions.findIndex(({ value }) => value === old);
    if (at < 0) return false;
    return (
      bucket.isRemoved ||
      versions.slice(at).some((later) => later.value === next || (next === undefined && later.expiresAtMs > 0))
    );
  });
}
