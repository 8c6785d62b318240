/**
 * Cluster-level operations: listing, describing, creating and removing buckets. A login for a whole bucket may describe it.
 * The others need an administrator's permissions, unless NATS has no authorization.
 */
import {
  bytesHeader,
  type ClusterMap,
  isPart,
  type ManagerAnswer,
  type ManagerRequest,
  type MapBucket,
  managerSubject,
  mapSubject,
  PartJoiner,
  type SourceDescription,
  sizesHeader,
  updatesOnlyHeader,
  versionsHeader,
} from '../../protocol/wire/index.js';
import { badRequestError, errorOf, isDenied, isStoreError, withTimeoutCause } from './errors.js';
import { defaultTimeoutMs, type Requester, type ServiceInfo, textOf } from './requester.js';
import { type DescribedBucket, type KvBucketTotals, statusOf } from './status.js';
import type { KvStatus, NatsMessage } from './types.js';
import type { KvWatchPage } from './watch-requests.js';

export type KvBucketCommand = Extract<ManagerRequest, { readonly op: 'createBucket' | 'removeBucket' }>;

/** The connections of `nats` 2 and 3 have this method. */
type RequestManyConnection = {
  requestMany(subject: string, payload: string, options: { maxWait: number }): Promise<AsyncIterable<NatsMessage>>;
};

type MapResponse = { readonly map: ClusterMap };

/** How long a query waits for the manager before it takes a node's copy of the map. */
const maxManagerWaitMs = 1000;

const toBuffer = (data: Uint8Array): Buffer => Buffer.from(data.buffer, data.byteOffset, data.byteLength);

export class KvClusterClient {
  private name: string | undefined;

  /** `name` is needed if several clusters share the NATS servers. */
  constructor(
    private readonly requester: Requester,
    name: string | undefined,
    private readonly timeoutMs?: number,
  ) {
    this.name = name;
  }

  /** The same cluster with the timeout of one bucket. */
  withTimeout(timeoutMs: number | undefined): KvClusterClient {
    return timeoutMs === undefined ? this : new KvClusterClient(this.requester, this.name, timeoutMs);
  }

  private async resolveClusterName(): Promise<string> {
    if (this.name !== undefined) return this.name;
    const { connection, prefix } = this.requester;
    const subject = '$SRV.INFO.ringraft';
    const { data } = await connection
      .request(subject, '', { timeout: this.timeoutMs ?? defaultTimeoutMs })
      .catch((error: unknown) => Promise.reject(withTimeoutCause(error, subject, 'no')));
    const { metadata, endpoints = [] } = JSON.parse(textOf(data)) as ServiceInfo;
    const isOwnCluster = endpoints.some((endpoint) => endpoint.subject?.startsWith(`${prefix}.`));
    if (metadata?.cluster === undefined || !isOwnCluster) {
      throw badRequestError(
        'several clusters use these NATS servers; choose one with new Kvm(connection, { cluster })',
      );
    }
    this.name = metadata.cluster;
    return this.name;
  }

  /** `kvctlCommand` is the equivalent kvctl command, for the error message if NATS denies the request. */
  private async requestJson<Result>(
    subject: string,
    request: ManagerRequest | undefined,
    kvctlCommand: string,
    timeoutMs = this.timeoutMs ?? defaultTimeoutMs,
  ): Promise<Result> {
    const isQuery = request === undefined || request.op === 'map';
    const payload = request === undefined ? '' : JSON.stringify(request);
    const { connection, carrier } = this.requester;
    const send = (timeout: number) => connection.request(subject, payload, { timeout });
    const responsePromise = carrier.send(send, timeoutMs, isQuery);
    const { data } = await responsePromise.catch((error: unknown) => {
      throw isDenied(error)
        ? badRequestError(`this call requires an administrator's login; an administrator can run: ${kvctlCommand}`)
        : withTimeoutCause(error, subject, isQuery ? 'no' : 'unknown');
    });
    const fullPayload = isQuery && isPart(toBuffer(data)) ? await this.requestMultipart(subject, payload) : undefined;
    const response = JSON.parse(textOf(fullPayload ?? data)) as Result & { readonly error?: object };
    if (response.error !== undefined) throw errorOf(response.error);
    return response;
  }

