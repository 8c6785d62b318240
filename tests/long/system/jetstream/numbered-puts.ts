/**
 * One `nats` connection that sends numbered JetStream puts without waiting or retrying, and checks them against the
 * stored history. That history also has the puts that took effect without an acknowledgement.
 */
import { ErrorCode, type NatsConnection, type NatsError } from 'nats';
import type { DirectClient } from '../../../../src/client/direct/index.js';

const history = 64;
export const buckets = [
  { name: 'sharded', id: 1, history },
  { name: 'ordered', id: 2, history, ordered: true },
];

/** Consecutive puts share a key, and the keys recur until their history is full, so near and far swaps both show. */
const runLength = 4;
const keysInUse = 16;
/** Longer than a node works on a write. */
const timeout = 8000;
/**
 * The window of pending puts grows with each response within `targetLatencyMs`, and shrinks with each later one. A slow
 * machine therefore gets fewer puts, instead of a queue in which they time out.
 */
const targetLatencyMs = 200;
const maxWindow = 128;

export type Put = {
  readonly bucket: string;
  readonly key: string;
  readonly number: number;
  /** `ok`, `no responders`, `TIMEOUT`, or the description of the error. */
  outcome?: string;
  revision?: number | undefined;
};

export class NumberedPuts {
  readonly puts: Put[] = [];
  private count = 0;
  private readonly pending = new Set<Put>();
  private window = 1;
  /** The number of the first put of an outage, while that lasts. */
  private outageStart: number | undefined;

  constructor(
    private readonly connection: NatsConnection,
    private readonly subjectPrefix: string,
    private readonly keyPrefix: string,
  ) {}

  /** The puts to a failed receiver get no response, so the window does not apply until a later one succeeds. */
  expectOutage(): void {
    this.outageStart = this.count;
  }

  /** Sends nothing while the window is full. */
  sendRun(): void {
    if (this.outageStart === undefined && this.pending.size >= this.window) return;
    const generation = Math.floor(this.count / (keysInUse * history));
    const key = `${this.keyPrefix}.${generation}.${(this.count / runLength) % keysInUse}`;
    for (let at = 0; at < runLength; at++, this.count++)
      for (const { name } of buckets) void this.send({ bucket: name, key, number: this.count });
  }

  private async send(put: Put): Promise<void> {
    this.puts.push(put);
    this.pending.add(put);
    const sentMs = performance.now();
    try {
      const subject = `${this.subjectPrefix}$KV.${put.bucket}.${put.key}`;
      const response = await this.connection.request(subject, String(put.number), { timeout });
      const { seq, error } = response.json<{ seq?: number; error?: { description: string } }>();
      // An error has the sequence 0, as in JetStream.
      put.revision = error === undefined ? seq : undefined;
      put.outcome = error?.description ?? 'ok';
    } catch (error) {
      const { code } = error as NatsError;
      put.outcome = code === ErrorCode.NoResponders ? 'no responders' : code;
    }
    const change = performance.now() - sentMs < targetLatencyMs ? 1 : -1;
    if (this.pending.delete(put)) this.window = Math.min(Math.max(this.window + change, 1), maxWindow);
    if (put.outcome === 'ok' && this.outageStart !== undefined && put.number >= this.outageStart) {
      this.outageStart = undefined;
      this.pending.clear();
    }
  }

  /** Call it when every put has an outcome. */
  async violations(client: DirectClient): Promise<readonly string[]> {
    const found: string[] = [];
    for (const { name, ordered } of buckets) {
      const puts = this.puts.filter(({ bucket }) => bucket === name);
      const keys = [...new Set(puts.map(({ key }) => key))];
      const histories = await Promise.all(keys.map(async (key) => (await client.history(name, key))?.versions ?? []));
      const revisions = new Map<number, number>();
      for (const versions of ordered === true ? [histories.flat()] : histories) {
        let last = -1;
        for (const { value, revision } of versions.toSorted((one, other) => one.revision - other.revision)) {
          const number = Number(value.toString());
          if (number <= last) found.push(`${name}: ${number} landed after ${last}`);
          revisions.set(number, revision);
          last = number;
        }
      }
      for (const { number, outcome = '', revision } of puts) {
        const isDefinite = /^ok$|no responders|nothing was written|is taking over the JetStream writes/.test(outcome);
        if (isDefinite && revisions.get(number) !== revision)
          found.push(`${name}: ${number} has revision ${revisions.get(number)}, but got "${outcome}" and ${revision}`);
      }
    }
    return found;
  }
}
