/**
 * Sends one seed's calls to a bucket of real JetStream and to a candidate, and reports the first difference.
 *
 * Calls are made one at a time, and all watches catch up before the next one. JetStream delivers only what the history
 * still holds when the consumer gets to it, so a watcher that lags sees different events from run to run.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Kvm } from '@nats-io/kv';
import { seededRandom } from '../../../src/base/index.js';
import { ComparedBucket, type ComparedWatch } from './bucket.js';
import { CallSource, type DrawnKvCall, type DrawnWatchOptions, isWrite } from './calls.js';
import type { ComparedServer } from './servers.js';

/** Ends the wait for an event that never comes. It is no limit on speed. */
const maxWaitMs = 30_000;

export type ComparisonRun = {
  readonly seed: number;
  readonly calls: number;
  /** By default the client creates a bucket named after the seed. */
  readonly bucket?: string;
};

const toJson = (value: unknown): string => JSON.stringify(value);

export const formatDifference = (description: string, real: unknown, candidate: unknown): string =>
  `${description}\n  JetStream: ${toJson(real)}\n  candidate: ${toJson(candidate)}`;

const isError = (result: unknown): boolean => typeof result === 'object' && result !== null && 'error' in result;

/**
 * nats-server 2.9 miscounts the pending messages of a consumer that has a wildcard filter and starts between two versions of
 * a key (`filteredPendingLocked` in its filestore.go). It delivers the right messages.
 */
const isMiscountedBefore210 = ({ key, resumeFromRevision }: DrawnWatchOptions): boolean =>
  resumeFromRevision > 0 && /[*>]/.test(String(key));

/** The client derives an event's `delta`, and whether it is an update, from the pending count. */
const withoutPendingCount = (event: unknown): unknown =>
  typeof event === 'string' ? event.replace(/ delta \d+| (?:initial|update)$/g, '') : event;

async function hasCaughtUp(watch: ComparedWatch): Promise<boolean> {
  if (!watch.options.ignoreDeletes) return watch.events.length >= watch.expectedMessages;
  // The client drops the deletes, so only the server knows whether it has sent them.
  const info = await watch.consumer.info().catch(() => undefined);
  return info !== undefined && info.delivered.consumer_seq >= watch.expectedMessages;
}

/** Waits until both watches have all that is due, or until they differ. */
async function compareWatches(id: number, real: ComparedWatch, candidate: ComparedWatch): Promise<string | undefined> {
  const compared = real.isMiscounted ? withoutPendingCount : (event: unknown) => event;
  const deadlineMs = performance.now() + maxWaitMs;
  for (;;) {
    const areCaughtUp = (await hasCaughtUp(real)) && (await hasCaughtUp(candidate));
    const commonLength = Math.min(real.events.length, candidate.events.length);
    const at = real.events
      .slice(0, commonLength)
      .findIndex((event, index) => compared(event) !== compared(candidate.events[index]));
    const report = (description: string, from: number) =>
      formatDifference(
        `watch ${id} ${description}, from event ${from + 1}`,
        real.events.slice(from),
        candidate.events.slice(from),
      );
    if (at >= 0) return report('differs', at);
    if (real.hasEnded || candidate.hasEnded) return report('has ended', commonLength);
    if (candidate.events.length > candidate.expectedMessages) return report('has too many events', commonLength);
    if (areCaughtUp && real.events.length === candidate.events.length) return undefined;
    if (performance.now() > deadlineMs) return report(`never got all ${real.expectedMessages} messages`, commonLength);
    await sleep(1);
  }
}

class BucketComparison {
  readonly trace: string[] = [];

  constructor(
    private readonly source: CallSource,
    private readonly real: ComparedBucket,
    private readonly candidate: ComparedBucket,
    private readonly isRealBefore210: boolean,
  ) {}

  /**
   * Replaces JetStream's count of a new watch's initial entries by the candidate's, where JetStream's is unreliable.
   * Both servers must then deliver that many.
   */
  private excusesCount(call: DrawnKvCall): boolean {
    if (call.type !== 'watch' || !this.isRealBefore210 || !isMiscountedBefore210(call.options)) return false;
    const [real, candidate] = [this.real.watches.get(call.id), this.candidate.watches.get(call.id)];
    if (real === undefined || candidate === undefined) return false;
    real.isMiscounted = true;
    real.expectedMessages = candidate.expectedMessages;
    return true;
  }

  async step(call: DrawnKvCall): Promise<string | undefined> {
    const real = this.real;
    const candidate = this.candidate;
    const [expected, observed] = await Promise.all([real.resultOf(call), candidate.resultOf(call)]);
    this.trace.push(`${this.trace.length + 1}. ${toJson(call)} -> ${toJson(expected).slice(0, 160)}`);
    if (!this.excusesCount(call) && !isDeepStrictEqual(expected, observed))
      return `${formatDifference(`the answers to ${toJson(call)} differ`, expected, observed)} ${candidate.lastError}`;
    // Two equal timeouts, or a call that the client itself refuses, would otherwise count as agreement.
    if (isError(expected) && !(isWrite(call) && 'status' in (expected as object)))
      return `${toJson(call)} failed on both sides: ${real.lastError}`;
    if (isWrite(call) && !isError(expected)) {
      for (const tracker of [this.source, real, candidate]) tracker.recordWrite(call.key);
    }
    for (const [id, watch] of real.watches) {
      const observed = await compareWatches(id, watch, candidate.watches.get(id) as ComparedWatch);
      if (observed !== undefined) return observed;
    }
    return undefined;
  }

  async run(calls: number): Promise<string | undefined> {
    let problem: string | undefined;
    for (let callCount = 0; callCount < calls && problem === undefined; callCount++)
      problem = await this.step(this.source.next());
    for (const call of this.source.finalCalls()) problem ??= await this.step(call);
    return problem;
  }
}

/** Returns nothing if all answers and events agree, and otherwise a report with the seed and all calls. */
export async function compareWithJetStream(
  real: ComparedServer,
  candidate: ComparedServer,
  run: ComparisonRun,
): Promise<string | undefined> {
  const { seed, bucket = `seed-${seed}` } = run;
  const isBefore210 = real.isBefore210 || candidate.isBefore210;
  const source = new CallSource(seededRandom(seed), { isBefore210 });
  const name = `KV_${bucket}`;
  const open = async ({ manager }: ComparedServer) =>
    new ComparedBucket(await new Kvm(manager.jetstream()).create(bucket, { ...source.settings }), { manager, name });
  const buckets = await Promise.all([open(real), open(candidate)]);
  const comparison = new BucketComparison(source, ...buckets, real.isBefore210);
  const problem = await comparison.run(run.calls);
  for (const comparedBucket of buckets) comparedBucket.stopWatches();
  await Promise.all([real, candidate].map(({ manager }) => manager.streams.delete(name)));
  if (problem === undefined) return undefined;
  const heading = `TEST_SEED=${seed}, bucket ${toJson(source.settings)}`;
  return [heading, ...comparison.trace, `seed ${seed}, after call ${comparison.trace.length}: ${problem}`].join('\n');
}
