/**
 * A mirror of bucket `a` in the second cluster, its operator's actions, and its checks:
 *
 * 1. A mirror holds only values that its source had.
 * 2. When it reports that it is complete up to a time, it is.
 * 3. It never discards the last copy of a value that its source lost in a rollback, with its bucket or with its cluster.
 *    Only `resync` allows that.
 * 4. An ordered mirror that is complete has had every version that its source retains, and a promotion continues the sequence.
 * 5. An ordered mirror is emptied only after a `resync`, whatever happens to its source or its own shards.
 */
import { RingraftError } from '../../../../src/base/index.js';
import type { MapBucket } from '../../../../src/protocol/wire/index.js';
import { fetchBucket } from '../../../../src/router/admin-tasks/index.js';
import { decodeStatus, isMirror, type MirroredBucket, type MirrorStatus } from '../../../../src/router/mirror/index.js';
import {
  createMirror,
  type MirrorCommandDeps,
  promoteMirror,
  resyncMirror,
} from '../../../../src/tools/mirror/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { wallStartMs } from '../../world/sim-process.js';
import type { FinalChecks } from '../checkers/final-checks.js';
import { type CallWindow, CheckedCall, mayHaveExpired, validateListing } from '../checkers/reads.js';
import { clusterName } from '../node-services.js';
import type { BucketEra } from '../oracle/eras.js';
import {
  type BucketOracle,
  describeVersion,
  formatValue,
  type OracleVersion,
  type Timeline,
} from '../oracle/oracle.js';
import type { StoreRun } from '../run.js';
import { commandTimeoutMs, type SimSite } from '../site.js';
import { isLeased } from '../workloads/keys.js';
import { runAsOperator } from './operator.js';

const bucketName = 'a';
/** A mirror polls its source every two seconds. */
const settleMs = 4000;

export class Mirroring {
  status: MirrorStatus | undefined;
  /** The world time up to which the mirror was last found complete. */
  completeUpToMs = 0;
  /** When the operator allowed a resync after which the mirror has not been complete yet. */
  private resyncAllowedAtMs = Number.NEGATIVE_INFINITY;
  private hasPromotionBegun = false;
  private reportedMs = 0;
  /** World time of its last change as a mirror. */
  private lastMirroredMs = 0;
  /** The mirror's era at its last change. An ordered mirror is replaced when it must copy its source again. */
  private lastChangedEra: BucketEra | undefined;

  constructor(
    private readonly run: StoreRun,
    private readonly source: SimSite,
    private readonly site: SimSite,
  ) {
    site.onChange = (bucket, key, version) => this.onChange(bucket, key, version);
  }

  /** The mirror's era, or undefined if there is no mirror or it was promoted. */
  get mirrorEra(): BucketEra | undefined {
    const era = this.site.eras.currentOf(bucketName);
    return era?.bucket.mirror === undefined ? undefined : era;
  }

  private runMirrorCommand<T>(work: (deps: MirrorCommandDeps, bucket: MirroredBucket) => Promise<T>): Promise<T> {
    return runAsOperator(this.site, async (deps) => {
      const { bucket } = await fetchBucket(deps.client, clusterName, bucketName, commandTimeoutMs);
      if (!isMirror(bucket)) throw new RingraftError('BAD_REQUEST', 'it is promoted already');
      return work({ ...deps, timeoutMs: commandTimeoutMs }, bucket);
    });
  }

  async mirror(): Promise<boolean> {
    const request = {
      name: bucketName,
      mirror: { from: 'first', bucket: bucketName },
      ...(this.run.isMirrorOrdered && { ordered: true }),
    };
    await runAsOperator(this.site, (deps) => createMirror({ ...deps, timeoutMs: commandTimeoutMs }, request));
    return true;
  }

