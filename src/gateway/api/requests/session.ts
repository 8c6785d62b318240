/**
 * Gives the operations of a request their places in the session that it names.
 *
 * Invariant: the shard's client id is a hash of the session's id and a bucket that the subject allows. So a request
 * cannot name the session of a node, of a direct client or of another bucket.
 */
import { createHash } from 'node:crypto';
import type { SessionPlace } from '../../../protocol/calls/index.js';
import { applicationSequenceBase, parseSession, type RequestSession } from '../../../protocol/wire/index.js';
import type { RequestFieldReader } from './fields.js';

const maxCachedClientIds = 10_000;
const clientIds = new Map<string, Buffer>();

export class BucketSession {
  private readonly clientId: Buffer;

  constructor(
    private readonly session: RequestSession,
    bucket: string,
  ) {
    this.clientId = this.clientIdIn(bucket);
  }

  /** Undefined if the request names no session. Throws BAD_REQUEST. */
  static read(fields: RequestFieldReader, bucket: string, operationCount = 1): BucketSession | undefined {
    const text = fields.string('session');
    return text === undefined ? undefined : new BucketSession(parseSession(text, operationCount), bucket);
  }

  placeOf(index: number): SessionPlace | undefined {
    const { sequences, ackedBelow } = this.session;
    const sequence = sequences[index];
    if (!sequence) return undefined;
    return {
      clientId: this.clientId,
      sequence: applicationSequenceBase + sequence,
      ackedBelow: applicationSequenceBase + ackedBelow,
    };
  }

  /** For a write whose outcome may contain large values, which shards keep on disk and not in a session. */
  requestIdOf(index: number): string | undefined {
    const { id, sequences } = this.session;
    return sequences[index] ? `${id}\n${sequences[index]}` : undefined;
  }

  private clientIdIn(bucket: string): Buffer {
    const name = `session ${this.session.id} ${bucket}`;
    let clientId = clientIds.get(name);
    if (clientId !== undefined) return clientId;
    // SHA-256 would let a request id, which is hashed with it, produce the same client id.
    clientId = createHash('sha512').update(name).digest().subarray(0, 8);
    if (clientIds.size >= maxCachedClientIds) clientIds.clear();
    clientIds.set(name, clientId);
    return clientId;
  }
}
