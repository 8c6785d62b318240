/**
 * Fragments and reassembles messages between nodes that exceed the NATS server's maximum payload. A receiver needs one
 * collector for each sender.
 *
 * Invariant: a message is reassembled only from all of its own parts, in order. If a part is missing, the message is
 * dropped. Raft and leaderless replication tolerate lost messages.
 */

/** The header of a part: the message's number, the part's index and the number of parts, each a big-endian u32. */
const headBytes = 12;

export function partsOf(whole: Buffer, maxBytes: number, wholeNumber: number): readonly Buffer[] {
  const bodyBytes = maxBytes - headBytes;
  const count = Math.ceil(whole.length / bodyBytes);
  return Array.from({ length: count }, (_, at) => {
    const head = Buffer.alloc(headBytes);
    head.writeUInt32BE(wholeNumber >>> 0, 0);
    head.writeUInt32BE(at, 4);
    head.writeUInt32BE(count, 8);
    return Buffer.concat([head, whole.subarray(at * bodyBytes, (at + 1) * bodyBytes)]);
  });
}

export class PartCollector {
  private wholeNumber = 0;
  private bodies: Buffer[] = [];

  /** Returns the whole message when its last part arrives. */
  add(part: Buffer): Buffer | undefined {
    if (part.length < headBytes) return undefined;
    const [wholeNumber, at, count] = [part.readUInt32BE(0), part.readUInt32BE(4), part.readUInt32BE(8)];
    if (at === 0) {
      this.wholeNumber = wholeNumber;
      this.bodies = [];
    }
    if (wholeNumber !== this.wholeNumber || at !== this.bodies.length) return undefined;
    // The part is copied because its buffer may be reused.
    this.bodies.push(Buffer.from(part.subarray(headBytes)));
    if (this.bodies.length < count) return undefined;
    const whole = Buffer.concat(this.bodies);
    this.bodies = [];
    return whole;
  }
}