  async promote(isForced = this.run.world.chance(0.7)): Promise<boolean> {
    const { source, site, run } = this;
    if (this.mirrorEra === undefined) return false;
    this.hasPromotionBegun = true;
    const call = new CheckedCall(source, bucketName, 'a promotion');
    const settingsBefore = call.era?.oracle.settingsHistory.length ?? 0;
    const { isWhole, rules, warnings } = await this.runMirrorCommand((deps, bucket) =>
      promoteMirror(deps, bucket, { isForced }),
    );
    if (run.isLoadRunning) run.effects.record('promotion', bucketName);
    site.keepsLeasedKeys ||= warnings.some((warning) => warning.includes('without its TTL or lease'));
    if (!isWhole) return true;
    const mirrorEra = site.eras.currentOf(bucketName) as BucketEra;
    const { revision } = mirrorEra.oracle.sequence;
    if (revision < call.startRevision)
      call.check('promotion', () => `it goes on after ${revision}, not ${call.startRevision}`);
    call.check('promotion', (callWindow) => this.validateCopy(mirrorEra, callWindow));
    call.check('promotion', ({ oracle }) => {
      const promotedRules = rulesOf(mirrorEra.bucket);
      const sourceRules = oracle.settingsHistory.slice(settingsBefore - 1).map(rulesOf);
      return sourceRules.includes(promotedRules)
        ? undefined
        : `it has ${promotedRules} from ${JSON.stringify(rules)}, the source ${sourceRules}`;
    });
    return true;
  }

  async resync(): Promise<boolean> {
    if (this.mirrorEra === undefined || this.status?.isDiverged !== true) return false;
    this.resyncAllowedAtMs = Number.POSITIVE_INFINITY;
    try {
      await this.runMirrorCommand(resyncMirror);
    } finally {
      this.resyncAllowedAtMs = this.run.world.nowMs + commandTimeoutMs;
    }
    return true;
  }

  /** Checks that the mirror catches up, or reports a diverged source and catches up after `resync`. */
  async checkFinalState(finalChecks: FinalChecks): Promise<void> {
    if (this.mirrorEra === undefined) return;
    const { nowMs } = this.run.world;
    const problemUnless = (isDone: boolean): string | undefined =>
      isDone ? undefined : `the mirror says ${JSON.stringify(this.status)}`;
    // An interrupted promotion has stopped the mirror.
    if (this.hasPromotionBegun) return;
    await finalChecks.until(
      () => problemUnless(this.completeUpToMs > nowMs || this.status?.isDiverged === true),
      30_000,
    );
    await finalChecks.untilServed('the mirror is resynchronised', () => this.resync());
    await finalChecks.until(() => problemUnless(this.completeUpToMs > nowMs), 30_000);
  }

  /** A mirror reports its state forever, which keeps the cluster from settling. */
  async end(finalChecks: FinalChecks): Promise<void> {
    await finalChecks.untilServed('the mirror is promoted', () => this.promote(true));
  }

  private get maySourceBeReplaced(): boolean {
    const { run, source } = this;
    return source.timelines.length > 1 || run.has('recreate') || run.has('restore-replace');
  }

  private onChange(bucket: BucketOracle, key: string, version: OracleVersion): void {
    const era = this.mirrorEra;
    if (era === undefined) return;
    this.lastMirroredMs = version.appliedMs;
    const lastChangedEra = this.lastChangedEra ?? era;
    this.lastChangedEra = era;
    if (lastChangedEra !== era && this.resyncAllowedAtMs === Number.NEGATIVE_INFINITY)
      throw new Violation('mirror', 'it was emptied without a resync');
    for (const key of lastChangedEra === era ? [] : lastChangedEra.oracle.liveKeys)
      this.checkLoss(key, lastChangedEra.oracle.newestVersion(key), undefined);
    if (bucket === era.oracle) this.checkChange(era, key, version);
    else if (key === `${bucketName}.${era.bucket.id}/status` && version.value !== undefined) {
      this.status = decodeStatus(Buffer.from(version.value));
      if (this.status !== undefined) this.checkCompleteness(era, this.status);
    }
  }

  private checkChange({ oracle }: BucketEra, key: string, version: OracleVersion): void {
    const { source } = this;
    const { value } = version;
    if (value !== undefined && !source.timelines.some(({ values }) => values.has(value)))
      throw new Violation('mirror', `the source never had ${describeVersion(version)} of ${key}`);
    this.run.effects.record('mirror', bucketName);
    this.checkLoss(key, oracle.versionBefore(key, version.revision), value);
  }

