/**
 * Retries S3 requests: after a transient failure, in the bucket's own region, or with renewed credentials. Every
 * request is idempotent.
 */
import { Backoff, type Clock, type ErrorCode, messageOf, pause, type Random, RingraftError } from '../../base/index.js';
import { attemptRequest, type S3AttemptLimits, type S3AttemptResult, type S3Command } from './s3-attempt.js';
import type { S3Connection } from './s3-connection.js';
import {
  errorCodeOf,
  hasExpiredCredentials,
  hasStaleCredentials,
  isTransient,
  isWebPage,
  mayBeNoSuchKey,
  notS3Message,
  parseRefusal,
  type S3Refusal,
  type S3Response,
} from './s3-responses.js';
import type { S3Client, ServiceInputTypes, ServiceOutputTypes } from './s3-sdk.js';

export type S3Request = {
  /** The URL of the object or folder, for messages. */
  readonly displayPath: string;
  readonly verb: 'written' | 'read' | 'deleted' | 'listed';
  readonly uploadBytes?: number;
};

/** Makes one attempt, with a new SDK command. */
type SendAttempt = (client: S3Client, limits: S3AttemptLimits) => Promise<S3AttemptResult>;

/** A response with a status of 2xx, or S3's NoSuchKey to a read or a delete. `output` is undefined if the SDK could not parse it. */
export type S3Result = { readonly response: S3Response; readonly output: unknown };

type AttemptFailure = {
  readonly code: ErrorCode;
  readonly text: string;
  readonly cause?: unknown;
  /** `later` means after a backoff. */
  readonly retry: 'never' | 'now' | 'later';
};

/** The state carried between the attempts of one request. */
type RetryState = {
  timeouts: number;
  hasRenewedCredentials: boolean;
  /** The region that the server named. */
  region: string | undefined;
  /** Whether an attempt was sent and its response was lost. */
  mayHaveArrived: boolean;
};

const maxAttempts = 8;
const backoff = new Backoff(200, 10_000);
/** The idle timeouts. The first detects a hanging server soon, and a slow server gets more time after each timeout. */
const idleTimeoutsMs = [20_000, 60_000, 300_000] as const;
/** The slowest upload rate that the timeout allows for: 1.8 Mbit/s. */
const minUploadBytesPerMs = 225;

type SdkError = Partial<NodeJS.ErrnoException> & {
  readonly $metadata?: { readonly httpStatusCode?: number; readonly clockSkewCorrected?: boolean };
};

/** A refused connection to a host with several addresses has a code and no message. */
const reasonOf = (error: unknown): string => messageOf(error) || String((error as SdkError).code);

export const s3Error = ({ displayPath, verb }: Pick<S3Request, 'displayPath' | 'verb'>, text: string): RingraftError =>
  new RingraftError('UNREACHABLE', `${displayPath} was not ${verb}: ${text}`);

function finalRequestError(
  { displayPath, verb }: S3Request,
  { code, text, cause }: AttemptFailure,
  retryState: RetryState,
): RingraftError {
  const { region, mayHaveArrived } = retryState;
  const hint = region === undefined ? '' : ` (the bucket is in ${region}: set AWS_REGION=${region})`;
  const isOutcomeUnknown = mayHaveArrived && (verb === 'written' || verb === 'deleted');
  const message = `${displayPath} was not ${isOutcomeUnknown ? 'confirmed as ' : ''}${verb}: ${text}${hint}`;
  return new RingraftError(code, message, { cause, happened: isOutcomeUnknown ? 'unknown' : 'no' });
}

export class S3Requests {
  /**
   * The current index into `idleTimeoutsMs`. It never decreases, so that on a slow link not every file is sent twice.
   */
  private idleTimeoutIndex = 0;
  private hadCredentials = false;

  constructor(
    private readonly connection: S3Connection,
    private readonly clock: Clock,
    private readonly random: Random,
  ) {}

  async send<Input extends ServiceInputTypes, Output extends ServiceOutputTypes>(
    request: S3Request,
    command: () => S3Command<Input, Output>,
  ): Promise<S3Result> {
    const send: SendAttempt = (client, limits) => attemptRequest(client, command(), this.clock, limits);
    const retryState: RetryState = {
      timeouts: 0,
      hasRenewedCredentials: false,
      region: undefined,
      mayHaveArrived: false,
    };
    for (let attempts = 1; ; attempts++) {
      const { client } = this.connection;
      const outcome = (await this.loadCredentials(client)) ?? (await this.sendOnce(client, send, request, retryState));
      if ('response' in outcome) return outcome;
      if (outcome.retry === 'never' || attempts === maxAttempts) throw finalRequestError(request, outcome, retryState);
      if (outcome.retry === 'later') await pause(this.clock, backoff.equalJitterMs(this.random, attempts - 1));
    }
  }

