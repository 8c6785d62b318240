/** Files as objects in a bucket of a server that speaks S3, under a prefix. */
import { type Clock, RingraftError } from '../base/index.js';
import { elementIn, refusalIn, type S3Credentials, S3Requests } from './s3-requests.js';
import { assertName, isName, type Sizes, type Storage } from './storage.js';

export type S3Place = {
  readonly bucket: string;
  /** Ends with `/`, unless it is empty. */
  readonly prefix: string;
  readonly region: string;
  /** undefined: that of AWS in the region. */
  readonly endpoint: string | undefined;
  readonly credentials: S3Credentials;
};

const scheme = 's3://';
export const isS3Url = (place: string): boolean => place.startsWith(scheme);

/** `s3://bucket/prefix`, with the environment variables that other programs for S3 take. */
export function s3PlaceIn(url: string, env: NodeJS.ProcessEnv): S3Place {
  const [bucket = '', ...rest] = url.slice(scheme.length).split('/');
  if (!/^[a-z0-9][a-z0-9.-]+$/i.test(bucket)) {
    throw new RingraftError('CONFIG', `${url} is to be s3://BUCKET or s3://BUCKET/FOLDER`);
  }
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = env;
  if (!accessKeyId || !secretAccessKey) {
    throw new RingraftError('CONFIG', 'S3 asks for AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment');
  }
  const folder = rest.filter((part) => part.length > 0).join('/');
  const endpoint = env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL || undefined;
  if (endpoint !== undefined && !URL.canParse(endpoint)) {
    throw new RingraftError('CONFIG', `AWS_ENDPOINT_URL is no URL: ${endpoint}`);
  }
  return {
    bucket,
    prefix: folder.length === 0 ? '' : `${folder}/`,
    region: env.AWS_REGION || env.AWS_DEFAULT_REGION || 'us-east-1',
    endpoint: endpoint?.replace(/\/+$/, ''),
    credentials: { accessKeyId, secretAccessKey, sessionToken: env.AWS_SESSION_TOKEN || undefined },
  };
}

/** A certificate for `*.s3.…` covers no name with a dot more. */
function rootOf({ bucket, region, endpoint }: S3Place): string {
  if (endpoint !== undefined) return `${endpoint}/${bucket}`;
  const host = `s3.${region}.amazonaws.com`;
  return bucket.includes('.') ? `https://${host}/${bucket}` : `https://${bucket}.${host}`;
}

const escaped = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`);

const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };
const unescapedXml = (text: string): string =>
  text.replace(/&(?:#(\d+)|#x([\da-f]+)|(\w+));/gi, (whole, decimal, hex, name) => {
    if (name !== undefined) return entities[name] ?? whole;
    return String.fromCodePoint(decimal === undefined ? Number.parseInt(hex, 16) : Number(decimal));
  });

const notS3 = (what: string): RingraftError =>
  new RingraftError('UNREACHABLE', `${what}: the response is not an S3 response; check AWS_ENDPOINT_URL`);

export class S3Storage implements Storage {
  readonly shown: string;
  private readonly root: string;
  private readonly requests: S3Requests;

  constructor(
    private readonly place: S3Place,
    clock: Clock,
  ) {
    const { bucket, prefix, region, credentials } = place;
    this.shown = `${scheme}${bucket}/${prefix}`;
    this.root = rootOf(place);
    this.requests = new S3Requests({ clock, region, credentials });
  }

  private urlOf(name: string): string {
    assertName(name);
    return `${this.root}/${(this.place.prefix + name).split('/').map(escaped).join('/')}`;
  }

  async put(name: string, bytes: Buffer): Promise<void> {
    const answer = await this.requests.ask('PUT', this.urlOf(name), bytes);
    if (answer.status !== 200) throw refusalIn(answer, `${this.shown}${name} was not written`);
    // S3 acknowledges an upload with an ETag and no body. After any other response, the object has to be there.
    if (answer.headers.has('etag') && answer.body.length === 0) return;
    if (!(await this.get(name))?.equals(bytes)) throw notS3(`${this.shown}${name} was not written`);
  }

  async get(name: string): Promise<Buffer | undefined> {
    const answer = await this.requests.ask('GET', this.urlOf(name));
    if (answer.status === 200) return answer.body;
    if (answer.status === 404 && elementIn(answer.body.toString(), 'Code') !== 'NoSuchBucket') return undefined;
    throw refusalIn(answer, `${this.shown}${name} was not read`);
  }

  async delete(name: string): Promise<void> {
    const answer = await this.requests.ask('DELETE', this.urlOf(name));
    const isGone = answer.status === 204 || answer.status === 200;
    const wasNeverThere = answer.status === 404 && elementIn(answer.body.toString(), 'Code') !== 'NoSuchBucket';
    if (!isGone && !wasNeverThere) throw refusalIn(answer, `${this.shown}${name} was not deleted`);
  }

  async list(prefix: string): Promise<readonly string[]> {
    return [...(await this.sizes(prefix)).keys()];
  }

  async sizes(prefix: string): Promise<Sizes> {
    const sizes = new Map<string, number | undefined>();
    let token: string | undefined;
    do {
      const query = { 'list-type': '2', 'encoding-type': 'url', prefix: this.place.prefix + prefix };
      const asked = Object.entries({ ...query, ...(token !== undefined && { 'continuation-token': token }) });
      const answer = await this.requests.ask(
        'GET',
        `${this.root}/?${asked.map((pair) => pair.map(escaped).join('=')).join('&')}`,
      );
      if (answer.status !== 200) throw refusalIn(answer, `${this.shown} was not listed`);
      const xml = answer.body.toString();
      if (!/<\/ListBucketResult>|<ListBucketResult[^>]*\/>/.test(xml)) throw notS3(`${this.shown} was not listed`);
      // Some servers do not know this way of writing names, and do not say that they have used it.
      const isUrl = elementIn(xml, 'EncodingType') === 'url';
      for (const [object] of xml.matchAll(/<Contents>.*?<\/Contents>/gs)) {
        const [key = '', size] = ['Key', 'Size'].map((name) => elementIn(object, name));
        const whole = isUrl ? decodeURIComponent(key.replace(/\+/g, '%20')) : unescapedXml(key);
        sizes.set(whole.slice(this.place.prefix.length), size === undefined ? undefined : Number(size));
      }
      const next = elementIn(xml, 'IsTruncated') === 'true' ? elementIn(xml, 'NextContinuationToken') : undefined;
      token = next === undefined ? undefined : unescapedXml(next);
    } while (token !== undefined);
    const names = [...sizes.keys()].filter(isName).sort();
    return new Map(names.map((name) => [name, sizes.get(name)]));
  }
}
