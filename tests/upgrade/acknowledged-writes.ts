/** Writes whose results depend on the rules by which a log entry is applied, and a record of what was acknowledged. */

import type { DirectClient } from '../../src/client/direct/index.js';
import { until } from '../support/until.js';

type Stored = { readonly value: string; readonly revision: number } | undefined;

export class AcknowledgedWrites {
  private readonly expected = new Map<string, Stored>();

  constructor(private readonly bucket: string) {}

  get keys(): readonly string[] {
    return [...this.expected.keys()];
  }

  /** Returns the revision. */
  async put(client: DirectClient, key: string, value: string, options: object = {}): Promise<number> {
    const { revision } = await client.put(this.bucket, key, value, options);
    this.expected.set(key, { value, revision });
    return revision;
  }

  /**
   * Deletes and expiries take revisions in some releases and not in others. A replica that applied them by another rule
   * would refuse the compare-and-swaps that follow them.
   */
  async writeEveryKind(client: DirectClient, prefix: string): Promise<void> {
    const { bucket, expected } = this;
    const writeGroup = async (tag: string): Promise<void> => {
      await client.put(bucket, `${tag}/expired`, 'goes', { ttlMs: 100 });
      await until('the key has expired', async () => (await client.get(bucket, `${tag}/expired`)) === undefined);
      await this.put(client, `${tag}/expired`, 'again', { ifAbsent: true });
      await this.put(client, `${tag}/deleted`, 'goes');
      await client.delete(bucket, `${tag}/deleted`);
      expected.set(`${tag}/deleted`, undefined);
      const firstRevision = await this.put(client, `${tag}/swapped`, 'first');
      await this.put(client, `${tag}/swapped`, 'second', { ifRevision: firstRevision });
      const ifRevision = await this.put(client, `${tag}/swapped`, 'third', { ifValue: Buffer.from('second') });
      await client.put(bucket, `${tag}/swapped`, 'refused', { ifRevision: firstRevision }).catch((error) => {
        if (error.code !== 'CONFLICT') throw error;
      });
      await this.put(client, `${tag}/swapped`, 'last', { ifRevision });
      for (const requestId of [`${tag} once`, `${tag} once`]) await client.incr(bucket, `${tag}/sum`, 5, { requestId });
      const { revision } = await client.append(bucket, `${tag}/sum`, '0');
      expected.set(`${tag}/sum`, { value: '50', revision });
    };
    // Each tag is in one shard, and there are enough of them to reach every shard.
    await Promise.all(Array.from({ length: 12 }, (_, at) => writeGroup(`{${prefix}-${at}}`)));
  }

  /** The keys that do not have the value and the revision that were acknowledged. */
  async differences(client: DirectClient): Promise<readonly string[]> {
    const differences = await Promise.all(
      [...this.expected].map(async ([key, expected]) => {
        const entry = await client.get(this.bucket, key);
        const [was, is] = [expected, entry && { value: String(entry.value), revision: entry.revision }].map((stored) =>
          JSON.stringify(stored),
        );
        return was === is ? [] : [`${key} was ${was}, and is ${is}`];
      }),
    );
    return differences.flat();
  }
}
