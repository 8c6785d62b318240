/**
 * Put, get, delete and list for S3 objects. Each succeeds only on a response that a real S3 server would send.
 * Importing this file loads the SDK.
 */
import { createHash } from 'node:crypto';
import { unescape as percentDecoded } from 'node:querystring';
import { type Clock, systemRandom } from '../../base/index.js';
import { S3Connection } from './s3-connection.js';
import type { S3Location } from './s3-location.js';
import { S3Requests, s3Error } from './s3-requests.js';
import { isListing, isNoSuchKey, notS3Message } from './s3-responses.js';
import {
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  type ListObjectsV2CommandOutput,
  PutObjectCommand,
} from './s3-sdk.js';

/** Object Lock requires a checksum. Every server supports MD5, but Node lacks it in FIPS mode. */
function checksumOf(bytes: Buffer): { ContentMD5: string } | { ChecksumSHA256: string } {
  try {
    return { ContentMD5: createHash('md5').update(bytes).digest('base64') };
  } catch {
    return { ChecksumSHA256: createHash('sha256').update(bytes).digest('base64') };
  }
}

/**
 * Decodes a key in a listing. Servers differ in whether they URL-encode keys on request, whether they declare it, and
 * whether `+` is a space. The right decoding is the one that begins with the prefix; returns undefined if none does.
 */
function decodeListedKey(
  { EncodingType }: ListObjectsV2CommandOutput,
  listedKey: string,
  prefix: string,
): string | undefined {
  const decoded = [percentDecoded(listedKey.replaceAll('+', ' ')), percentDecoded(listedKey)];
  return (EncodingType === 'url' ? [...decoded, listedKey] : [listedKey, ...decoded]).find((key) =>
    key.startsWith(prefix),
  );
}

export class S3Objects {
  private constructor(
    private readonly bucket: string,
    private readonly requests: S3Requests,
  ) {}

  static async open(location: S3Location, clock: Clock): Promise<S3Objects> {
    return new S3Objects(location.bucket, new S3Requests(await S3Connection.open(location), clock, systemRandom));
  }

  private urlOf(key: string): string {
    return `s3://${this.bucket}/${key}`;
  }

  async put(key: string, bytes: Buffer): Promise<void> {
    const requestInfo = { displayPath: this.urlOf(key), verb: 'written' } as const;
    const input = { Bucket: this.bucket, Key: key, Body: bytes, ...checksumOf(bytes) };
    const command = () => new PutObjectCommand(input);
    const { response } = await this.requests.send({ ...requestInfo, uploadBytes: bytes.length }, command);
    // S3 acknowledges an upload with an ETag and no body. After any other response, the object is read back to confirm
    // it.
    if (response.headers.etag !== undefined && response.body.length === 0) return;
    if (!(await this.get(key))?.equals(bytes)) throw s3Error(requestInfo, notS3Message);
  }

  /** Returns undefined if there is no such object. */
  async get(key: string): Promise<Buffer | undefined> {
    const requestInfo = { displayPath: this.urlOf(key), verb: 'read' } as const;
    const command = () => new GetObjectCommand({ Bucket: this.bucket, Key: key });
    const { response } = await this.requests.send(requestInfo, command);
    const { status, body } = response;
    if (isNoSuchKey(response) || (status === 404 && !(await this.sizes(key)).has(key))) return undefined;
    if (status !== 200) throw s3Error(requestInfo, `status ${status}: ${notS3Message}`);
    if (body.length > 0) return body;
    // Any server can send an empty body, so a listing has to confirm that the object is empty.
    const sizes = await this.sizes(key);
    if (!sizes.has(key) || (sizes.get(key) ?? 0) > 0) throw s3Error(requestInfo, notS3Message);
    return body;
  }

  async delete(key: string): Promise<void> {
    const requestInfo = { displayPath: this.urlOf(key), verb: 'deleted' } as const;
    const command = () => new DeleteObjectCommand({ Bucket: this.bucket, Key: key });
    const { response } = await this.requests.send(requestInfo, command);
    // S3 acknowledges with 204, and some compatible servers with 200. Plain web servers send 200 too, so a listing has
    // to confirm the delete.
    if (response.status !== 204 && !isNoSuchKey(response) && (await this.sizes(key)).has(key))
      throw s3Error(requestInfo, notS3Message);
  }

  /** The objects whose keys begin with `prefix`. A size is undefined if the server does not report it. */
  async sizes(prefix: string): Promise<ReadonlyMap<string, number | undefined>> {
    const requestInfo = { displayPath: this.urlOf(prefix), verb: 'listed' } as const;
    const sizes = new Map<string, number | undefined>();
    const seenTokens = new Set<string>();
    for (let token: string | undefined; ;) {
      const input = { Bucket: this.bucket, Prefix: prefix, EncodingType: 'url', ContinuationToken: token } as const;
      const { response, output } = await this.requests.send(requestInfo, () => new ListObjectsV2Command(input));
      if (output === undefined || !isListing(response)) throw s3Error(requestInfo, notS3Message);
      const page = output as ListObjectsV2CommandOutput;
      for (const { Key = '', Size } of page.Contents ?? []) {
        const key = decodeListedKey(page, Key, prefix);
        if (key !== undefined) sizes.set(key, Size);
      }
      if (page.IsTruncated !== true) return sizes;
      token = page.NextContinuationToken;
      if (!token || seenTokens.has(token))
        throw s3Error(requestInfo, 'the server truncated the listing without a valid continuation token');
      seenTokens.add(token);
    }
  }
}
