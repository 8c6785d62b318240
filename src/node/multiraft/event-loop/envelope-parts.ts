/**
 * What is too long for a message of this NATS server travels in parts, on a subject of its own for each pair of nodes, where nodes
 * that know no parts hear nothing.
 *
 * Invariant: parts are put together only as they were cut: all of one whole, in order. A whole that misses one is lost, which is what
 * consensus expects of messages.
 */

/** Which whole it is of, which part, and how many there are. */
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

  /** The whole, with its last part. */
  add(part: Buffer): Buffer | undefined {
    if (part.length < headBytes) return undefined;
    const [wholeNumber, at, count] = [part.readUInt32BE(0), part.readUInt32BE(4), part.readUInt32BE(8)];
    if (at === 0) {
      this.wholeNumber = wholeNumber;
      this.bodies = [];
    }
    if (wholeNumber !== this.wholeNumber || at !== this.bodies.length) return undefined;
    // Its memory may be used again.
    this.bodies.push(Buffer.from(part.subarray(headBytes)));
    if (this.bodies.length < count) return undefined;
    const whole = Buffer.concat(this.bodies);
    this.bodies = [];
    return whole;
  }
}
