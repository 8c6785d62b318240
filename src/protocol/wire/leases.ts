/** Leases as clients, nodes and the log speak of them, as bytes and as protobuf (src/protocol/proto/kv.proto). */
import { emptyBytes, messageOf, RingraftError } from '../../base/index.js';
import { encoded, messages } from '../proto/index.js';

export const minLeaseTtlMs = 1000;
/** Who is gone for longer holds nothing that others wait for. */
export const maxLeaseTtlMs = 86_400_000;

/** Begins the message of a BUSY that lasts until a lease of a replaced bucket ends. A client reports it at once, and does not retry. */
export const heldLeaseWords = 'nothing was written: the bucket was replaced while lease';

export type LeaseReference = {
  readonly name: Buffer;
  /** Of its grant. 0: whichever lease has the name. */
  readonly revision: number;
};

const revisionBytes = 6;

export function encodeLease({ name, revision }: LeaseReference): Buffer {
  const bytes = Buffer.allocUnsafe(revisionBytes + name.length);
  bytes.writeUIntBE(revision, 0, revisionBytes);
  name.copy(bytes, revisionBytes);
  return bytes;
}

/** Of a message that is read: the last one counts, and an empty one is none. */
export function noteLease(message: { lease?: Buffer }, lease: Buffer): void {
  if (lease.length > 0) message.lease = lease;
  else delete message.lease;
}

/** Whether bytes can name a lease at all. */
export const isLeaseReference = ({ length }: Buffer): boolean => length > revisionBytes;

/** The name is a view. */
export const decodeLease = (bytes: Buffer): LeaseReference => ({
  name: bytes.subarray(revisionBytes),
  revision: bytes.readUIntBE(0, revisionBytes),
});

export type LeaseFacts = {
  readonly ttlMs: number;
  /** How long it has if nobody renews it. */
  readonly leftMs: number;
  /** What hangs on it, as far as a message has room. */
  readonly keys: readonly Buffer[];
  readonly keyCount: number;
};

export const encodeLeaseFacts = (facts: LeaseFacts): Buffer =>
  encoded((writer) => messages.LeaseFacts.encode({ ...facts, keys: [...facts.keys] }, writer));

/** Keys are views. Throws BAD_REQUEST. */
export function decodeLeaseFacts(bytes: Buffer): LeaseFacts {
  try {
    const { ttlMs, leftMs, keys, keyCount } = messages.LeaseFacts.decode(bytes);
    return {
      ttlMs: ttlMs ?? 0,
      leftMs: leftMs ?? 0,
      keys: (keys ?? []).map((key) => (key ?? emptyBytes) as Buffer),
      keyCount: keyCount ?? 0,
    };
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `what is told of a lease does not read: ${messageOf(cause)}`, { cause });
  }
}
