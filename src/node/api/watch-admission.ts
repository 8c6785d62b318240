/**
 * Admission control for watch requests. A request without a resume token lists the existing keys and ends like any read,
 * so a burst of them is queued. A long poll keeps its slot for minutes, so it has no queue to wait in.
 */
import type { Clock } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { updatesOnlyHeader } from '../../protocol/wire/index.js';
import { Admission, type AdmissionLimits, QueueBudget } from './admission.js';
import type { Fields } from './fields.js';
import type { Served } from './long-request.js';
import { peek } from './request.js';

/** The window starts small, because a node refuses a listing that waits for seconds behind other admitted ones. */
const listingWindow = { minRequests: 16, maxRequests: 1024 };

export class WatchAdmission {
  readonly longPolls: Admission;
  private readonly ofPrefixes: Admission;
  /** A client that waits for a lock watches one key, and must not wait behind listings. */
  private readonly ofKeys: Admission;

  constructor(clock: Clock, limits: AdmissionLimits, queued: QueueBudget) {
    const listingLimits = { ...listingWindow, maxBytes: limits.maxBytes / 16 };
    this.longPolls = new Admission(clock, 'watches', limits, new QueueBudget(0));
    this.ofPrefixes = new Admission(clock, 'new watches', listingLimits, queued);
    this.ofKeys = new Admission(clock, 'new watches', listingLimits, queued);
  }

  of(served: Served, message: BusMessage): Admission {
    if (message.headers?.[updatesOnlyHeader] === 'true') return this.longPolls;
    return peek(served, message, this.choose) ?? this.longPolls;
  }

  /** A queued request gets no heartbeats, so a client that expects them would take the node for dead. */
  private readonly choose = (fields: Fields): Admission => {
    const isListing = fields.string('since') === undefined && fields.boolean('describe') !== true;
    if (!isListing || fields.string('beat') !== undefined) return this.longPolls;
    return fields.boolean('exact') === true ? this.ofKeys : this.ofPrefixes;
  };
}
