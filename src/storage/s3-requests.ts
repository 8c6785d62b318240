/** Requests to a server that speaks S3: signed, and made again where another try may do better. */
import { createHash } from 'node:crypto';
import { AwsV4Signer } from 'aws4fetch';
import { type Clock, messageOf, pause, RingraftError } from '../base/index.js';

export type S3Credentials = {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | undefined;
};

export type S3RequestsParts = {
  readonly clock: Clock;
  readonly region: string;
  readonly credentials: S3Credentials;
};

export type S3Answer = { readonly status: number; readonly headers: Headers; readonly body: Buffer };

const maxTries = 8;
const firstRestMs = 200;
const maxRestMs = 10_000;
/** Of one try: 64 MiB at 1.8 Mbit/s. */
const maxTryMs = 300_000;

const isPassing = ({ status, body }: S3Answer): boolean =>
  status === 429 || status >= 500 || (status === 400 && elementIn(body.toString(), 'Code') === 'RequestTimeout');

/** What a server says of a refusal stands in `<Code>` and `<Message>`. */
export const elementIn = (xml: string, name: string): string | undefined =>
  new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1];

/** Of an answer that is none of those that the caller knows. */
export function refusalIn({ status, headers, body }: S3Answer, what: string): RingraftError {
  const xml = body.toString();
  const [code, message] = ['Code', 'Message'].map((name) => elementIn(xml, name));
  const said = [code, message].filter((one) => one !== undefined).join(': ') || `status ${status}`;
  const region = elementIn(xml, 'Region') ?? headers.get('x-amz-bucket-region');
  const isMisdirected = status === 301 || status === 307 || code === 'AuthorizationHeaderMalformed';
  const hint = region && isMisdirected ? ` (the bucket is in ${region}: set AWS_REGION=${region})` : '';
  const isDenied = status === 401 || status === 403;
  return new RingraftError(
    isDenied ? 'DENIED' : status === 404 ? 'NOT_FOUND' : 'UNREACHABLE',
    `${what}: ${said}${hint}`,
  );
}

export class S3Requests {
  constructor(private readonly parts: S3RequestsParts) {}

  /** Answers that another try would give again are the caller's. */
  async ask(method: 'DELETE' | 'GET' | 'PUT', url: string, body?: Buffer): Promise<S3Answer> {
    const { clock } = this.parts;
    for (let tries = 1, restMs = firstRestMs; ; tries++, restMs = Math.min(2 * restMs, maxRestMs)) {
      const isLast = tries === maxTries;
      try {
        const answer = await this.askOnce(method, url, body);
        if (isLast || !isPassing(answer)) return answer;
      } catch (error) {
        if (isLast)
          throw new RingraftError('UNREACHABLE', `${new URL(url).origin}: ${reasonOf(error)}`, { cause: error });
      }
      await pause(clock, restMs * (0.5 + Math.random() / 2));
    }
  }

  private async askOnce(method: string, url: string, body: Buffer | undefined): Promise<S3Answer> {
    const { region, credentials } = this.parts;
    const { accessKeyId, secretAccessKey, sessionToken } = credentials;
    // The server compares it with what arrives.
    const sha256 = createHash('sha256')
      .update(body ?? '')
      .digest('hex');
    const signer = new AwsV4Signer({
      method,
      url,
      headers: { 'X-Amz-Content-Sha256': sha256 },
      accessKeyId,
      secretAccessKey,
      ...(sessionToken !== undefined && { sessionToken }),
      service: 's3',
      region,
    });
    const signed = await signer.sign();
    const signal = AbortSignal.timeout(maxTryMs);
    const answer = await fetch(signed.url, {
      method,
      headers: signed.headers,
      signal,
      redirect: 'manual',
      ...(body !== undefined && { body: new Uint8Array(body.buffer, body.byteOffset, body.length) }),
    });
    return { status: answer.status, headers: answer.headers, body: Buffer.from(await answer.arrayBuffer()) };
  }
}

/** `fetch` says no more than that it failed; the cause has the reason. */
const reasonOf = (error: unknown): string => {
  const cause = error instanceof Error ? error.cause : undefined;
  return cause === undefined ? messageOf(error) : messageOf(cause);
};
