/** The encodings of leases that clients, nodes and the log share (src/protocol/proto/kv.proto). */
import { type LeaseDetails, typedMessages } from '../proto/index.js';
import { decode, encode } from './codecs/message-codec.js';

export const minLeaseTtlMs = 1000;
/** The maximum lease TTL. It bounds how long a crashed client can block other clients before its lease expires. */
export const maxLeaseTtlMs = 86_400_000;

export type LeaseReference = {
  readonly name: Buffer;
  /** The revision of the lease's grant. 0: any lease with this name. */
  readonly revision: number;
};

const revisionBytes = 6;

export function encodeLease({ name, revision }: LeaseReference): Buffer {
  const bytes = Buffer.allocUnsafe(revisionBytes + name.length);
  bytes.writeUIntBE(revision, 0, revisionBytes);
  name.copy(bytes, revisionBytes);
  return bytes;
}

/** Whether the bytes are long enough to be an encoded lease reference. */
export const isLeaseReference = ({ length }: Buffer): boolean => length > revisionBytes;

/** The name is a view of the input. */
export const decodeLease = (bytes: Buffer): LeaseReference => ({
  name: bytes.subarray(revisionBytes),
  revision: bytes.readUIntBE(0, revisionBytes),
});

export const encodeLeaseDetails = (details: LeaseDetails): Buffer => encode(typedMessages.LeaseFacts, details);

/** Keys are views of the input. Throws BAD_REQUEST. */
export function decodeLeaseDetails(bytes: Buffer): LeaseDetails {
  const { ttlMs, leftMs, keys, keyCount } = decode(typedMessages.LeaseFacts, bytes, 'malformed lease details');
  return { ttlMs, leftMs, keys, keyCount };
}
