/** Payloads that carry their number and show whether they arrived unchanged. */
export function numberedPayload(number: number, bytes: number): Buffer {
  const payload = Buffer.alloc(bytes, number & 255);
  payload.writeUInt32BE(number, 0);
  return payload;
}

export const isIntact = (payload: Buffer): boolean => {
  const fill = payload.readUInt32BE(0) & 255;
  return payload.subarray(4).every((byte) => byte === fill);
};
