/**
 * What other sites have of the buckets here, as they say themselves: the token that a site asks with was the answer to its last question, and by then
 * it has written what that told. Any node may be asked, and each notes what it knows.
 */
import type { Clock } from '../../base/index.js';
import { isObject, type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../direct/index.js';
import { otherKeyOf } from './notes.js';

export type OtherSite = {
  /** By the wall clock: all that was here then is there. */
  readonly wholeMs: number;
  /** A token: all up to there every node of that site has had. */
  readonly settled: string | undefined;
};

type Answered = { readonly since: string; readonly isCaughtUp: boolean };

const maxTokens = 32;
const noteEveryMs = 2000;
/** Where clocks of two sites differ by more, what rests on time is not forgotten. */
const maxSkewMs = 30_000;

/** With the time, so that the other site can compare clocks. */
export const settledWord = (token: string, wallMs: number): string => `${wallMs}:${token}`;

function settledIn(word: string | undefined, wallMs: number): string | undefined {
  const [time = '', token] = word?.split(':') ?? [];
  return Math.abs(Number(time) - wallMs) < maxSkewMs ? token : undefined;
}

export class OtherSites {
  /** By bucket: when what a token has seen was all there was. */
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
    // Where that fails the next question brings it.
    client.put(mirrorsBucket, otherKeyOf(bucket), JSON.stringify(other)).catch(() => {});
  }
}

export function decodeOtherSite(bytes: Buffer): OtherSite | undefined {
  const found: unknown = JSON.parse(bytes.toString());
  if (!isObject(found) || typeof found.wholeMs !== 'number') return undefined;
  return { wholeMs: found.wholeMs, settled: typeof found.settled === 'string' ? found.settled : undefined };
}
