/**
 * Admission control for watch requests. A request without a resume token lists the existing keys and ends like any read,
 * so a burst of them is queued. A long poll keeps its slot for minutes, so it has no queue to wait in.
 */
import type { Clock } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { updatesOnlyHeader } from '../../../protocol/wire/index.js';
import type { RequestFieldReader } from '../requests/fields.js';
import { peekFields } from '../requests/request.js';
import type { EndpointBinding } from '../watch/long-poll-request.js';
import { AdmissionController, type AdmissionLimits, QueueBudget } from './admission.js';

/** The window starts small, because a node refuses a listing that waits for seconds behind other admitted ones. */
const listingWindow = { minRequests: 16, maxRequests: 1024 };

export class WatchAdmission {
  readonly longPolls: AdmissionController;
  private readonly prefixListings: AdmissionController;
  /** A client that waits for a lock watches one key, and must not wait behind listings. */
  private readonly keyListings: AdmissionController;

  constructor(clock: Clock, limits: AdmissionLimits, queueBudget: QueueBudget) {
    const listingLimits = { ...listingWindow, maxBytes: limits.maxBytes / 16 };
    this.longPolls = new AdmissionController(clock, 'watches', limits, new QueueBudget(0));
    this.prefixListings = new AdmissionController(clock, 'new watches', listingLimits, queueBudget);
    this.keyListings = new AdmissionController(clock, 'new watches', listingLimits, queueBudget);
  }

  admissionFor(binding: EndpointBinding, message: BusMessage): AdmissionController {
    if (message.headers?.[updatesOnlyHeader] === 'true') return this.longPolls;
    return peekFields(binding, message, this.admissionForFields) ?? this.longPolls;
  }

  /** A queued request gets no heartbeats, so a client that expects them would take the node for dead. */
  private readonly admissionForFields = (fields: RequestFieldReader): AdmissionController => {
    const isListing = fields.string('since') === undefined && fields.boolean('describe') !== true;
    if (!isListing || fields.string('beat') !== undefined) return this.longPolls;
    return fields.boolean('exact') === true ? this.keyListings : this.prefixListings;
  };
}