  /** The SDK caches credentials, and renews them before they expire. */
  private async loadCredentials(client: S3Client): Promise<AttemptFailure | undefined> {
    try {
      await client.config.credentials();
      this.hadCredentials = true;
      return undefined;
    } catch (cause) {
      const { name, syscall, path, $metadata } = cause as SdkError;
      const status = $metadata?.httpStatusCode ?? 0;
      const text = this.connection.describeCredentialsError(cause);
      const isNetworkError =
        (syscall !== undefined && path === undefined) || /^(Timeout|Abort|Aggregate)Error$/.test(name ?? '');
      const isBusy = status >= 500 || status === 429 || /^(Throttling|IDPCommunication)/.test(name ?? '');
      this.connection.renewCredentials(client);
      if (isNetworkError || isBusy) return { code: 'UNREACHABLE', text, cause, retry: 'later' };
      if (status >= 400) return { code: 'DENIED', text, cause, retry: 'never' };
      // A credential provider that has worked before is retried: it may be restarting, or its file may be half written.
      return {
        code: this.hadCredentials ? 'DENIED' : 'CONFIG',
        text,
        cause,
        retry: this.hadCredentials ? 'later' : 'never',
      };
    }
  }

  private async sendOnce(
    client: S3Client,
    send: SendAttempt,
    request: S3Request,
    retryState: RetryState,
  ): Promise<S3Result | AttemptFailure> {
    const { idleTimeoutIndex } = this;
    const idleTimeoutMs = idleTimeoutsMs[idleTimeoutIndex] ?? idleTimeoutsMs[2];
    const uploadAllowanceMs = (request.uploadBytes ?? 0) / minUploadBytesPerMs;
    const outcome = await send(client, { idleTimeoutMs, uploadAllowanceMs });
    if (outcome.type === 'answered') return this.classifyResponse(client, request, outcome, retryState);
    const server = this.connection.endpoint ?? `S3 in ${this.connection.region}`;
    const { error: cause } = outcome;
    if (outcome.type === 'broken') {
      const { name, code, syscall } = cause as SdkError;
      if (name === 'EndpointError') return { code: 'CONFIG', text: reasonOf(cause), cause, retry: 'never' };
      retryState.mayHaveArrived ||= syscall !== 'connect' && ['ECONNRESET', 'EPIPE', 'ETIMEDOUT'].includes(code ?? '');
      return { code: 'UNREACHABLE', text: `${server}: ${reasonOf(cause)}`, cause, retry: 'later' };
    }
    retryState.mayHaveArrived = true;
    this.idleTimeoutIndex = Math.max(this.idleTimeoutIndex, idleTimeoutIndex + 1);
    const retry = ++retryState.timeouts < idleTimeoutsMs.length ? 'now' : 'never';
    return { code: 'UNREACHABLE', text: `${server} did not respond for ${idleTimeoutMs / 1000} s`, cause, retry };
  }

  private classifyResponse(
    client: S3Client,
    { verb }: S3Request,
    { response, output, error }: Extract<S3AttemptResult, { type: 'answered' }>,
    retryState: RetryState,
  ): S3Result | AttemptFailure {
    const { $metadata } = (error ?? {}) as SdkError;
    // The SDK's status is preferred: it reports a 200 response that contains an error document as 503.
    const status = $metadata?.httpStatusCode ?? response.status;
    if (status < 300)
      return isWebPage(response) ? { code: 'UNREACHABLE', text: notS3Message, retry: 'never' } : { response, output };
    const refusal = parseRefusal({ ...response, status });
    if (mayBeNoSuchKey(refusal) && (verb === 'read' || verb === 'deleted')) return { response, output };
    const retry = $metadata?.clockSkewCorrected === true ? 'now' : this.prepareRetry(client, refusal, retryState);
    const advice = hasExpiredCredentials(refusal)
      ? ' (the credentials have expired: start the command again with new ones)'
      : '';
    return { code: errorCodeOf(refusal), text: refusal.text + advice, cause: error, retry };
  }

  private prepareRetry(client: S3Client, refusal: S3Refusal, retryState: RetryState): AttemptFailure['retry'] {
    const { connection } = this;
    if (refusal.region !== undefined && retryState.region === undefined) {
      retryState.region = refusal.region;
      connection.switchRegion(refusal.region);
      return 'now';
    }
    if (hasStaleCredentials(refusal) && connection.canRenewCredentials && !retryState.hasRenewedCredentials) {
      retryState.hasRenewedCredentials = true;
      connection.renewCredentials(client);
      return 'now';
    }
    return isTransient(refusal) ? 'later' : 'never';
  }
}
