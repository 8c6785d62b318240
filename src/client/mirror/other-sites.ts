/**
 * Tracks how far other sites have replicated the local buckets, from their watch requests. The resume token in a
 * request comes from the previous response, and a site writes that page before it sends the next request. Any node may
 * get a request, and each records what it learns.
 */
import type { Clock } from '../../base/index.js';
import { isObject, type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';
import { otherKeyOf } from './metadata-keys.js';

export type OtherSite = {
  /** The wall-clock time up to which the other site has all local changes. */
  readonly wholeMs: number;
  /** The token up to which every node of the other site has received the changes. */
  readonly settled: string | undefined;
};

type Answered = { readonly since: string; readonly isCaughtUp: boolean };

const maxTokens = 32;
const noteEveryMs = 2000;
/**
 * If the clocks of two sites differ by more than this, the other site's `settled` token is ignored, so no tombstones
 * are collected.
 */
const maxSkewMs = 30_000;

/** Prefixes a settled token with the time, so that the other site can compare clocks. */
export const settledWord = (token: string, wallMs: number): string => `${wallMs}:${token}`;

function settledIn(word: string | undefined, wallMs: number): string | undefined {
  const [time = '', token] = word?.split(':') ?? [];
  return Math.abs(Number(time) - wallMs) < maxSkewMs ? token : undefined;
}

export class OtherSites {
  /** For each bucket, the recent caught-up tokens with the wall-clock time at which each was issued. */
  private readonly tokens = new Map<number, Map<string, number>>();
  private readonly notedMs = new Map<number, number>();

  constructor(private readonly parts: { readonly clock: Clock; readonly client: Pick<RingraftClient, 'put'> }) {}

  told({ id }: MapBucket, { since, isCaughtUp }: Answered): void {
    if (!isCaughtUp) return;
    const known = this.tokens.get(id) ?? new Map<string, number>();
    this.tokens.set(id, known);
    known.delete(since);
    known.set(since, this.parts.clock.wallMs());
    const [oldest] = known.keys();
    if (known.size > maxTokens && oldest !== undefined) known.delete(oldest);
  }

  heard(bucket: MapBucket, since: string | undefined, word: string | undefined): void {
    const { clock, client } = this.parts;
    const wholeMs = this.tokens.get(bucket.id)?.get(since ?? '');
    const nowMs = clock.nowMs();
    if (wholeMs === undefined || nowMs - (this.notedMs.get(bucket.id) ?? Number.NEGATIVE_INFINITY) < noteEveryMs)
      return;
    this.notedMs.set(bucket.id, nowMs);
    const settled = settledIn(word, clock.wallMs());
    const other: OtherSite = { wholeMs, settled };
    // If this fails, a later request writes it again.
    client.put(mirrorsBucket, otherKeyOf(bucket), JSON.stringify(other)).catch(() => {});
  }
}

export function decodeOtherSite(bytes: Buffer): OtherSite | undefined {
  const found: unknown = JSON.parse(bytes.toString());
  if (!isObject(found) || typeof found.wholeMs !== 'number') return undefined;
  return { wholeMs: found.wholeMs, settled: typeof found.settled === 'string' ? found.settled : undefined };
}
