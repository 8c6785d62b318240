/**
 * Cluster-level operations: listing, describing, creating and removing buckets. A login for a whole bucket may describe it.
 * The others need an administrator's permissions, unless NATS has no authorization.
 */
import {
  bytesHeader,
  type ClusterMap,
  discoverySubject,
  type ManagerAnswer,
  type ManagerRequest,
  type MapBucket,
  managerSubject,
  mapSubject,
  requestHeaders,
  type SourceDescription,
  sizesHeader,
  updatesOnlyHeader,
  versionsHeader,
  type WatchedSequence,
} from '../../protocol/wire/index.js';
import type { KvClient } from './client.js';
import { badRequestError, errorOf, isStoreError } from './errors.js';
import { type DescribedBucket, type KvBucketTotals, statusOf } from './status.js';
import type { KvStatus } from './types.js';

export type KvBucketCommand = Extract<ManagerRequest, { readonly op: 'createBucket' | 'removeBucket' }>;

/** A node's response to service discovery. */
type ServiceInfo = {
  readonly metadata?: { readonly cluster?: string };
  readonly endpoints?: readonly { readonly subject?: string }[];
};

type MapResponse = { readonly map: ClusterMap };

/** How long a query waits for the manager before it takes a node's copy of the map. */
const maxManagerWaitMs = 1000;

export class KvClusterClient {
  private name: string | undefined;

  /** `name` is needed if several clusters share the NATS servers. */
  constructor(
    readonly client: KvClient,
    name: string | undefined,
    private readonly timeoutMs?: number,
  ) {
    this.name = name;
  }

  /** The same cluster with the timeout of one bucket. */
  withTimeout(timeoutMs: number | undefined): KvClusterClient {
    return timeoutMs === undefined ? this : new KvClusterClient(this.client, this.name, timeoutMs);
  }

  private async resolveClusterName(): Promise<string> {
    if (this.name !== undefined) return this.name;
    const { prefix } = this.client;
    const response = await this.client.requestFromCluster(discoverySubject, '', true, this.timeoutMs);
    const { metadata, endpoints = [] } = JSON.parse(response.toString()) as ServiceInfo;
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
    timeoutMs = this.timeoutMs,
  ): Promise<Result> {
    const isQuery = request === undefined || request.op === 'map';
    const body = request === undefined ? '' : JSON.stringify(request);
    const payload = await this.client.requestFromCluster(subject, body, isQuery, timeoutMs).catch((error: unknown) => {
      if (!isStoreError(error, 'DENIED')) throw error;
      throw badRequestError(`this call requires an administrator's login; an administrator can run: ${kvctlCommand}`);
    });
    const response = JSON.parse(payload.toString()) as Result & { readonly error?: object };
    if (response.error !== undefined) throw errorOf(response.error);
    return response;
  }

  /** The manager's map, which has every confirmed change. While no manager responds, it is a node's copy. */
  private async fetchMap(
    kvctlCommand = 'kvctl bucket ls',
  ): Promise<MapResponse & { readonly isManagerSilent?: boolean }> {
    const cluster = await this.resolveClusterName();
    const waitMs = Math.min(maxManagerWaitMs, this.timeoutMs ?? maxManagerWaitMs);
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
    const headers = { [requestHeaders.describe]: 'true' };
    return this.client.request(name, { operation: 'watch', key: '>', headers }, this.timeoutMs).then(
      ({ payload }) => JSON.parse(payload.toString()).description,
      (error: unknown) => {
        if (isStoreError(error, 'DENIED')) return {};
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
    const { client, timeoutMs } = this;
    if (ordered !== true) {
      const count = await client.request(
        bucket,
        { operation: 'count', key: '>', headers: { [sizesHeader]: 'true' } },
        timeoutMs,
      );
      return { values: Number(count.payload.toString()), size: Number(count.headers?.[bytesHeader]) };
    }
    const headers = { [versionsHeader]: 'outline', [updatesOnlyHeader]: 'true' };
    const { payload } = await client.request(bucket, { operation: 'watch', key: '>', headers }, timeoutMs);
    const { sequence } = JSON.parse(payload.toString()) as { readonly sequence?: WatchedSequence };
    if (sequence === undefined)
      throw errorOf({ code: 'BUSY', message: `bucket ${bucket} has just been replaced; try again` });
    return { values: sequence.versions, size: sequence.bytes };
  }

  async runCommand(request: KvBucketCommand, kvctlCommand: string): Promise<void> {
    await this.requestJson<ManagerAnswer>(managerSubject(await this.resolveClusterName()), request, kvctlCommand);
  }
}
