/** Checks reads against the oracle: a key must show a version that it had between the request and the response. */

import { Violation } from '../../checkers/raft-checks.js';
import type { BucketEra } from '../oracle/eras.js';
import { type BucketOracle, describeVersion, formatValue, type OracleVersion } from '../oracle/oracle.js';
import type { SimSite } from '../site.js';
import { isLockKey } from '../workloads/keys.js';

/** Reads hide a key as soon as its TTL is over; the state machine removes it later. */
export const mayHaveExpired = (site: SimSite, { expiresAtMs }: OracleVersion): boolean =>
  expiresAtMs > 0 && expiresAtMs <= site.expiredUpToMs;

/** A lock's keys are hidden while they are on their leases, which those in a mirror may not be. */
export const hidesLockKeys = (site: SimSite): boolean => site.source === undefined;

export type VersionSelector = (key: string, value: string) => boolean;

export type CallWindow = { readonly site: SimSite; readonly oracle: BucketOracle; readonly fromMs: number };

/**
 * Explains why the key cannot have had this value at any time since the moment. `selects` filters the versions that the
 * reader would see.
 */
export function validateValue(
  { site, oracle, fromMs }: CallWindow,
  key: string,
  actual: string | undefined,
  selects: VersionSelector = () => true,
): string | undefined {
  if (isLockKey(key)) return actual !== undefined && hidesLockKeys(site) ? `${key} belongs to a lock` : undefined;
  const versions = oracle.versionsSince(key, fromMs);
  const explains = (version: OracleVersion): boolean =>
    version.value === undefined || !selects(key, version.value)
      ? actual === undefined
      : actual === version.value || (actual === undefined && mayHaveExpired(site, version));
  if (versions.some(explains)) return undefined;
  return `${key} shows ${formatValue(actual)}, but since ${fromMs.toFixed(1)} ms it had ${versions.map(describeVersion).join(', ')}`;
}

/** Like `validateValue`, for a listing, which must also be complete. */
export function validateListing(
  callWindow: CallWindow,
  actual: ReadonlyMap<string, string>,
  selects: VersionSelector,
): string | undefined {
  for (const key of new Set([...actual.keys(), ...callWindow.oracle.keys.keys()])) {
    const problem = validateValue(callWindow, key, actual.get(key), selects);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** An operation on a bucket, from its request on. */
export class CheckedCall {
  readonly fromMs: number;
  /** The newest revision at the request, if the bucket is ordered. */
  readonly startRevision: number;
  private readonly startEra: BucketEra | undefined;

  constructor(
    readonly site: SimSite,
    readonly bucket: string,
    private readonly caller: string,
  ) {
    this.fromMs = site.world.nowMs;
    this.startEra = site.eras.settledOf(bucket);
    this.startRevision = this.startEra?.oracle.sequence.revision ?? 0;
  }

  /** Undefined if the name did not refer to one bucket throughout the call. */
  get era(): BucketEra | undefined {
    return this.site.eras.isCurrent(this.startEra) ? this.startEra : undefined;
  }

  /** Throws what `findProblem` returns, if the call can be checked. */
  check(checkName: string, findProblem: (callWindow: CallWindow) => string | undefined): void {
    const { era, site, fromMs } = this;
    const problem = era && findProblem({ site, oracle: era.oracle, fromMs });
    if (era !== undefined) site.checkedCount++;
    if (problem !== undefined)
      throw new Violation(checkName, `${this.caller} in ${site.name}/${this.bucket}: ${problem}`);
  }
}

/** In key order, which is also that of an index over one value. */
export async function collectListing(
  items: AsyncIterable<{ readonly key: Buffer; readonly value: Buffer }>,
): Promise<Map<string, string>> {
  const listing = new Map<string, string>();
  let previousKey: Buffer | undefined;
  for await (const { key, value } of items) {
    if (previousKey !== undefined && key.compare(previousKey) <= 0)
      throw new Violation('scan', `${key} is listed after ${previousKey}`);
    previousKey = Buffer.from(key);
    listing.set(key.toString(), value.toString());
  }
  return listing;
}
