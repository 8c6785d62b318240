/** The writes that a standby or a starting receiver may not execute yet. */
import { RingraftError } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';

export type ReceivedWrite = { readonly message: BusMessage; readonly arrivedMs: number };

/** The memory of a message beside its payload and subject. */
const overheadBytes = 256;
const bufferFullError = new RingraftError(
  'BUSY',
  'too many JetStream writes are waiting while another node takes them over; retry shortly',
);

export class WriteBuffer {
  private writes: ReceivedWrite[] = [];
  private bytes = 0;

  constructor(
    private readonly maxBytes: number,
    private readonly refuse: (message: BusMessage, error: RingraftError) => void,
  ) {}

  /** When the oldest write arrived. Undefined if there is none. */
  get oldestArrivalMs(): number | undefined {
    return this.writes[0]?.arrivedMs;
  }

  get length(): number {
    return this.writes.length;
  }

  add(write: ReceivedWrite): void {
    const { message } = write;
    if (this.bytes >= this.maxBytes) {
      this.refuse(message, bufferFullError);
      return;
    }
    this.bytes += message.payload.length + message.subject.length + overheadBytes;
    this.writes.push(write);
  }

  takeAll(): readonly ReceivedWrite[] {
    const { writes } = this;
    this.writes = [];
    this.bytes = 0;
    return writes;
  }
}
