/**
 * The stamps by which a shard keeps the JetStream receiver's writes in order (docs/internals/protocol.md, "Stamped
 * writes").
 */

export type WriteStamp = {
  /** The epoch of the receiver's tenure. */
  readonly epoch: number;
  /** 48 random bits, which distinguish two tenures that have chosen the same epoch. */
  readonly owner: number;
  /** Rises with every stamp of the tenure. */
  readonly sequence: number;
  /** The sequence of the write that the shard must have executed directly before this one, or 0 for any. */
  readonly after: number;
};

const stampBytes = 26;

export function encodeStamp({ epoch, owner, sequence, after }: WriteStamp): Buffer {
  const bytes = Buffer.allocUnsafe(stampBytes);
  bytes.writeDoubleBE(epoch, 0);
  bytes.writeUIntBE(owner, 8, 6);
  bytes.writeUIntBE(sequence, 14, 6);
  bytes.writeUIntBE(after, 20, 6);
  return bytes;
}

export const decodeStamp = (bytes: Buffer): WriteStamp => ({
  epoch: bytes.readDoubleBE(0),
  owner: bytes.readUIntBE(8, 6),
  sequence: bytes.readUIntBE(14, 6),
  after: bytes.readUIntBE(20, 6),
});

export const isValidStamp = (bytes: Buffer): boolean =>
  bytes.length === stampBytes && Number.isSafeInteger(bytes.readDoubleBE(0)) && bytes.readDoubleBE(0) > 0;

/**
 * Result codes that only stamped operations get. Both mean that no attempt with this stamp has taken effect, or ever will.
 * With `OtherTenure`, the result's `value` is the shard's epoch.
 */
export const StampRefusal = { OutOfOrder: 100, OtherTenure: 101 } as const;

export const isStampRefusal = (code: number): boolean =>
  code === StampRefusal.OutOfOrder || code === StampRefusal.OtherTenure;

/** The value in the result of a fence. */
export type FenceReport = {
  /** The shard's arc. The fence holds for it through later splits. */
  readonly start: number;
  readonly end: number;
  /** The epoch of the shard's last stamped write, or 0 if there was none. */
  readonly formerEpoch: number;
  /** The log time since that write. */
  readonly idleMs: number;
};

export function encodeFenceReport({ start, end, formerEpoch, idleMs }: FenceReport): Buffer {
  const bytes = Buffer.allocUnsafe(32);
  for (const [index, value] of [start, end, formerEpoch, idleMs].entries()) bytes.writeDoubleBE(value, 8 * index);
  return bytes;
}

export const decodeFenceReport = (bytes: Buffer): FenceReport => ({
  start: bytes.readDoubleBE(0),
  end: bytes.readDoubleBE(8),
  formerEpoch: bytes.readDoubleBE(16),
  idleMs: bytes.readDoubleBE(24),
});
