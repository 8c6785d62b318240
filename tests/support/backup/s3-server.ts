/**
 * A strict server for the part of S3 that backups need. It refuses any request whose signature or checksum is wrong.
 * Like a bucket with Object Lock it needs Content-MD5, and like an old server it refuses what newer SDKs send by
 * default.
 */
import { createHash, createHmac } from 'node:crypto';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

export const s3Env = {
  AWS_ACCESS_KEY_ID: 'reader',
  AWS_SECRET_ACCESS_KEY: 'secret of the reader',
  AWS_REGION: 'eu-test-1',
  AWS_EC2_METADATA_DISABLED: 'true',
};

const sha256 = (bytes: Buffer | string): string => createHash('sha256').update(bytes).digest('hex');
const md5 = (bytes: Buffer): string => createHash('md5').update(bytes).digest('base64');
const hmac = (key: Buffer | string, text: string): Buffer => createHmac('sha256', key).update(text).digest();

/** Computes AWS Signature Version 4. */
function signatureOf(request: IncomingMessage, signedHeaders: string, region: string): string {
  const { pathname, searchParams } = new URL(request.url ?? '/', 'http://host');
  const encode = (text: string): string =>
    encodeURIComponent(text).replace(
      /[!'()*]/g,
      (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`,
    );
  const query = [...searchParams].map(([name, value]) => `${encode(name)}=${encode(value)}`).sort();
  const headers = signedHeaders.split(';').map((name) => `${name}:${request.headers[name]}\n`);
  const path = decodeURIComponent(pathname).split('/').map(encode).join('/');
  const content = String(request.headers['x-amz-content-sha256']);
  const canonicalRequest = [request.method, path, query.join('&'), headers.join(''), signedHeaders, content].join('\n');
  const time = String(request.headers['x-amz-date']);
  const scope = [time.slice(0, 8), region, 's3', 'aws4_request'];
  const key = scope.reduce<Buffer | string>(
    (derivedKey, scopePart) => hmac(derivedKey, scopePart),
    `AWS4${s3Env.AWS_SECRET_ACCESS_KEY}`,
  );
  return hmac(key as Buffer, ['AWS4-HMAC-SHA256', time, scope.join('/'), sha256(canonicalRequest)].join('\n')).toString(
    'hex',
  );
}

export const errorDocument = (code: string, extraXml = ''): string =>
  `<Error><Code>${code}</Code><Message>as the server says</Message>${extraXml}</Error>`;

/** Returns true if it has handled the request, which the server then ignores. */
export type Interceptor = (request: IncomingMessage, response: ServerResponse, body: Buffer) => boolean;

const usesNewSdkFeatures = ({ headers, url = '' }: IncomingMessage): boolean =>
  /[?&]x-id=/.test(url) ||
  Object.keys(headers).some((name) => /^(x-amz-(sdk-)?checksum-.*|x-amz-trailer|content-encoding|expect)$/.test(name));

export class S3Server {
  /** By `bucket/key`. */
  readonly objects = new Map<string, Buffer>();
  /** The number of upcoming requests that get a 503. */
  pendingRefusals = 0;
  /** The number of upcoming connections that end without a response. */
  pendingDisconnects = 0;
  requestCount = 0;
  region = s3Env.AWS_REGION;
  intercept: Interceptor = () => false;
  private readonly server = createServer((request, response) => void this.handleRequest(request, response));

  static async start(): Promise<S3Server> {
    const s3Server = new S3Server();
    await new Promise<void>((resolve) => s3Server.server.listen(0, '127.0.0.1', resolve));
    return s3Server;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  stop(): Promise<void> {
    this.server.closeAllConnections();
    return new Promise((resolve) => this.server.close(() => resolve()));
  }

  private async handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const chunks: Buffer[] = [];
    for await (const chunk of request) chunks.push(chunk as Buffer);
    const body = Buffer.concat(chunks);
    this.requestCount++;
    if (this.intercept(request, response, body)) return;
    if (this.pendingDisconnects > 0) {
      this.pendingDisconnects--;
      request.socket.destroy();
      return;
    }
    const respond = (status: number, content: Buffer | string = ''): void =>
      void response.writeHead(status, status === 200 ? { etag: `"${sha256(body)}"` } : {}).end(content);
    const refuse = (status: number, code: string): void => respond(status, errorDocument(code));
    if (this.pendingRefusals > 0) {
      this.pendingRefusals--;
      refuse(503, 'SlowDown');
      return;
    }
    const [, signedHeaders = '', signature] =
      /SignedHeaders=([^,]+), *Signature=(\w+)/.exec(request.headers.authorization ?? '') ?? [];
    if (signature !== signatureOf(request, signedHeaders, this.region)) refuse(403, 'SignatureDoesNotMatch');
    else if (sha256(body) !== request.headers['x-amz-content-sha256']) refuse(400, 'XAmzContentSHA256Mismatch');
    else if (usesNewSdkFeatures(request)) refuse(400, 'InvalidArgument');
    else if (request.method === 'PUT' && request.headers['content-md5'] !== md5(body)) refuse(400, 'InvalidRequest');
    else this.serve(request, body, respond, refuse);
  }

  private serve(
    { method, url }: IncomingMessage,
    body: Buffer,
    respond: (status: number, content?: Buffer | string) => void,
    refuse: (status: number, code: string) => void,
  ): void {
    const { pathname, searchParams } = new URL(url ?? '/', this.url);
    const name = decodeURIComponent(pathname.slice(1));
    const [bucket, ...key] = name.split('/');
    const storedObject = this.objects.get(name);
    if (bucket !== 'backups') refuse(404, 'NoSuchBucket');
    else if (method === 'GET' && key.join('/') === '') respond(200, this.listingPage(searchParams));
    else if (method === 'GET' && storedObject === undefined) refuse(404, 'NoSuchKey');
    else if (method === 'GET') respond(200, storedObject);
    else if (method === 'PUT') {
      this.objects.set(name, body);
      respond(200);
    } else {
      this.objects.delete(name);
      respond(204);
    }
  }

  /** Returns one page of a listing, with two keys. */
  private listingPage(query: URLSearchParams): string {
    const keys = [...this.objects.keys()].map((name) => name.slice('backups/'.length)).sort();
    const after = Buffer.from(query.get('continuation-token') ?? '', 'base64').toString();
    const remainingKeys = keys.filter((key) => key.startsWith(query.get('prefix') ?? '') && key > after);
    const pageKeys = remainingKeys.slice(0, 2);
    const continuationXml =
      remainingKeys.length > pageKeys.length
        ? `<NextContinuationToken>${Buffer.from(pageKeys.at(-1) ?? '').toString('base64')}</NextContinuationToken>`
        : '';
    const contents = pageKeys.map(
      (key) =>
        `<Contents><Key>${encodeURIComponent(key).replace(/%20/g, '+')}</Key><Size>${this.objects.get(`backups/${key}`)?.length}</Size></Contents>`,
    );
    return `<ListBucketResult><EncodingType>url</EncodingType><IsTruncated>${continuationXml !== ''}</IsTruncated>${continuationXml}${contents.join('')}</ListBucketResult>`;
  }
}
