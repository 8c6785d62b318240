/** Checks reads against the oracle: a key must show a version that it had between the request and the response. */

import { Violation } from '../checks.js';
import type { Era } from './eras.js';
import type { Site } from './site.js';
import { type BucketTruth, describe, shown, type Version } from './truth.js';

/** Reads hide a key as soon as its TTL is over; the state machine removes it later. */
export const mayHaveExpired = (site: Site, { expiresAtMs }: Version): boolean =>
  expiresAtMs > 0 && expiresAtMs <= site.expiredUpToMs;

export type Selection = (key: string, value: string) => boolean;

export type Moment = { readonly site: Site; readonly truth: BucketTruth; readonly fromMs: number };

/**
 * Explains why the key cannot have had this value at any time since the moment. `selects` filters the versions that the
 * reader would see.
 */
export function wrongValue(
  { site, truth, fromMs }: Moment,
  key: string,
  found: string | undefined,
  selects: Selection = () => true,
): string | undefined {
  const versions = truth.since(key, fromMs);
  const explains = (version: Version): boolean =>
    version.value === undefined || !selects(key, version.value)
      ? found === undefined
      : found === version.value || (found === undefined && mayHaveExpired(site, version));
  if (versions.some(explains)) return undefined;
  return `${key} shows ${shown(found)}, but since ${fromMs.toFixed(1)} ms it had ${versions.map(describe).join(', ')}`;
}

/** Like `wrongValue`, for a listing, which must also be complete. */
export function wrongListing(
  moment: Moment,
  found: ReadonlyMap<string, string>,
  selects: Selection,
): string | undefined {
  for (const key of new Set([...found.keys(), ...moment.truth.keys.keys()])) {
    const wrong = wrongValue(moment, key, found.get(key), selects);
    if (wrong !== undefined) return wrong;
  }
  return undefined;
}

/** An operation on a bucket, from its request on. */
export class Call {
  readonly fromMs: number;
  /** The newest revision at the request, if the bucket is ordered. */
  readonly revision: number;
  private readonly began: Era | undefined;

  constructor(
    readonly site: Site,
    readonly bucket: string,
    private readonly caller: string,
  ) {
    this.fromMs = site.world.nowMs;
    this.began = site.eras.settled(bucket);
    this.revision = this.began?.truth.sequence.revision ?? 0;
  }

  /** Undefined if the name did not refer to one bucket throughout the call. */
  get era(): Era | undefined {
    return this.site.eras.isCurrent(this.began) ? this.began : undefined;
  }

  /** Throws what `findWrong` returns, if the call can be checked. */
  judge(check: string, findWrong: (moment: Moment) => string | undefined): void {
    const { era, site, fromMs } = this;
    const wrong = era && findWrong({ site, truth: era.truth, fromMs });
    if (era !== undefined) site.judged++;
    if (wrong !== undefined) throw new Violation(check, `${this.caller} in ${site.name}/${this.bucket}: ${wrong}`);
  }
}

/** In key order, which is also that of an index over one value. */
export async function listed(
  items: AsyncIterable<{ readonly key: Buffer; readonly value: Buffer }>,
): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  let last: Buffer | undefined;
  for await (const { key, value } of items) {
    if (last !== undefined && key.compare(last) <= 0) throw new Violation('scan', `${key} is listed after ${last}`);
    last = Buffer.from(key);
    found.set(key.toString(), value.toString());
  }
  return found;
}
