/** Parses the S3 settings from an `s3://` URL and the environment, without loading the SDK. */
import { RingraftError } from '../../base/index.js';

export type S3AccessKeys = {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
};

/** A field that is undefined is not in the environment, and is left to the profile and to the SDK's defaults. */
export type S3Location = {
  readonly bucket: string;
  /** Ends with `/`, unless it is empty. */
  readonly prefix: string;
  readonly profile: string | undefined;
  readonly region: string | undefined;
  readonly endpoint: string | undefined;
  readonly keys: S3AccessKeys | undefined;
};

const scheme = 's3://';
export const isS3Url = (location: string): boolean => location.startsWith(scheme);
export const s3UrlOf = ({ bucket, prefix }: S3Location): string => `${scheme}${bucket}/${prefix}`;

/** Resolves `.` and `..` as in a path. Servers and proxies disagree about keys with such segments. */
function prefixOf(segments: readonly string[], url: string): string {
  const folders: string[] = [];
  for (const segment of segments) {
    if (segment === '' || segment === '.') continue;
    if (segment !== '..') folders.push(`${segment}/`);
    else if (folders.pop() === undefined)
      throw new RingraftError('CONFIG', `invalid S3 URL ${url}: ".." leads outside the bucket`);
  }
  return folders.join('');
}

/** Returns the endpoint without a trailing slash. `source` names the setting. */
export function parseEndpoint(endpoint: string, source: string): string {
  if (URL.canParse(endpoint) && /^https?:$/.test(new URL(endpoint).protocol)) {
    return new URL(endpoint).href.replace(/\/+$/, '');
  }
  throw new RingraftError('CONFIG', `${source} must be a URL that begins with http:// or https://, not ${endpoint}`);
}

function accessKeysIn(env: NodeJS.ProcessEnv): S3AccessKeys | undefined {
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey, AWS_SESSION_TOKEN: token } = env;
  if (!accessKeyId || !secretAccessKey) return undefined;
  return { accessKeyId, secretAccessKey, ...(token ? { sessionToken: token.trim() } : {}) };
}

/** The folder is taken literally: `%20` is three characters, and `?` and `#` are part of the name. */
export function parseS3Location(url: string, env: NodeJS.ProcessEnv): S3Location {
  const [bucket = '', ...segments] = url.slice(scheme.length).split('/');
  if (!/^[a-z0-9][a-z0-9.-]+$/i.test(bucket)) {
    throw new RingraftError(
      'CONFIG',
      `invalid S3 bucket name ${JSON.stringify(bucket)} in ${url}. Use s3://BUCKET or s3://BUCKET/FOLDER, where BUCKET has at least two characters, only letters, digits, dots and hyphens, and begins with a letter or digit`,
    );
  }
  const endpointVariable = env.AWS_ENDPOINT_URL_S3 ? 'AWS_ENDPOINT_URL_S3' : 'AWS_ENDPOINT_URL';
  const endpoint = env[endpointVariable];
  return {
    bucket,
    prefix: prefixOf(segments, url),
    profile: env.AWS_PROFILE || undefined,
    region: env.AWS_REGION || env.AWS_DEFAULT_REGION || undefined,
    endpoint: endpoint ? parseEndpoint(endpoint, endpointVariable) : undefined,
    keys: accessKeysIn(env),
  };
}
