/**
 * The APIs through which programs use a cluster: the TypeScript client, plain NATS requests and kvctl. They share one
 * interface here, so that one load and one set of checks fit them all. An operation that fails throws.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, headers, type MsgHdrs, type NatsConnection } from 'nats';
import type { DirectClient } from '../../src/client/direct/index.js';
import type { TestCluster } from '../support/cluster.js';
import { runKvctl } from './programs.js';
import { type Build, importModule } from './releases.js';

/** Operations may be slow while nodes are replaced, on a machine that does other things as well; they may not fail. */
export const operationTimeoutMs = 120_000;

/** The timeout after which a plain request is resent. */
const responseTimeoutMs = 20_000;
const retryPauseMs = 50;

export type LoadDoor = {
  readonly name: string;
  /** Workers that write and read keys at the same time. */
  readonly writers: number;
  /** The pause after each operation, which keeps the load steady instead of saturating the machine. */
  readonly pauseMs: number;
  put(key: string, value: string): Promise<void>;
  get(key: string): Promise<string | undefined>;
  /** With a request id the increment happens once. Without one it has the API's guarantee for a single call. */
  incr(key: string, requestId?: string): Promise<number>;
  close(): Promise<void>;
};

export const loadBucket = 'load';

/**
 * The client stays connected throughout, so its sessions are in the shards' state before the first node is replaced.
 */
export async function connectTo(url: string, build: Build): Promise<DirectClient> {
  const { connectNats } = await importModule(build, 'transport');
  const { connectClient } = await importModule(build, 'client');
  const bus = await connectNats({ servers: [url], name: `${build.name} client` }, ['client']);
  const client = await connectClient(bus, { cluster: 'test', timeoutMs: operationTimeoutMs, ownsBus: true });
  // The client of a release up to 0.6 has the methods of `admin` itself.
  client.admin ??= client;
  return client;
}

export async function clientDoor(url: string, build: Build): Promise<LoadDoor> {
  const client = await connectTo(url, build);
  return {
    name: `${build.name}-client`,
    writers: 1,
    pauseMs: 100,
    put: async (key, value) => void (await client.put(loadBucket, key, value)),
    get: async (key) => (await client.get(loadBucket, key))?.value.toString(),
    incr: async (key, requestId) =>
      (await client.incr(loadBucket, key, 1, requestId === undefined ? {} : { requestId })).value,
    close: () => client.close(),
  };
}

/** Statuses that mean "retry" (docs/errors.md). */
const retryableStatuses = ['429', '503', '504'];

/**
 * Plain requests on the keys of one bucket, as docs/api.md describes them. A request is resent, a write with the same
 * request id, if the response is retryable or if there is none (NATS delivers at most once, and a node that stops drops
 * the requests in flight to it). Any other refusal is thrown, and without `retries` every one.
 */
export class Requester {
  /** The number of retries, by reason. */
  readonly retryCounts: Record<string, number> = {};

  constructor(
    private readonly connection: NatsConnection,
    private readonly bucket: string,
    private readonly shouldRetry = true,
  ) {}

  async request(operation: string, key: string, body = '', requestId?: string): Promise<string> {
    const requestHeaders = headers();
    requestHeaders.set('Kv-Timeout', String(responseTimeoutMs - 1000));
    if (requestId !== undefined) requestHeaders.set('Kv-Request-Id', requestId);
    const subject = `kv.${operation}.${this.bucket}.${key}`;
    const deadlineMs = performance.now() + operationTimeoutMs;
    for (;;) {
      const { text, reason, isRetryable } = await this.attempt(subject, body, requestHeaders);
      if (reason === undefined) return text;
      if (!this.shouldRetry || !isRetryable || performance.now() > deadlineMs) throw new Error(reason);
      const name = reason.split(':', 1)[0] as string;
      this.retryCounts[name] = (this.retryCounts[name] ?? 0) + 1;
      await sleep(retryPauseMs);
    }
  }

  private async attempt(subject: string, body: string, requestHeaders: MsgHdrs): Promise<PlainRequestAttempt> {
    try {
      const response = await this.connection.request(subject, body, {
        timeout: responseTimeoutMs,
        headers: requestHeaders,
      });
      const status = response.headers?.get('Nats-Service-Error-Code') ?? '';
      const reason = status === '' ? undefined : response.headers?.get('Nats-Service-Error');
      return { text: Buffer.from(response.data).toString(), reason, isRetryable: retryableStatuses.includes(status) };
    } catch (error) {
      const { code } = error as { code?: string };
      return { text: '', reason: code === 'TIMEOUT' ? 'no answer' : String(error), isRetryable: code === 'TIMEOUT' };
    }
  }
}

type PlainRequestAttempt = {
  readonly text: string;
  readonly reason: string | undefined;
  readonly isRetryable: boolean;
};

export async function requestDoor(url: string, { retries: shouldRetry = true } = {}): Promise<LoadDoor> {
  const connection = await connect({ servers: [url], name: 'plain requests' });
  const requester = new Requester(connection, loadBucket, shouldRetry);
  return {
    name: 'requests',
    // More writers make it likely that a request is in flight during a hand-over.
    writers: shouldRetry ? 1 : 4,
    pauseMs: 100,
    put: async (key, value) => void (await requester.request('put', key, value, randomUUID())),
    get: (key) => requester.request('get', key),
    incr: async (key, requestId = randomUUID()) => Number(await requester.request('incr', key, '', requestId)),
    close: () => connection.close(),
  };
}

export function kvctlDoor(cluster: TestCluster, build: Build): LoadDoor {
  const run = async (...args: string[]): Promise<string> => {
    const commonArgs = ['-t', `${operationTimeoutMs}ms`];
    const { code, stdout, stderr } = await runKvctl(build, cluster, [...commonArgs, '-b', loadBucket, ...args]);
    if (code !== 0) throw new Error(`exit code ${code}: ${stderr}`);
    return stdout.toString().trimEnd();
  };
  return {
    name: `${build.name}-kvctl`,
    // Each operation opens a connection.
    writers: 1,
    pauseMs: 2000,
    put: async (key, value) => void (await run('put', key, value)),
    get: (key) => run('get', key),
    incr: async (key, requestId) =>
      Number(await run('incr', key, ...(requestId === undefined ? [] : ['--request-id', requestId]))),
    close: async () => {},
  };
}
