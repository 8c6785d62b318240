/**
 * How many operations on leaderless buckets were answered in time, of those whose client could reach a node that was alive. A client is
 * connected to the nats-server of its host alone: without that one it reaches nobody.
 */

/** Retries included. */
export const inTimeMs = 2000;
export const leastShare = 0.999;

/** Connecting again takes so long, once the server is back. */
const reconnectMs = 1500;

export type Share = { readonly answered: number; readonly asked: number };

type Asked = {
  readonly host: string;
  readonly invokedMs: number;
  readonly tookMs: number;
  readonly isAnswered: boolean;
  /** Of an increment, which is never sent to a second node while the first may have done it. */
  readonly isSentOnce: boolean;
};

type Span = { readonly host: string; readonly fromMs: number; toMs: number };

export class Answered {
  private readonly cutOffs: Span[] = [];
  private readonly asked = { repeatable: 0, sentOnce: 0 };
  private readonly lateOnes = { repeatable: 0, sentOnce: 0 };

  /** The client of this host reaches nobody from now on, until what is given here is called. */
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

  note(asked: Asked): void {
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
