/**
 * Recognizes the second copy of a request, which a subscription gets while it exists on two connections. A node would
 * otherwise count a leaderless increment twice, or refuse one copy of a write and execute the other.
 */
import { createHash } from 'node:crypto';
import type { BusMessage } from '../bus.js';
import type { Connection } from '../connections/connection.js';

/** Compares the former connection of one move with all later ones. */
export class RequestCopies {
  /** How much more often the new connection has delivered a request than the former. A sender may repeat a request. */
  private readonly leads = new Map<string, number>();

  constructor(readonly formerConnection: Connection) {}

  /** Records the message, and returns whether the other connection has delivered it already. */
  isCopy(connection: Connection, { subject, replyTo, payload }: BusMessage): boolean {
    if (replyTo === undefined) return false;
    const identity = createHash('sha256').update(`${subject} ${replyTo} `).update(payload).digest('base64');
    const lead = this.leads.get(identity) ?? 0;
    const isFormer = connection === this.formerConnection;
    const isCopy = isFormer ? lead > 0 : lead < 0;
    if (isCopy || !this.formerConnection.isClosed) this.leads.set(identity, lead + (isFormer ? -1 : 1));
    return isCopy;
  }
}

/** `moves` has the oldest first. Those after the connection's own replacement do not concern it. */
export function isCopyInAny(moves: readonly RequestCopies[], connection: Connection, message: BusMessage): boolean {
  const ownIndex = moves.findIndex(({ formerConnection }) => formerConnection === connection);
  const ownMoves = ownIndex < 0 ? moves : moves.slice(0, ownIndex + 1);
  return ownMoves.toReversed().some((move) => move.isCopy(connection, message));
}
