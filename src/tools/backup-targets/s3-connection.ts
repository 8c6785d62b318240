/** The SDK's client for one bucket: its endpoint, its region and its credentials. */
import { messageOf, proxyOptions, RingraftError } from '../../base/index.js';
import { checkedEndpoint, type S3Keys, type S3Place } from './s3-place.js';
import {
  defaultProvider,
  loadConfig,
  NODE_REGION_CONFIG_FILE_OPTIONS,
  S3Client,
  type S3ClientConfig,
} from './s3-sdk.js';

const defaultRegion = 'us-east-1';

const commonOptions: S3ClientConfig = {
  // The mode `auto` in a profile would query the instance metadata service.
  defaultsMode: 'standard',
  // `S3Requests` does the retries, because the SDK retries neither a truncated body nor OperationAborted.
  maxAttempts: 1,
  retryMode: 'standard',
  // Many servers support neither the SDK's default CRC32 nor `Expect`. Uploads carry Content-MD5 instead.
  requestChecksumCalculation: 'WHEN_REQUIRED',
  responseChecksumValidation: 'WHEN_REQUIRED',
  expectContinueHeader: false,
};

/** The SDK accepts only regions that are valid host labels. Servers other than AWS allow any name. */
const isHostLabel = (region: string): boolean => /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/i.test(region);

/** Unlike the SDK's default, this never queries the instance metadata service. */
const regionOfProfile = (): Promise<string> =>
  loadConfig(
    {
      environmentVariableSelector: () => undefined,
      configFileSelector: ({ region }) => region,
      default: defaultRegion,
    },
    NODE_REGION_CONFIG_FILE_OPTIONS,
  )();

async function endpointOfProfile(): Promise<string | undefined> {
  const endpoint = await new S3Client({ ...commonOptions, region: defaultRegion }).config.serviceConfiguredEndpoint?.();
  return endpoint ? checkedEndpoint(endpoint, 'endpoint_url of the profile') : undefined;
}

/** The options for a custom endpoint: path-style addressing, and signatures for the region exactly as given. */
const serverOptions = (endpoint: string, bucket: string, region: string): S3ClientConfig => ({
  endpoint,
  // The SDK validates this region by the rules of AWS, and uses it for STS requests.
  region: isHostLabel(region) && !/fips/.test(region) ? region : defaultRegion,
  forcePathStyle: true,
  useFipsEndpoint: false,
  useDualstackEndpoint: false,
  disableS3ExpressSessionAuth: true,
  endpointProvider: () => ({
    url: new URL(`${endpoint}/${bucket}`),
    properties: {
      authSchemes: [
        { name: 'sigv4', signingName: 's3', signingRegion: region, disableDoubleEncoding: true, properties: {} },
      ],
    },
  }),
});

export class S3Connection {
  private current: S3Client;
  private credentials: S3Keys | ReturnType<typeof defaultProvider>;

  private constructor(
    private readonly place: S3Place,
    /** The custom endpoint, or undefined for AWS. */
    readonly endpoint: string | undefined,
    private currentRegion: string,
  ) {
    this.credentials = this.newCredentials();
    this.current = this.newClient();
  }

  static async open(place: S3Place): Promise<S3Connection> {
    // If the environment gives both endpoint and credentials, the region of the default profile does not apply.
    const ignoresProfile = place.keys !== undefined && place.endpoint !== undefined && place.profile === undefined;
    const region = place.region ?? (ignoresProfile ? defaultRegion : await regionOfProfile());
    const endpoint = place.endpoint ?? (await endpointOfProfile());
    if (endpoint === undefined && !isHostLabel(region)) {
      throw new RingraftError('CONFIG', `invalid AWS region ${JSON.stringify(region)}. Check AWS_REGION`);
    }
    return new S3Connection(place, endpoint, region);
  }

  get client(): S3Client {
    return this.current;
  }

  get region(): string {
    return this.currentRegion;
  }

  /** Credentials from environment variables cannot change while the process runs. */
  get canRenewCredentials(): boolean {
    return this.place.keys === undefined;
  }

  /** Sends later requests to this region. */
  moveTo(region: string): void {
    if (region === this.currentRegion) return;
    this.currentRegion = region;
    this.current = this.newClient();
  }

  /**
   * Discards the credentials of the client `refused`, unless a concurrent request has done so. The next request loads
   * them again.
   */
  renewCredentials(refused: S3Client): void {
    if (refused !== this.current) return;
    this.credentials = this.newCredentials();
    this.current = this.newClient();
  }

  /** Explains an error of the credential chain. */
  credentialsProblem(error: unknown): string {
    const { profile } = this.place;
    const reason = messageOf(error).split('\n')[0];
    const source = profile === undefined ? '' : ` for the profile ${profile}`;
    const advice = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give the machine a role';
    return `no credentials for S3${source}: ${reason}${/from any providers/.test(reason ?? '') ? `; ${advice}` : ''}`;
  }

  /** Credentials from environment variables come first, as in the AWS CLI. The SDK would prefer AWS_PROFILE. */
  private newCredentials(): S3Keys | ReturnType<typeof defaultProvider> {
    const { keys } = this.place;
    return keys === undefined ? defaultProvider({ ignoreCache: true }) : { ...keys };
  }

  private newClient(): S3Client {
    const { endpoint, region, place } = this;
    const agent = { keepAlive: true, ...proxyOptions() };
    return new S3Client({
      ...commonOptions,
      // There is no socket timeout: `S3Requests` has the idle timeout for S3, and the SDK has its own for credential
      // providers.
      requestHandler: { connectionTimeout: 10_000, socketTimeout: 0, httpAgent: agent, httpsAgent: agent },
      ...(endpoint === undefined ? { region } : serverOptions(endpoint, place.bucket, region)),
      credentials: this.credentials,
    });
  }
}
