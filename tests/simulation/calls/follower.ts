/** Keeps a copy of the hot keys from a watch that it ends at any moment, and resumes from the token of the last event. */
import type { Bucket } from '../../../src/client/sdk/bucket.js';
import { Violation } from '../checks.js';
import { type Context, watchedPrefix } from './context.js';
import type { KeyCalls } from './key-calls.js';

/** These keys are written and deleted once, so that no later write hides a missed delete. */
export const itemPrefix = `${watchedPrefix}-item`;

/** Describes how a copy of the watched keys differs from the bucket. */
export function differenceOf(
  { ledger }: Context,
  bucket: string,
  copied: (key: string) => string | undefined,
): string | undefined {
  const truth = ledger.truthOf(bucket);
  const key = [...truth.keys.keys()].find(
    (one) => one.startsWith(watchedPrefix) && copied(one) !== truth.newest(one).value,
  );
  return (
    key &&
    `a copy has ${copied(key)?.slice(0, 60)} for ${key} in ${bucket}, not ${truth.newest(key).value?.slice(0, 60)}`
  );
}

export class Follower {
  private readonly copy = new Map<string, string>();
  private since: string | undefined;

  constructor(
    private readonly context: Context,
    private readonly bucket: Bucket<string>,
  ) {}

  private async follow(signal: AbortSignal, maxEvents = Number.POSITIVE_INFINITY): Promise<void> {
    const { bucket, copy, context } = this;
    const watch = bucket.watch({ prefix: watchedPrefix, since: this.since, signal });
    let events = 0;
    for await (const event of watch) {
      if (event.type === 'reset') copy.clear();
      else if (event.type === 'put') {
        const versions = context.ledger.truthOf(bucket.name).versionsOf(event.key);
        if (!versions.some(({ value, revision }) => value === event.value && revision === event.revision))
          throw new Violation('watch', `${JSON.stringify(event)} was never written`);
        copy.set(event.key, event.value);
      } else if (event.type !== 'caughtUp') copy.delete(event.key);
      this.since = watch.since;
      if (++events >= maxEvents) break;
    }
  }

  async stopAndResume(calls: KeyCalls): Promise<void> {
    const { context, bucket } = this;
    const { world } = context;
    for (let rounds = world.between(1, 4); rounds > 0; rounds--) {
      await this.follow(context.abortedSoon(), world.pick([1, 2, 5, 100])).catch((error: unknown) =>
        context.excuse('a watch', error),
      );
      const key = [...this.copy.keys()].findLast((one) => one.startsWith(itemPrefix));
      if (key !== undefined) await calls.delete({ bucket: bucket.name, key });
    }
  }

  /** Call when the writes and faults have ended. */
  async catchUp(): Promise<void> {
    const ending = new AbortController();
    this.context.spawn('a watch', this.follow(ending.signal));
    await this.context.until('watch', 20_000, () =>
      differenceOf(this.context, this.bucket.name, (key) => this.copy.get(key)),
    );
    ending.abort();
  }
}
