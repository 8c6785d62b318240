/**
 * A steady stream of plain puts, plain gets and JetStream puts, which enter at each nats-server in turn. Nothing is
 * retried. It is an open loop, because a closed one would send nothing while a shard has no leader.
 *
 * Invariant: every write has its own key, so a lost write is not masked by the next.
 */
import { emptyBytes } from '../../../../src/base/index.js';
import type { RingraftClient } from '../../../../src/client/core/index.js';
import { type BusMessage, connectNats } from '../../../../src/protocol/transport/index.js';
import { BrokerRequester } from '../../benchmarks/jetstream/broker-requester.js';
import { PeerError } from '../../benchmarks/peer.js';
import { bucket } from '../runner/program.js';

export const orderedBucket = 'ordered';
export const requestKinds = ['plain put', 'plain get', 'JetStream put'] as const;
export type RequestKind = (typeof requestKinds)[number];

/** Longer than a node works on a request, so that a request without a response was lost. */
const responseTimeoutMs = 6000;
const keysPerRead = 1000;

export type ProbedRequest = {
  readonly kind: RequestKind;
  /** The position of the key's shard in the map. Always 0 in the ordered bucket, which has one shard. */
  readonly shard: number;
  readonly key: string;
  readonly sentMs: number;
  /** Infinite until the request has ended. */
  endedMs: number;
  error: string | undefined;
};

export const hasSucceeded = ({ endedMs, error }: ProbedRequest): boolean =>
  Number.isFinite(endedMs) && error === undefined;

export function errorIn(kind: RequestKind, { headers, payload }: BusMessage): string | undefined {
  if (kind !== 'JetStream put') return headers?.['Nats-Service-Error']?.split(':', 1)[0];
  const { error } = JSON.parse(payload.toString()) as { error?: { code: number; description: string } };
  return error && (/\b[A-Z_]{4,}\b/.exec(error.description)?.[0] ?? `status ${error.code}`);
}

export function failureOf(error: unknown): string {
  if (!(error instanceof PeerError)) throw error;
  return error.code === 'TIMEOUT' ? 'NO_RESPONSE' : error.code;
}

export class RequestProbe {
  /** In the order of sending. */
  readonly requests: ProbedRequest[] = [];
  private readonly inFlight = new Set<Promise<void>>();
  private readonly timer: NodeJS.Timeout;
  private round = 0;

  private constructor(
    private readonly servers: readonly BrokerRequester[],
    private readonly tags: readonly string[],
    intervalMs: number,
  ) {
    this.timer = setInterval(() => this.sendRound(), intervalMs);
  }

  /** `tags` has a key prefix for each shard, which must also exist as a key. */
  static async start(urls: readonly string[], tags: readonly string[], intervalMs: number): Promise<RequestProbe> {
    const buses = await Promise.all(urls.map((url) => connectNats({ servers: [url], name: 'probe' }, ['client'])));
    return new RequestProbe(
      buses.map((bus) => new BrokerRequester(bus, responseTimeoutMs)),
      tags,
      intervalMs,
    );
  }

  private sendRound(): void {
    const round = this.round++;
    const shard = round % this.tags.length;
    const tag = this.tags[shard] as string;
    this.send('plain put', shard, `kv.put.${bucket}`, `${tag}${round}`);
    this.send('plain get', shard, `kv.get.${bucket}`, tag);
    this.send('JetStream put', 0, `$KV.${orderedBucket}`, `k${round}`);
  }

  private send(kind: RequestKind, shard: number, subjectPrefix: string, key: string): void {
    const request: ProbedRequest = { kind, shard, key, sentMs: performance.now(), endedMs: Infinity, error: undefined };
    this.requests.push(request);
    const completion = (this.servers[this.round % this.servers.length] as BrokerRequester)
      .request(`${subjectPrefix}.${key}`, kind === 'plain get' ? emptyBytes : Buffer.from(key))
      .then((response) => errorIn(kind, response), failureOf)
      .then((error) => {
        request.error = error;
        request.endedMs = performance.now();
        this.inFlight.delete(completion);
      });
    this.inFlight.add(completion);
  }

  /** The time from `sinceMs` until each shard had served a request that was sent after it. Infinite if one has not yet. */
  recoveryMs(kind: RequestKind, sinceMs: number): number {
    const servedMs = (kind === 'JetStream put' ? [0] : this.tags).map(() => Infinity);
    for (const request of this.requests.slice(this.requests.findLastIndex(({ sentMs }) => sentMs < sinceMs) + 1)) {
      if (request.kind !== kind || !hasSucceeded(request)) continue;
      servedMs[request.shard] = Math.min(servedMs[request.shard] as number, request.endedMs);
    }
    return Math.max(...servedMs) - sinceMs;
  }

  /** Resolves when every request has ended. */
  async stop(): Promise<void> {
    clearInterval(this.timer);
    await Promise.all(this.inFlight);
    await Promise.all(this.servers.map((server) => server.close()));
  }

  /** Returns the keys of the acknowledged writes that do not read back. */
  async lostKeys(client: RingraftClient): Promise<readonly string[]> {
    const lostKeys: string[] = [];
    for (const [kind, name] of Object.entries({ 'plain put': bucket, 'JetStream put': orderedBucket })) {
      const writtenKeys = this.requests
        .filter((request) => request.kind === kind && hasSucceeded(request))
        .map(({ key }) => key);
      while (writtenKeys.length > 0) {
        const keys = writtenKeys.splice(0, keysPerRead);
        for (const [index, outcome] of (await client.getMany(name, keys)).entries()) {
          if (!outcome.ok) throw outcome.error;
          if (outcome.result?.value.toString() !== keys[index]) lostKeys.push(keys[index] as string);
        }
      }
    }
    return lostKeys;
  }
}
