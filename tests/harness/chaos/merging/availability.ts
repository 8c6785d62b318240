/**
 * Measures the availability of leaderless buckets: the share of operations that completed in time, among those whose
 * client could reach a live node. A client is connected only to its host's nats-server, and reaches no node without it.
 */

/** The deadline of an operation, including retries. */
export const inTimeMs = 2000;
export const leastShare = 0.999;

/** The time that a client needs to reconnect once its server is back. */
const reconnectMs = 1500;

export type Share = { readonly answered: number; readonly asked: number };

type IssuedRequest = {
  readonly host: string;
  readonly invokedMs: number;
  readonly tookMs: number;
  readonly isAnswered: boolean;
  /** True for an increment, which is never sent to a second node while the first may have applied it. */
  readonly isSentOnce: boolean;
};

type Span = { readonly host: string; readonly fromMs: number; toMs: number };

export class LeaderlessAvailability {
  private readonly cutOffs: Span[] = [];
  private readonly asked = { repeatable: 0, sentOnce: 0 };
  private readonly lateOnes = { repeatable: 0, sentOnce: 0 };

  /** Records that this host's client is disconnected from `fromMs` until the returned function is called. */
  cutOff(host: string, fromMs: number): (toMs: number) => void {
    const span = { host, fromMs, toMs: Number.POSITIVE_INFINITY };
    this.cutOffs.push(span);
    return (toMs) => {
      span.toMs = toMs + reconnectMs;
    };
  }

  isCutOff(host: string, fromMs: number, toMs = fromMs): boolean {
    return this.cutOffs.some((span) => span.host === host && span.fromMs <= toMs && span.toMs >= fromMs);
  }

  note(asked: IssuedRequest): void {
    const { host, invokedMs, tookMs, isAnswered, isSentOnce } = asked;
    if (this.isCutOff(host, invokedMs, invokedMs + tookMs)) return;
    const kind = isSentOnce ? 'sentOnce' : 'repeatable';
    this.asked[kind]++;
    if (!isAnswered || tookMs > inTimeMs) this.lateOnes[kind]++;
  }

  shareOf(kind: 'repeatable' | 'sentOnce'): Share {
    const asked = this.asked[kind];
    return { asked, answered: asked - this.lateOnes[kind] };
  }
}

export const isEnough = ({ answered, asked }: Share): boolean => answered >= leastShare * asked;