  private checkLoss(key: string, before: OracleVersion, value: string | undefined): void {
    const { source, site } = this;
    const { value: oldValue } = before;
    if (oldValue === undefined || !oldValue.startsWith('{"id"') || isLeased(key) || mayHaveExpired(site, before))
      return;
    const sourceVersions = source.eras.currentOf(bucketName)?.oracle.versionsOf(key) ?? [];
    if (
      (source.timelines.at(-1)?.values.has(oldValue) && sourceVersions.some(({ value }) => value === oldValue)) ||
      this.completeUpToMs <= this.resyncAllowedAtMs
    )
      return;
    if (wasFollowedBy(source.timelines, key, oldValue, value)) return;
    throw new Violation('mirror', `the last copy of ${key}, ${describeVersion(before)}, became ${formatValue(value)}`);
  }

  private checkCompleteness(mirror: BucketEra, { wholeMs: completeUpToMs, isCopying, isDiverged }: MirrorStatus): void {
    const { source, site } = this;
    if (isDiverged && !this.maySourceBeReplaced) throw new Violation('mirror', 'an intact source is called diverged');
    if (isCopying || completeUpToMs === 0 || completeUpToMs === this.reportedMs) return;
    this.reportedMs = completeUpToMs;
    const fromMs = site.hasClockJumped ? site.world.nowMs - settleMs : completeUpToMs - wallStartMs;
    this.completeUpToMs = Math.max(this.completeUpToMs, fromMs);
    const era = source.eras.currentOf(bucketName);
    if (era === undefined || era.settledMs > fromMs || site.hasClockJumped) return;
    const problem = this.validateCopy(mirror, { site: source, oracle: era.oracle, fromMs });
    site.checkedCount++;
    if (problem !== undefined) throw new Violation('mirror', `it says that it has everything: ${problem}`);
  }

  /** Clients' writes to a promoted mirror do not count. */
  private validateCopy({ oracle }: BucketEra, callWindow: CallWindow): string | undefined {
    const missingEntry = callWindow.oracle.sequence.retained.find(({ key, revision }) => {
      const writtenVersion = callWindow.oracle.versionsOf(key).find((version) => version.revision >= revision);
      return (
        writtenVersion !== undefined &&
        writtenVersion.appliedMs < callWindow.fromMs &&
        oracle.sequence.entryAt(revision) === undefined
      );
    });
    if (missingEntry !== undefined) return `it never got ${JSON.stringify(missingEntry)}`;
    const mirroredValues = new Map<string, string>();
    for (const key of oracle.keys.keys()) {
      const version = oracle.versionsOf(key).findLast(({ appliedMs }) => appliedMs <= this.lastMirroredMs);
      if (version?.value !== undefined && !isLeased(key) && !mayHaveExpired(this.site, version))
        mirroredValues.set(key, version.value);
    }
    // The mirror's site counts the clock jumps of both sites, and either may have expired a key.
    return validateListing({ ...callWindow, site: this.site }, mirroredValues, (key) => !isLeased(key));
  }
}

function rulesOf({ ttlMs, history, maxBytes, evict, indexes = [] }: MapBucket): string {
  return JSON.stringify({
    ttlMs,
    history,
    maxBytes,
    evict,
    indexes: indexes.map(({ name: bucketName }) => bucketName),
  });
}

/** Whether the key changed from one value to the other in some timeline. */
function wasFollowedBy(
  timelines: readonly Timeline[],
  key: string,
  oldValue: string,
  nextValue: string | undefined,
): boolean {
  const allBuckets = timelines.flatMap(({ buckets }) => [...buckets.values()]);
  const sameNameBuckets = allBuckets.filter(({ settingsHistory }) => settingsHistory.at(-1)?.name === bucketName);
  return sameNameBuckets.some((bucket) => {
    const versions = bucket.versionsOf(key);
    const index = versions.findIndex(({ value }) => value === oldValue);
    if (index < 0) return false;
    return versions
      .slice(index)
      .some(
        (laterVersion) => laterVersion.value === nextValue || (nextValue === undefined && laterVersion.expiresAtMs > 0),
      );
  });
}
