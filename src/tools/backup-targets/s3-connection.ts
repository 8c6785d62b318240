/** The SDK's client for one bucket: its endpoint, its region and its credentials. */
import { messageOf, proxyOptions, RingraftError } from '../../base/index.js';
import { parseEndpoint, type S3AccessKeys, type S3Location } from './s3-location.js';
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
  return endpoint ? parseEndpoint(endpoint, 'endpoint_url of the profile') : undefined;
}

/** The options for a custom endpoint: path-style addressing, and signatures for the region exactly as given. */
const customEndpointOptions = (endpoint: string, bucket: string, region: string): S3ClientConfig => ({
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
  private currentClient: S3Client;
  private credentials: S3AccessKeys | ReturnType<typeof defaultProvider>;

  private constructor(
    private readonly location: S3Location,
    /** The custom endpoint, or undefined for AWS. */
    readonly endpoint: string | undefined,
    private currentRegion: string,
  ) {
    this.credentials = this.newCredentials();
    this.currentClient = this.newClient();
  }

  static async open(location: S3Location): Promise<S3Connection> {
    // If the environment gives both endpoint and credentials, the region of the default profile does not apply.
    const ignoresProfile =
      location.keys !== undefined && location.endpoint !== undefined && location.profile === undefined;
    const region = location.region ?? (ignoresProfile ? defaultRegion : await regionOfProfile());
    const endpoint = location.endpoint ?? (await endpointOfProfile());
    if (endpoint === undefined && !isHostLabel(region)) {
      throw new RingraftError('CONFIG', `invalid AWS region ${JSON.stringify(region)}. Check AWS_REGION`);
    }
    return new S3Connection(location, endpoint, region);
  }

  get client(): S3Client {
    return this.currentClient;
  }

  get region(): string {
    return this.currentRegion;
  }

  /** Credentials from environment variables cannot change while the process runs. */
  get canRenewCredentials(): boolean {
    return this.location.keys === undefined;
  }

  /** Sends later requests to this region. */
  switchRegion(region: string): void {
    if (region === this.currentRegion) return;
    this.currentRegion = region;
    this.currentClient = this.newClient();
  }

  /**
   * Discards the credentials of the client `refusedClient`, unless a concurrent request has done so. The next request loads
   * them again.
   */
  renewCredentials(refusedClient: S3Client): void {
    if (refusedClient !== this.currentClient) return;
    this.credentials = this.newCredentials();
    this.currentClient = this.newClient();
  }

  /** Explains an error of the credential chain. */
  describeCredentialsError(error: unknown): string {
    const { profile } = this.location;
    const reason = messageOf(error).split('\n')[0];
    const source = profile === undefined ? '' : ` for the profile ${profile}`;
    const advice = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give the machine a role';
    return `no credentials for S3${source}: ${reason}${/from any providers/.test(reason ?? '') ? `; ${advice}` : ''}`;
  }

  /** Credentials from environment variables come first, as in the AWS CLI. The SDK would prefer AWS_PROFILE. */
  private newCredentials(): S3AccessKeys | ReturnType<typeof defaultProvider> {
    const { keys } = this.location;
    return keys === undefined ? defaultProvider({ ignoreCache: true }) : { ...keys };
  }

  private newClient(): S3Client {
    const { endpoint, region, location } = this;
    const agent = { keepAlive: true, ...proxyOptions() };
    return new S3Client({
      ...commonOptions,
      // There is no socket timeout: `S3Requests` has the idle timeout for S3, and the SDK has its own for credential
      // providers.
      requestHandler: { connectionTimeout: 10_000, socketTimeout: 0, httpAgent: agent, httpsAgent: agent },
      ...(endpoint === undefined ? { region } : customEndpointOptions(endpoint, location.bucket, region)),
      credentials: this.credentials,
    });
  }
}
