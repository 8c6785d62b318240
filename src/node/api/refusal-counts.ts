/** Counts the error responses that tell a client that it has exceeded a limit (docs/guarantees.md). */
import type { ErrorCode } from '../../base/index.js';

export class RefusalCounts {
  readonly counters = { apiBusy: 0, apiTooLarge: 0, apiBadRequests: 0, apiBucketFull: 0 };

  record(code: ErrorCode): void {
    if (code === 'BUSY') this.counters.apiBusy++;
    else if (code === 'TOO_LARGE') this.counters.apiTooLarge++;
    else if (code === 'BAD_REQUEST') this.counters.apiBadRequests++;
    else if (code === 'BUCKET_FULL') this.counters.apiBucketFull++;
  }
}
