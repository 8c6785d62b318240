/**
 * Tracks how far other sites have replicated the local buckets, from their watch requests. The resume token in a
 * request comes from the previous response, and a site writes that page before it sends the next request. Any node may
 * get a request, and each records what it learns.
 */
import type { Clock } from '../../base/index.js';
import type { Keys } from '../../protocol/calls/index.js';
import { isObject, type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import { otherSiteProgressKeyOf } from './metadata-keys.js';

export type OtherSiteProgress = {
  /** The wall-clock time up to which the other site has all local changes. */
  readonly wholeMs: number;
  /** The token up to which every node of the other site has received the changes. */
  readonly settled: string | undefined;
};

type SentPage = { readonly since: string; readonly isCaughtUp: boolean };

const maxTrackedTokens = 32;
const minProgressWriteIntervalMs = 2000;
/**
 * If the clocks of two sites differ by more than this, the other site's `settled` token is ignored, so no tombstones
 * are collected.
 */
const maxSkewMs = 30_000;

/** Prefixes a settled token with the time, so that the other site can compare clocks. */
export const encodeSettledToken = (token: string, wallMs: number): string => `${wallMs}:${token}`;

function decodeSettledToken(encodedToken: string | undefined, wallMs: number): string | undefined {
  const [time = '', token] = encodedToken?.split(':') ?? [];
  return Math.abs(Number(time) - wallMs) < maxSkewMs ? token : undefined;
}

export class OtherSiteTracker {
  /** For each bucket, the recent caught-up tokens with the wall-clock time at which each was issued. */
  private readonly issuedTokensByBucket = new Map<number, Map<string, number>>();
  private readonly lastRecordedMs = new Map<number, number>();

  constructor(private readonly deps: { readonly clock: Clock; readonly client: Pick<Keys, 'put'> }) {}

  onPageSent({ id }: MapBucket, { since, isCaughtUp }: SentPage): void {
    if (!isCaughtUp) return;
    const issuedAtByToken = this.issuedTokensByBucket.get(id) ?? new Map<string, number>();
    this.issuedTokensByBucket.set(id, issuedAtByToken);
    issuedAtByToken.delete(since);
    issuedAtByToken.set(since, this.deps.clock.wallMs());
    const [oldestToken] = issuedAtByToken.keys();
    if (issuedAtByToken.size > maxTrackedTokens && oldestToken !== undefined) issuedAtByToken.delete(oldestToken);
  }

  recordProgressFromRequest(bucket: MapBucket, since: string | undefined, encodedToken: string | undefined): void {
    const { clock, client } = this.deps;
    const wholeMs = this.issuedTokensByBucket.get(bucket.id)?.get(since ?? '');
    const nowMs = clock.nowMs();
    if (
      wholeMs === undefined ||
      nowMs - (this.lastRecordedMs.get(bucket.id) ?? Number.NEGATIVE_INFINITY) < minProgressWriteIntervalMs
    )
      return;
    this.lastRecordedMs.set(bucket.id, nowMs);
    const settled = decodeSettledToken(encodedToken, clock.wallMs());
    const progress: OtherSiteProgress = { wholeMs, settled };
    // If this fails, a later request writes it again.
    client.put(mirrorsBucket, otherSiteProgressKeyOf(bucket), JSON.stringify(progress)).catch(() => {});
  }
}

export function decodeOtherSiteProgress(bytes: Buffer): OtherSiteProgress | undefined {
  const parsed: unknown = JSON.parse(bytes.toString());
  if (!isObject(parsed) || typeof parsed.wholeMs !== 'number') return undefined;
  return { wholeMs: parsed.wholeMs, settled: typeof parsed.settled === 'string' ? parsed.settled : undefined };
}