  /**
   * Repeats a query whose response is larger than a message, since `request` yields only the first part.
   * Returns undefined if the connection cannot read several responses.
   */
  private async requestMultipart(subject: string, payload: string): Promise<Buffer | undefined> {
    const connection = this.requester.connection as Partial<RequestManyConnection>;
    if (connection.requestMany === undefined) return undefined;
    const maxWait = this.timeoutMs ?? defaultTimeoutMs;
    const joiner = new PartJoiner();
    for await (const { data } of await connection.requestMany(subject, payload, { maxWait })) {
      const fullPayload = joiner.accept(toBuffer(data));
      if (fullPayload !== undefined) return fullPayload;
    }
    throw errorOf({
      code: 'TIMEOUT',
      message: `parts of the response on ${subject} did not arrive within ${maxWait} ms; retry, or raise the timeout`,
      happened: 'no',
    });
  }

  /** The manager's map, which has every confirmed change. While no manager responds, it is a node's copy. */
  private async fetchMap(
    kvctlCommand = 'kvctl bucket ls',
  ): Promise<MapResponse & { readonly isManagerSilent?: boolean }> {
    const cluster = await this.resolveClusterName();
    const waitMs = Math.min(maxManagerWaitMs, this.timeoutMs ?? defaultTimeoutMs);
    try {
      return await this.requestJson<MapResponse>(managerSubject(cluster), { op: 'map' }, kvctlCommand, waitMs);
    } catch (error) {
      const { map } = await this.requestJson<MapResponse>(mapSubject(cluster), undefined, kvctlCommand);
      // A login that may not ask the manager has to believe the node.
      return { map, isManagerSilent: !isStoreError(error, 'BAD_REQUEST') };
    }
  }

  async fetchReplicationFactor(kvctlCommand: string): Promise<number> {
    return (await this.fetchMap(kvctlCommand)).map.replication;
  }

  /** The statuses of all buckets except leaderless ones. */
  async statuses(): Promise<KvStatus[]> {
    const { map } = await this.fetchMap();
    const buckets = map.buckets.filter(({ isRemoved, merging }) => !isRemoved && merging === undefined);
    const statuses: KvStatus[] = [];
    // One at a time: a node admits only a few counts at once, and answers BUSY to the rest.
    for (const bucket of buckets)
      statuses.push(statusOf({ bucket, replication: map.replication }, await this.totalsOf(bucket)));
    return statuses;
  }

  /** The result is empty if the login may not watch the whole bucket. */
  describeAsWatcher(name: string): Promise<Partial<SourceDescription>> {
    const request = { operation: 'watch', bucket: name, key: '>', timeoutMs: this.timeoutMs };
    return this.requester.request({ ...request, options: { 'Kv-Describe': true } }).then(
      ({ data }) => JSON.parse(textOf(data)).description,
      (error: unknown) => {
        if (isDenied(error)) return {};
        throw error;
      },
    );
  }

  /** Asks as a watcher of the bucket, and otherwise for the cluster map. */
  async describe(name: string): Promise<DescribedBucket> {
    let { bucket, replication } = await this.describeAsWatcher(name);
    if (replication === undefined) {
      const { map, isManagerSilent } = await this.fetchMap();
      bucket = map.buckets.find((candidate) => candidate.name === name && !candidate.isRemoved);
      replication = map.replication;
      if (bucket === undefined && isManagerSilent) {
        throw errorOf({
          code: 'NO_LEADER',
          message: `cannot tell whether bucket ${name} exists: a node knows of none, and no manager responds to confirm that. Check the name; \`kvctl status\` shows which nodes are missing`,
        });
      }
    }
    if (bucket === undefined) throw errorOf({ code: 'NOT_FOUND', message: `bucket ${name} not found` });
    return { bucket, replication };
  }

  async statusOf(name: string): Promise<KvStatus> {
    const described = await this.describe(name);
    return statusOf(described, await this.totalsOf(described.bucket));
  }

  private async totalsOf({ name: bucket, ordered }: MapBucket): Promise<KvBucketTotals> {
    const target = { bucket, key: '>', timeoutMs: this.timeoutMs };
    if (ordered !== true) {
      const { data, headers } = await this.requester.request({
        operation: 'count',
        ...target,
        options: { [sizesHeader]: true },
      });
      return { values: Number(textOf(data)), size: Number(headers.get(bytesHeader)) };
    }
    const options = { [versionsHeader]: 'outline', [updatesOnlyHeader]: true };
    const { data } = await this.requester.request({ operation: 'watch', ...target, options });
    const { sequence } = JSON.parse(textOf(data)) as KvWatchPage;
    if (sequence === undefined)
      throw errorOf({ code: 'BUSY', message: `bucket ${bucket} has just been replaced; try again` });
    return { values: sequence.versions, size: sequence.bytes };
  }

  async runCommand(request: KvBucketCommand, kvctlCommand: string): Promise<void> {
    await this.requestJson<ManagerAnswer>(managerSubject(await this.resolveClusterName()), request, kvctlCommand);
  }
}
