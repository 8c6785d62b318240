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
import { errorOf, isDenied, isStoreError, refused } from './errors.js';
import { type Information, type Requester, textOf, usualTimeoutMs } from './requester.js';
import { type DescribedBucket, statusOf, type Totals } from './status.js';
import type { FullStatus, NatsMessage } from './types.js';
import type { Page } from './watch-requests.js';

export type BucketCommand = Extract<ManagerRequest, { readonly op: 'createBucket' | 'removeBucket' }>;

/** The connections of `nats` 2 and 3 have this method. */
type ManyResponses = {
  requestMany(subject: string, payload: string, options: { maxWait: number }): Promise<AsyncIterable<NatsMessage>>;
};

const bytesOf = (data: Uint8Array): Buffer => Buffer.from(data.buffer, data.byteOffset, data.byteLength);

export class Cluster {
  private name: string | undefined;

  /** `name` is needed if several clusters share the NATS servers. */
  constructor(
    private readonly asker: Requester,
    name: string | undefined,
    private readonly timeoutMs?: number,
  ) {
    this.name = name;
  }

  /** The same cluster with the timeout of one bucket. */
  withTimeout(timeoutMs: number | undefined): Cluster {
    return timeoutMs === undefined ? this : new Cluster(this.asker, this.name, timeoutMs);
  }

  private async found(): Promise<string> {
    if (this.name !== undefined) return this.name;
    const { connection, prefix } = this.asker;
    const { data } = await connection.request('$SRV.INFO.ringraft', '', { timeout: this.timeoutMs ?? usualTimeoutMs });
    const { metadata, endpoints = [] } = JSON.parse(textOf(data)) as Information;
    const isThis = endpoints.some(({ subject }) => subject?.startsWith(`${prefix}.`));
    if (metadata?.cluster === undefined || !isThis) {
      throw refused('several clusters use these NATS servers; choose one with new Kvm(connection, { cluster })');
    }
    this.name = metadata.cluster;
    return this.name;
  }

  /** `instead` is the equivalent kvctl command, for the error message if NATS denies the request. */
  private async ask<Answer>(subject: string, request: object | undefined, instead: string): Promise<Answer> {
    const payload = request === undefined ? '' : JSON.stringify(request);
    const { connection, resender } = this.asker;
    const send = (timeout: number) => connection.request(subject, payload, { timeout });
    const asked = resender.send(send, this.timeoutMs ?? usualTimeoutMs, request === undefined);
    const { data } = await asked.catch((error: unknown) => {
      throw isDenied(error)
        ? refused(`this call requires an administrator's login; an administrator can run: ${instead}`)
        : error;
    });
    const whole = request === undefined && isPart(bytesOf(data)) ? await this.askInParts(subject) : undefined;
    const answer = JSON.parse(textOf(whole ?? data)) as Answer & { readonly error?: object };
    if (answer.error !== undefined) throw errorOf(answer.error);
    return answer;
  }

  /**
   * Repeats an empty request whose response is larger than a message, since `request` yields only the first part.
   * Returns undefined if the connection cannot read several responses.
   */
  private async askInParts(subject: string): Promise<Buffer | undefined> {
    const connection = this.asker.connection as Partial<ManyResponses>;
    if (connection.requestMany === undefined) return undefined;
    const maxWait = this.timeoutMs ?? usualTimeoutMs;
    const joiner = new PartJoiner();
    for await (const { data } of await connection.requestMany(subject, '', { maxWait })) {
      const whole = joiner.take(bytesOf(data));
      if (whole !== undefined) return whole;
    }
    throw errorOf({
      code: 'TIMEOUT',
      message: `parts of the response on ${subject} did not arrive within ${maxWait} ms; retry, or raise the timeout`,
      happened: 'no',
    });
  }

  private async map(instead = 'kvctl bucket ls'): Promise<ClusterMap> {
    const { map } = await this.ask<{ readonly map: ClusterMap }>(mapSubject(await this.found()), undefined, instead);
    return map;
  }

  async replication(instead: string): Promise<number> {
    return (await this.map(instead)).replication;
  }

  /** The statuses of all buckets except leaderless ones. */
  async statuses(): Promise<FullStatus[]> {
    const map = await this.map();
    const buckets = map.buckets.filter(({ isRemoved, merging }) => !isRemoved && merging === undefined);
    const statuses: FullStatus[] = [];
    // One at a time: a node admits only a few counts at once, and answers BUSY to the rest.
    for (const bucket of buckets)
      statuses.push(statusOf({ bucket, replication: map.replication }, await this.totalsOf(bucket)));
    return statuses;
  }

  /** Asks as a watcher of the bucket, and otherwise for the cluster map: nodes up to release 0.3 tell a watcher too little. */
  async describe(name: string): Promise<DescribedBucket> {
    const request = { operation: 'watch', bucket: name, key: '>', timeoutMs: this.timeoutMs };
    let { bucket, replication } = await this.asker.ask({ ...request, options: { 'Kv-Describe': true } }).then(
      ({ data }): Partial<SourceDescription> => JSON.parse(textOf(data)).description ?? {},
      (error: unknown): Partial<SourceDescription> => {
        if (isDenied(error) || isStoreError(error, 'BAD_REQUEST')) return {};
        throw error;
      },
    );
    if (replication === undefined) {
      const map = await this.map();
      bucket = map.buckets.find((one) => one.name === name && !one.isRemoved);
      replication = map.replication;
    }
    if (bucket === undefined) throw errorOf({ code: 'NOT_FOUND', message: `bucket ${name} not found` });
    return { bucket, replication };
  }

  async statusOf(name: string): Promise<FullStatus> {
    const described = await this.describe(name);
    return statusOf(described, await this.totalsOf(described.bucket));
  }

  private async totalsOf({ name: bucket, ordered }: MapBucket): Promise<Totals> {
    const asked = { bucket, key: '>', timeoutMs: this.timeoutMs };
    if (ordered !== true) {
      const { data, headers } = await this.asker.ask({
        operation: 'count',
        ...asked,
        options: { [sizesHeader]: true },
      });
      return { values: Number(textOf(data)), size: Number(headers.get(bytesHeader)) };
    }
    const options = { [versionsHeader]: 'outline', [updatesOnlyHeader]: true };
    const { data } = await this.asker.ask({ operation: 'watch', ...asked, options });
    const { sequence } = JSON.parse(textOf(data)) as Page;
    if (sequence === undefined)
      throw errorOf({ code: 'BUSY', message: `bucket ${bucket} has just been replaced; try again` });
    return { values: sequence.versions, size: sequence.bytes };
  }

  async order(request: BucketCommand, instead: string): Promise<void> {
    await this.ask<ManagerAnswer>(managerSubject(await this.found()), request, instead);
  }
}
