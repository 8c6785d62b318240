/**
 * Fragments and reassembles messages between nodes that exceed the NATS server's maximum payload. A receiver needs one
 * collector for each sender.
 *
 * Invariant: a message is reassembled only from all of its own parts, in order. If a part is missing, the message is
 * dropped. Raft and leaderless replication tolerate lost messages.
 */

/** The header of a part: the message's number, the part's index and the number of parts, each a big-endian u32. */
const headerBytes = 12;

export function fragmentMessage(message: Buffer, maxBytes: number, messageNumber: number): readonly Buffer[] {
  const bodyBytes = maxBytes - headerBytes;
  const count = Math.ceil(message.length / bodyBytes);
  return Array.from({ length: count }, (_, partIndex) => {
    const header = Buffer.alloc(headerBytes);
    header.writeUInt32BE(messageNumber >>> 0, 0);
    header.writeUInt32BE(partIndex, 4);
    header.writeUInt32BE(count, 8);
    return Buffer.concat([header, message.subarray(partIndex * bodyBytes, (partIndex + 1) * bodyBytes)]);
  });
}

export class PartCollector {
  private messageNumber = 0;
  private bodies: Buffer[] = [];

  /** Returns the whole message when its last part arrives. */
  add(part: Buffer): Buffer | undefined {
    if (part.length < headerBytes) return undefined;
    const [messageNumber, partIndex, count] = [part.readUInt32BE(0), part.readUInt32BE(4), part.readUInt32BE(8)];
    if (partIndex === 0) {
      this.messageNumber = messageNumber;
      this.bodies = [];
    }
    if (messageNumber !== this.messageNumber || partIndex !== this.bodies.length) return undefined;
    // The part is copied, because a slice would keep the whole buffer of its connection alive.
    this.bodies.push(Buffer.from(part.subarray(headerBytes)));
    if (this.bodies.length < count) return undefined;
    const message = Buffer.concat(this.bodies);
    this.bodies = [];
    return message;
  }
}
