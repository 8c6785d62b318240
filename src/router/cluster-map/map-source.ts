/** Fetches the cluster map. Concurrent callers share one request. */
import {
  Backoff,
  type Clock,
  emptyBytes,
  errorCodes,
  hasCode,
  isRingraftError,
  pause,
  RingraftError,
} from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  hasMovedBy,
  type Inbox,
  isNoResponders,
  missingPartsMessage,
  streamCaptureMessage,
} from '../../protocol/transport/index.js';
import { type ClusterMapAnswer, type ErrorBody, mapSubject } from '../../protocol/wire/index.js';

/** The first timeout is short because NATS delivers the request to one node of many, which may be unreachable. */
const attemptTimeout = new Backoff(250, 1000);
const retryDelayMs = 100;
/**
 * After a timeout, the request is resent at this interval: on the minority side of a partition few copies reach a node.
 */
const resendIntervalMs = 80;
/** "No responders" is final only the second time, because a NATS server learns of remote subscriptions with a delay. */
const maxNoResponderAttempts = 2;

export class MapSource {
  private inFlight: Promise<ClusterMapAnswer> | undefined;
  /**
   * Whether a caller waits for the request in flight. Background requests send no copies, which would burden busy
   * nodes.
   */
  private isAwaited = false;
  private inFlightDeadlineMs = 0;
  private fetchedAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly cluster: string,
    private readonly inbox: Inbox,
    private readonly clock: Clock,
    private readonly onResponse: (response: ClusterMapAnswer) => void,
    /** See `ServingCluster.select`. */
    private readonly selectServingCluster?: (
      response: ClusterMapAnswer,
      remainingMs: number,
    ) => Promise<ClusterMapAnswer>,
  ) {}

  /** Time since the last response. */
  ageMs(): number {
    return this.clock.nowMs() - this.fetchedAtMs;
  }

  /** Rejects with UNREACHABLE if no node responds, with TIMEOUT, or with the error that a node returned. */
  fetch(timeoutMs: number, isInBackground = false): Promise<ClusterMapAnswer> {
    this.isAwaited ||= !isInBackground;
    if (this.inFlight !== undefined) return this.join(this.inFlight, timeoutMs, isInBackground);
    this.inFlightDeadlineMs = this.clock.nowMs() + timeoutMs;
    this.inFlight = this.requestMap(timeoutMs).finally(() => {
      this.inFlight = undefined;
      this.isAwaited = false;
    });
    return this.inFlight;
  }

  /** Waits for another caller's request within this caller's timeout, and takes over if that request runs out of time. */
  private join(
    inFlight: Promise<ClusterMapAnswer>,
    timeoutMs: number,
    isInBackground: boolean,
  ): Promise<ClusterMapAnswer> {
    const { clock } = this;
    const inFlightDeadlineMs = this.inFlightDeadlineMs;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const takeOver = (error: unknown): Promise<ClusterMapAnswer> => {
      const retryAtMs = clock.nowMs() + retryDelayMs;
      if (isInBackground || retryAtMs < inFlightDeadlineMs || retryAtMs >= deadlineMs) throw error;
      return this.fetch(deadlineMs - clock.nowMs());
    };
    return new Promise((resolve, reject) => {
      const timer = this.clock.after(timeoutMs, () => {
        reject(new RingraftError('TIMEOUT', `no node sent the cluster map within ${Math.round(timeoutMs)} ms`));
      });
      inFlight
        .finally(() => timer.cancel())
        .catch(takeOver)
        .then(resolve, reject);
    });
  }

  private async requestMap(timeoutMs: number): Promise<ClusterMapAnswer> {
    const deadlineMs = this.clock.nowMs() + timeoutMs;
    const subject = mapSubject(this.cluster);
    // The JetStream stream that captured the request, if any. It is kept over all attempts, since the last one can time
    // out before the stream acknowledges it.
    let capturingStream: unknown;
    let isIncomplete = false;
    for (let retries = 0, noResponders = 0; ; retries++) {
      const remainingMs = deadlineMs - this.clock.nowMs();
      try {
        const resendEveryMs = this.isAwaited && retries > 0 ? resendIntervalMs : undefined;
        const firstResponse = parseMapResponse(
          await this.inbox.request(
            subject,
            emptyBytes,
            Math.min(attemptTimeout.delayMs(retries), remainingMs),
            false,
            resendEveryMs,
            remainingMs,
          ),
        );
        const response =
          (await this.selectServingCluster?.(firstResponse, deadlineMs - this.clock.nowMs())) ?? firstResponse;
        this.fetchedAtMs = this.clock.nowMs();
        this.onResponse(response);
        return response;
      } catch (error) {
        if (isNoResponders(error)) noResponders++;
        if (isRingraftError(error)) capturingStream ??= error.fields.stream;
        isIncomplete ||= isRingraftError(error) && error.fields.isIncomplete === true;
        const isOutOfTime = this.clock.nowMs() + retryDelayMs >= deadlineMs;
        const review = this.isAwaited && isRetryable(error) ? this.inbox.placer?.review() : undefined;
        if (noResponders >= maxNoResponderAttempts && (await hasMovedBy(this.clock, review, deadlineMs)))
          noResponders = 0;
        if (noResponders >= maxNoResponderAttempts || isOutOfTime || !isRetryable(error)) {
          throw toMapFetchError(error, this.cluster, timeoutMs, capturingStream, isIncomplete);
        }
        await pause(this.clock, retryDelayMs);
      }
    }
  }
}

