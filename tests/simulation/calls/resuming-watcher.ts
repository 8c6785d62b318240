/** Keeps a copy of the hot keys from a watch that it ends at any moment, and resumes from the token of the last event. */
import type { Bucket } from '../../../src/client/sdk/bucket.js';
import { Violation } from '../checkers/raft-checks.js';
import { type CallsContext, watchedPrefix } from './context.js';
import type { KeyCalls } from './key-calls.js';

/** These keys are written and deleted once, so that no later write hides a missed delete. */
export const itemPrefix = `${watchedPrefix}-item`;

/** Describes how a copy of the watched keys differs from the bucket. */
export function describeDifference(
  { ledger }: CallsContext,
  bucket: string,
  copiedValueOf: (key: string) => string | undefined,
): string | undefined {
  const oracle = ledger.oracleOf(bucket);
  const key = [...oracle.keys.keys()].find(
    (candidate) =>
      candidate.startsWith(watchedPrefix) && copiedValueOf(candidate) !== oracle.newestVersion(candidate).value,
  );
  return (
    key &&
    `a copy has ${copiedValueOf(key)?.slice(0, 60)} for ${key} in ${bucket}, not ${oracle.newestVersion(key).value?.slice(0, 60)}`
  );
}

export class ResumingWatcher {
  private readonly localCopy = new Map<string, string>();
  private since: string | undefined;

  constructor(
    private readonly context: CallsContext,
    private readonly bucket: Bucket<string>,
  ) {}

  private async follow(signal: AbortSignal, maxEvents = Number.POSITIVE_INFINITY): Promise<void> {
    const { bucket, localCopy, context } = this;
    const watch = bucket.watch({ prefix: watchedPrefix, since: this.since, signal });
    let eventCount = 0;
    for await (const event of watch) {
      if (event.type === 'reset') localCopy.clear();
      else if (event.type === 'put') {
        const versions = context.ledger.oracleOf(bucket.name).versionsOf(event.key);
        if (!versions.some(({ value, revision }) => value === event.value && revision === event.revision))
          throw new Violation('watch', `${JSON.stringify(event)} was never written`);
        localCopy.set(event.key, event.value);
      } else if (event.type !== 'caughtUp') localCopy.delete(event.key);
      this.since = watch.since;
      if (++eventCount >= maxEvents) break;
    }
  }

  async stopAndResume(calls: KeyCalls): Promise<void> {
    const { context, bucket } = this;
    const { world } = context;
    for (let remainingRounds = world.between(1, 4); remainingRounds > 0; remainingRounds--) {
      await this.follow(context.signalAbortedSoon(), world.pick([1, 2, 5, 100])).catch((error: unknown) =>
        context.assertExplained('a watch', error),
      );
      const key = [...this.localCopy.keys()].findLast((candidate) => candidate.startsWith(itemPrefix));
      if (key !== undefined) await calls.delete({ bucket: bucket.name, key });
    }
  }

  /** Call when the writes and faults have ended. */
  async catchUp(): Promise<void> {
    const stopController = new AbortController();
    this.context.spawn('a watch', this.follow(stopController.signal));
    await this.context.until('watch', 20_000, () =>
      describeDifference(this.context, this.bucket.name, (key) => this.localCopy.get(key)),
    );
    stopController.abort();
  }
}
