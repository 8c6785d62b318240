/**
 * Admission control: limits the requests that a node has in flight. A request over the limit gets BUSY at once, so that
 * it neither queues behind work that its clients may have abandoned nor fills the memory.
 */
import { RingraftError } from '../../base/index.js';

export type AdmissionLimits = {
  /** Counted in single-key requests. A batch or transaction weighs more, according to its number of operations. */
  readonly maxRequests: number;
  /** The total body size of the requests in flight. */
  readonly maxBytes: number;
};

/**
 * About as many requests as a node serves in a fraction of a second, even before JIT warm-up. Beyond that, a prompt
 * refusal is better than a wait.
 */
export const usualLimits: AdmissionLimits = { maxRequests: 1024, maxBytes: 64 * 1024 * 1024 };

/** The separate limits for long polls. */
export const waitingLimits: AdmissionLimits = { maxRequests: 20_000, maxBytes: 64 * 1024 * 1024 };

/** One admitted request. */
export class Ticket {
  private weight = 1;

  constructor(
    private readonly admission: Admission,
    private readonly bytes: number,
  ) {}

  /**
   * Sets the request's weight once it has been parsed. Throws BUSY if that exceeds the limit, unless no other request
   * is in flight.
   */
  grow(weight: number): void {
    this.admission.weigh(this.weight, weight);
    this.weight = weight;
  }

  /** Lowers the weight of a request that is partly answered. */
  shrink(weight: number): void {
    this.admission.release(this.weight - weight);
    this.weight = weight;
  }

  /** Must be called once, when the response is ready. */
  leave(): void {
    this.admission.leave(this.weight, this.bytes);
  }
}

export class Admission {
  private requests = 0;
  private bytes = 0;

  constructor(private readonly limits: AdmissionLimits) {}

  /** The weight of the requests in flight. */
  get load(): number {
    return this.requests;
  }

  /** Admits the request or throws BUSY. A request of any size is admitted if no other is in flight. */
  enter(bytes: number): Ticket {
    const ticket = this.tryEnter(bytes);
    if (ticket !== undefined) return ticket;
    if (this.hasTooManyRequests) throw this.busy();
    throw new RingraftError('BUSY', `requests of ${this.bytes} bytes are under way on this node`);
  }

  /** Like `enter`, but returns undefined instead of throwing. */
  tryEnter(bytes: number): Ticket | undefined {
    if (this.hasTooManyRequests || (this.bytes + bytes > this.limits.maxBytes && this.bytes > 0)) return undefined;
    this.requests++;
    this.bytes += bytes;
    return new Ticket(this, bytes);
  }

  private get hasTooManyRequests(): boolean {
    return this.requests + 1 > this.limits.maxRequests && this.requests > 0;
  }

  /** Called only by `Ticket`. */
  weigh(before: number, weight: number): void {
    const others = this.requests - before;
    if (others + weight > this.limits.maxRequests && others > 0) throw this.busy();
    this.requests = others + weight;
  }

  /** Called only by `Ticket`. */
  release(weight: number): void {
    this.requests -= weight;
  }

  /** Called only by `Ticket`. */
  leave(weight: number, bytes: number): void {
    this.requests -= weight;
    this.bytes -= bytes;
  }

  private busy(): RingraftError {
    return new RingraftError('BUSY', `${this.requests} requests are under way on this node`);
  }
}