const isRetryable = (error: unknown): boolean =>
  isNoResponders(error) || hasCode(error, ['TIMEOUT', 'BUSY', 'NO_LEADER', 'NOT_LEADER']);

function toMapFetchError(
  error: unknown,
  cluster: string,
  timeoutMs: number,
  capturingStream: unknown,
  isIncomplete: boolean,
): unknown {
  const subject = mapSubject(cluster);
  const isUnanswered = isNoResponders(error) || (isRingraftError(error, 'TIMEOUT') && error.fields.subject === subject);
  if (!isUnanswered) return error;
  if (isIncomplete && !isNoResponders(error))
    return new RingraftError('TIMEOUT', missingPartsMessage(subject, timeoutMs), { cause: error, fields: { subject } });
  const symptom = isNoResponders(error) ? 'no responders on' : `no response within ${Math.round(timeoutMs)} ms on`;
  const streamHint = typeof capturingStream === 'string' ? streamCaptureMessage(capturingStream, subject) : '';
  const message = `cannot reach any node of cluster ${cluster}: ${symptom} ${subject}${streamHint}`;
  return new RingraftError('UNREACHABLE', message, { cause: error, fields: { subject } });
}

/** Parses a JSON response. Throws the error that it contains, or BAD_REQUEST if it is not a JSON object. */
export function parseResponse<T extends object>({ subject, payload }: BusMessage): T {
  let parsed: unknown;
  try {
    parsed = JSON.parse(payload.toString());
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `the response on ${subject} is not JSON`, { cause });
  }
  if (typeof parsed !== 'object' || parsed === null) {
    throw new RingraftError('BAD_REQUEST', `the response on ${subject} is not a JSON object`);
  }
  if ('error' in parsed) throw errorOfBody(parsed.error as Partial<ErrorBody>);
  return parsed as T;
}

function errorOfBody({ code, message, happened, missing }: Partial<ErrorBody>): RingraftError {
  const isKnown = code !== undefined && errorCodes.includes(code);
  return new RingraftError(isKnown ? code : 'BAD_REQUEST', message ?? `the node responded with error ${String(code)}`, {
    happened: happened === 'unknown' ? 'unknown' : 'no',
    fields: missing === undefined ? {} : { missing },
  });
}

function parseMapResponse(message: BusMessage): ClusterMapAnswer {
  const response = parseResponse<Partial<ClusterMapAnswer>>(message);
  const { map, leaders, hasStrays } = response;
  if (map === undefined || !Array.isArray(map.shards) || !Array.isArray(map.buckets) || !Array.isArray(leaders)) {
    throw new RingraftError('BAD_REQUEST', 'the response is not a cluster map');
  }
  return { map, leaders, ...(hasStrays === true && { hasStrays }) };
}
