/** What a case uses to go past one limit: a bucket of its own, and the checks that every refusal must pass. */
import { createHash } from 'node:crypto';
import type { Test } from 'tap';
import { isRingraftError } from '../../../src/base/index.js';
import type { RequestedBucketSettings } from '../../../src/protocol/wire/index.js';
import { refusalWithoutResend } from '../real-cluster/resent-writes.js';
import {
  hangTimeoutMs,
  type LimitedNode,
  type PlainRequestArgs,
  type PlainResponse,
  type RequestFailure,
} from './node.js';
import type { LimitRow } from './page.js';

export type RealNodeCase = {
  readonly bucket?: RequestedBucketSettings;
  readonly run: (probe: LimitProbe) => Promise<void>;
};
/** Names the test that exceeds the limit, for limits that would take too long to reach on a real node. */
type TestReference = { readonly file: string; readonly title: string };
/** By the first cell of the limit's row. */
export type LimitCases = Readonly<Record<string, RealNodeCase | TestReference>>;

export const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at));

/** Only guards against a hang. */
const maxFloods = 20;

export class LimitProbe {
  constructor(
    readonly t: Test,
    readonly node: LimitedNode,
    readonly row: LimitRow,
    /** Created for this case, and removed after it. */
    readonly bucket: string,
  ) {}

  /** Checks that the row states this figure, and returns it. So the page and the node cannot differ. */
  documented(value: number): number {
    const documentedValues = (this.row.value.match(/\d+(?:,\d{3})*/g) ?? []).map((text) =>
      Number(text.replaceAll(',', '')),
    );
    this.t.ok(documentedValues.includes(value), `the page states ${value}`);
    return value;
  }

  /** The subject of an operation on the case's bucket. */
  subject(operation: string, key?: string): string {
    return `kv.${operation}.${this.bucket}${key === undefined ? '' : `.${key}`}`;
  }

  /** The body of the response. Throws if the request fails. */
  async expectSuccess(...request: PlainRequestArgs): Promise<string> {
    const { body, error } = await this.node.request(...request);
    if (error !== undefined) throw new Error(`${request[0].slice(0, 80)}: ${error.code}: ${error.message}`);
    return body.toString();
  }

  async json<T>(...request: PlainRequestArgs): Promise<T> {
    return JSON.parse(await this.expectSuccess(...request)) as T;
  }

  /** Checks that the request, or the client call, is refused with this code and message, and changes nothing. */
  async expectRefusal(
    code: string,
    message: RegExp,
    attempt: PlainRequestArgs | (() => Promise<unknown>),
  ): Promise<void> {
    const digestBefore = await this.stateDigest();
    const failure = await refusalWithoutResend(async () =>
      typeof attempt === 'function' ? failureOf(attempt) : (await this.node.request(...attempt)).error,
    );
    this.checkRefusal(failure, code, message);
    this.t.equal(await this.stateDigest(), digestBefore, 'the refusal changed nothing');
  }

  checkRefusal(failure: RequestFailure | undefined, code: string, message: RegExp): void {
    this.t.match(failure, { code, message, happened: /^no$/ }, `${code}: ${failure?.message}`);
    this.t.ok(this.row.whenExceeded.includes(`\`${code}\``), `the page names ${code}`);
  }

  /** Checks that every request of a flood succeeded or was refused with BUSY, at least one with this message. */
  checkBusy(responses: readonly PlainResponse[], message: RegExp): void {
    const failures = responses.flatMap(({ error }) => error ?? []);
    const unexpectedFailures = failures.filter(({ code, happened }) => code !== 'BUSY' || happened !== 'no');
    this.t.same(unexpectedFailures.slice(0, 3), [], 'every request is done or BUSY');
    this.t.ok(failures.length < responses.length, `${responses.length - failures.length} of ${responses.length} done`);
    this.checkRefusal(failures.find((failure) => message.test(failure.message)) ?? failures[0], 'BUSY', message);
  }

  /** A node may keep up with a flood that NATS delivers slowly. So it is repeated until each counter of the row has risen. */
  async floodUntilCounted(flood: () => Promise<void>): Promise<void> {
    const metricsBefore = await this.node.metrics();
    const counters = this.row.metrics.filter((name) => name.endsWith('_total'));
    for (let floods = 0; floods < maxFloods; floods++) {
      await flood();
      const metricsAfter = await this.node.metrics();
      if (counters.every((name) => (metricsAfter.get(name) ?? 0) > (metricsBefore.get(name) ?? 0))) return;
    }
  }

  /**
   * Puts `count` new keys at once. Exactly those that were not refused must exist afterwards. Large batches of reads go
   * first and keep the node busy, because it could otherwise complete the puts as fast as it reads them.
   */
  async floodWithPuts(
    count: number,
    value: Buffer,
    extraHeaders: Record<string, string>,
    message: RegExp,
  ): Promise<void> {
    const headers = { ...extraHeaders, 'Kv-Timeout': `${hangTimeoutMs}` };
    const reads = { ops: times(1000, () => ({ op: 'get', key: 'k' })), timeoutMs: hangTimeoutMs };
    const batches = times(100, (): PlainRequestArgs => [this.subject('batch'), reads]);
    const responses: PlainResponse[] = [];
    await this.floodUntilCounted(async () => {
      const puts = times(
        count,
        (at): PlainRequestArgs => [this.subject('put', `${responses.length + at}`), value, headers],
      );
      const allResponses = await Promise.all(await this.node.sendTogether([...batches, ...puts]));
      responses.push(...allResponses.slice(batches.length));
    });
    this.checkBusy(responses, message);
    const writtenKeys = responses.flatMap(({ error }, at) => (error === undefined ? [`${at}`] : []));
    this.t.equal((await this.keys()).join(), writtenKeys.sort().join(), 'only the acknowledged puts were applied');
  }

  async keys(): Promise<string[]> {
    const keys: string[] = [];
    for await (const { key } of this.node.client.scan(this.bucket, { keysOnly: true })) keys.push(key.toString());
    return keys;
  }

  /** A digest of the bucket's keys and of all buckets' settings. */
  private async stateDigest(): Promise<string> {
    const { client } = this.node;
    const hash = createHash('sha256').update(JSON.stringify((await client.map()).map.buckets));
    for await (const { key, revision, value, siblings = [] } of client.scan(this.bucket))
      for (const part of [key, `/${revision}/`, value, ...siblings]) hash.update(part);
    return hash.digest('hex');
  }
}

async function failureOf(call: () => Promise<unknown>): Promise<RequestFailure | undefined> {
  try {
    await call();
    return undefined;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return { code: error.code, message: error.message, happened: error.happened };
  }
}
