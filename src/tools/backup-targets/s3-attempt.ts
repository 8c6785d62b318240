/** One attempt of a request: the SDK sends it, and the whole response is read within a time limit. */
import { Readable } from 'node:stream';
import type { Clock } from '../../base/index.js';
import type { S3Response } from './s3-responses.js';
import {
  type $Command,
  HttpRequest,
  HttpResponse,
  type S3Client,
  type S3ClientResolvedConfig,
  type ServiceInputTypes,
  type ServiceOutputTypes,
} from './s3-sdk.js';

export type S3Command<Input extends ServiceInputTypes, Output extends ServiceOutputTypes> = $Command<
  Input,
  Output,
  S3ClientResolvedConfig,
  ServiceInputTypes,
  ServiceOutputTypes
>;

export type S3AttemptResult =
  | { readonly type: 'answered'; readonly response: S3Response; readonly output: unknown; readonly error: unknown }
  | { readonly type: 'silent' | 'broken'; readonly error: unknown };

export type S3AttemptLimits = {
  /** The idle timeout: how long the server may send nothing. */
  readonly idleTimeoutMs: number;
  /** Extra time before the response begins. The progress of an upload cannot be observed. */
  readonly uploadAllowanceMs: number;
};

type ResponseObserver = { onProgress(): void; onResponse(response: S3Response): void };

/**
 * Removes the dates from a response. The SDK fails on a date that is not in AWS's format, and Ringraft uses no date of
 * an object.
 */
function withoutDates(response: HttpResponse, body: Buffer, isListing: boolean): HttpResponse {
  const { 'last-modified': _modified, expires: _expires, ...headers } = response.headers;
  const strippedBody = isListing
    ? Buffer.from(body.toString().replace(/<LastModified>[^<]*<\/LastModified>/g, ''))
    : body;
  return new HttpResponse({ ...response, headers, body: Readable.from([strippedBody], { objectMode: false }) });
}

function observeResponse<Input extends ServiceInputTypes, Output extends ServiceOutputTypes>(
  command: S3Command<Input, Output>,
  { onProgress, onResponse }: ResponseObserver,
): void {
  command.middlewareStack.add(
    (next) => (args) => {
      // Some servers refuse this parameter, which only names the operation.
      if (HttpRequest.isInstance(args.request)) delete args.request.query['x-id'];
      return next(args);
    },
    { step: 'build' },
  );
  command.middlewareStack.add(
    (next, { commandName }) =>
      async (args) => {
        const result = await next(args);
        const response = result.response as HttpResponse;
        const chunks: Buffer[] = [];
        onProgress();
        for await (const chunk of response.body as AsyncIterable<Buffer>) {
          chunks.push(chunk);
          onProgress();
        }
        const body = Buffer.concat(chunks);
        onResponse({ status: response.statusCode, headers: response.headers, body });
        return { ...result, response: withoutDates(response, body, commandName === 'ListObjectsV2Command') };
      },
    // This places the middleware next to the socket, before the SDK parses anything.
    { step: 'deserialize', priority: 'low' },
  );
}

/** Never rejects. If there is a response, `error` is the error that the SDK derived from it, if any. */
export async function attemptRequest<Input extends ServiceInputTypes, Output extends ServiceOutputTypes>(
  client: S3Client,
  command: S3Command<Input, Output>,
  clock: Clock,
  { idleTimeoutMs, uploadAllowanceMs }: S3AttemptLimits,
): Promise<S3AttemptResult> {
  const idleAbort = new AbortController();
  let timer = clock.after(idleTimeoutMs + uploadAllowanceMs, () => idleAbort.abort());
  let response: S3Response | undefined;
  observeResponse(command, {
    onProgress() {
      timer.cancel();
      timer = clock.after(idleTimeoutMs, () => idleAbort.abort());
    },
    onResponse(fullResponse) {
      response = fullResponse;
    },
  });
  const { output, error } = await client.send(command, { abortSignal: idleAbort.signal }).then(
    (sdkOutput) => ({ output: sdkOutput, error: undefined }),
    (failure: unknown) => ({ output: undefined, error: failure }),
  );
  timer.cancel();
  // The timeout is checked first, because an abort makes a body without Content-Length look complete.
  if (idleAbort.signal.aborted) return { type: 'silent', error };
  return response === undefined ? { type: 'broken', error } : { type: 'answered', response, output, error };
}
