/**
 * The sessions in which a client of the NATS API numbers its writes to one bucket, so that it can resend them.
 *
 * Invariant: a session spans at most `maxSequenceWindowSize` sequences, so no shard forgets an outcome that a resend may
 * need. The client does not know the shards, so a write that is stuck holds its whole session back. Later writes then take
 * another session instead of waiting.
 */
import { type Random, randomId } from '../../base/index.js';
import { maxSequenceWindowSize, OpenSequences } from '../../protocol/calls/index.js';
import { formatSession } from '../../protocol/wire/index.js';

export class ClientSession {
  readonly openSequences = new OpenSequences();
  private nextSequence = 1;

  constructor(private readonly id: string) {}

  /** The caller must settle the sequence in `openSequences` when its call has ended. */
  takeSequence(): number {
    this.openSequences.add(this.nextSequence);
    return this.nextSequence++;
  }

  /** The value of `Kv-Session` for a request whose operations have these open sequences, or 0. */
  format(sequences: readonly number[]): string {
    return formatSession({ id: this.id, ackedBelow: this.openSequences.lowest ?? this.nextSequence, sequences });
  }
}

export class ClientSessions {
  private readonly sessions: ClientSession[] = [];
  private current: ClientSession | undefined;

  constructor(private readonly random: Random) {}

  /** A session from which `count` sequences may be taken. */
  withCapacityFor(count: number): ClientSession {
    const maxSpan = maxSequenceWindowSize - count;
    if (this.current === undefined || this.current.openSequences.span > maxSpan) this.current = this.findOrAdd(maxSpan);
    return this.current;
  }

  private findOrAdd(maxSpan: number): ClientSession {
    let session = this.sessions.find(({ openSequences }) => openSequences.span <= maxSpan);
    if (session !== undefined) return session;
    session = new ClientSession(Buffer.concat([randomId(this.random), randomId(this.random)]).toString('base64url'));
    this.sessions.push(session);
    return session;
  }
}
