/** Classifies HTTP responses: tells those of S3 from those of other servers, and interprets S3's errors. */
import type { ErrorCode } from '../../base/index.js';

export type S3Response = {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body: Buffer;
};

export type S3Refusal = {
  readonly status: number;
  /** S3's error code, or undefined if the body is not an S3 error document. */
  readonly code: string | undefined;
  /** The description for error messages. */
  readonly text: string;
  /** The bucket's region, if the request went to the wrong region and the server names the right one. */
  readonly region: string | undefined;
};

export const notS3Message = 'the response is not an S3 response; check AWS_ENDPOINT_URL';

const transientCodes = new Set([
  'RequestTimeout',
  'OperationAborted',
  'ConditionalRequestConflict',
  'SlowDown',
  'InternalError',
  // The body was damaged in transit.
  'IncompleteBody',
  'BadDigest',
  'XAmzContentSHA256Mismatch',
]);
const expiredTokenCodes = new Set(['ExpiredToken', 'ExpiredTokenException', 'TokenRefreshRequired']);
const invalidCredentialCodes = new Set(['InvalidToken', 'InvalidTokenId', 'InvalidAccessKeyId']);
const wrongRegionCodes = new Set([
  'AuthorizationHeaderMalformed',
  'IllegalLocationConstraintException',
  'InvalidRegion',
  'InvalidRegionName',
]);
const configErrorCodes = new Set(['InvalidBucketName', 'KeyTooLongError', 'XMinioInvalidObjectName']);

const xmlElementText = (xml: string, name: string): string | undefined =>
  new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1];

/**
 * Whether the response is an HTML page from a server other than S3. No backup file begins with `<`, and S3 adds a
 * request id even if an object does hold a page.
 */
export function isWebPage({ headers, body }: S3Response): boolean {
  if (headers['x-amz-request-id'] !== undefined) return false;
  const start = body.subarray(0, 1024).toString().trimStart();
  return start.startsWith('<') && /<(?:!doctype html|html|head|body|title|h1|p)[\s>]/i.test(start);
}

export const isListing = ({ body }: S3Response): boolean =>
  /<\/ListBucketResult>|<ListBucketResult[^>]*\/>/.test(body.toString());

const isMisdirected = ({ status, code }: Pick<S3Refusal, 'status' | 'code'>): boolean =>
  (status >= 300 && status < 400) || wrongRegionCodes.has(code ?? '');

export function parseRefusal({ status, headers, body }: S3Response): S3Refusal {
  const xml = body.toString();
  const [code, message, region] = ['Code', 'Message', 'Region'].map((name) => xmlElementText(xml, name));
  const fallbackText = status >= 500 || status === 429 ? `status ${status}` : `status ${status}: ${notS3Message}`;
  const reportedRegion = region ?? headers['x-amz-bucket-region'];
  return {
    status,
    code,
    text: code === undefined ? fallbackText : [code, message].filter(Boolean).join(': '),
    // The region is validated, because it becomes part of a host name.
    region: isMisdirected({ status, code }) && /^[\w-]+$/.test(reportedRegion ?? '') ? reportedRegion : undefined,
  };
}

export const isTransient = ({ status, code = '' }: S3Refusal): boolean =>
  status === 408 || status === 429 || status >= 500 || transientCodes.has(code);

export const hasExpiredCredentials = ({ code = '' }: S3Refusal): boolean => expiredTokenCodes.has(code);

/** Whether fresh credentials from the same provider may be accepted. */
export const hasStaleCredentials = (refusal: S3Refusal): boolean =>
  hasExpiredCredentials(refusal) || invalidCredentialCodes.has(refusal.code ?? '');

export const mayBeNoSuchKey = ({ status, code }: S3Refusal): boolean => status === 404 && code !== 'NoSuchBucket';

/** A 404 without an S3 error code may come from any web server, so only a listing can confirm it. */
export const isNoSuchKey = (response: S3Response): boolean =>
  response.status === 404 && parseRefusal(response).code !== undefined;

/**
 * The error code for a refused request. CONFIG and DENIED stop a continuous archive, which retries after any other
 * code.
 */
export function errorCodeOf(refusal: S3Refusal): ErrorCode {
  const { status, code } = refusal;
  if (status === 401 || status === 403 || hasStaleCredentials(refusal)) return 'DENIED';
  // A proxy may redirect to a maintenance page for a while.
  const isTemporary = [302, 303, 307].includes(status) && refusal.region === undefined;
  if ((isMisdirected(refusal) && !isTemporary) || configErrorCodes.has(code ?? '')) return 'CONFIG';
  return status === 404 && code !== undefined ? 'NOT_FOUND' : 'UNREACHABLE';
}
