/**
 * A JetStream client that does not wait for its writes. `write-load.ts` checks each put alone. This file checks that none
 * takes effect after a later one: in the whole of an ordered bucket, and in each key of a sharded bucket.
 */
import { allowsOneReceiver } from '../../../src/protocol/wire/index.js';
import { Violation } from '../checks.js';
import { JetStreamClient } from './jetstream-client.js';
import { expected, type Program } from './program.js';
import { Call } from './reads.js';
import type { Run } from './run.js';
import { describe, type Version } from './truth.js';
import type { WriteLoad } from './write-load.js';

/** Other workloads write these keys too. */
const keys = ['hot-1', 'kept-1', 'kept-2'];
/** No order is promised for this long after the cluster has reached the level, as a new one has just done. */
const transitionMs = 2000;

export class OrderLoad {
  unanswered = 0;
  private readonly client: JetStreamClient;
  /** The position in the order of sending of each value whose order is promised. */
  private readonly positions = new Map<string | undefined, number>();
  private promisedFromMs = Number.POSITIVE_INFINITY;

  constructor(
    private readonly run: Run,
    private readonly program: Program,
    private readonly writes: WriteLoad,
  ) {
    this.client = new JetStreamClient(program);
  }

  sendBurst(bucket: string): void {
    const { run, program, positions } = this;
    const { site } = program;
    const maps = site.cluster.nodes.flatMap(({ host }) => host?.maps.current ?? []);
    if (![site.cluster.map, ...maps].every(allowsOneReceiver)) this.promisedFromMs = Number.POSITIVE_INFINITY;
    else this.promisedFromMs = Math.min(this.promisedFromMs, run.world.nowMs + transitionMs);
    for (let left = program.between(1, 6); left > 0; left--) {
      const isUnique = run.has('unique') && program.between(0, 5) === 0;
      const value = run.newValue(isUnique ? { email: `order-${run.issuedMs.size}` } : {});
      if (run.world.nowMs >= this.promisedFromMs) positions.set(value, positions.size);
      this.put(bucket, value).catch((error: unknown) => run.world.fail(error));
    }
  }

  private async put(bucket: string, value: string): Promise<void> {
    const { program } = this;
    const options = program.pick([{}, {}, { requestId: `order-${this.run.issuedMs.size}` }]);
    const call = new Call(program.site, bucket, program.name);
    this.unanswered++;
    await this.writes.put(program, call, program.pick(keys), value, options, this.client).catch(expected);
    this.unanswered--;
  }

  judgeAtRest(): void {
    for (const truth of this.program.site.timelines.flatMap(({ buckets }) => [...buckets.values()])) {
      const { name, ordered } = truth.settings.at(-1) ?? {};
      for (const chain of ordered === true ? [keys] : keys.map((key) => [key]))
        this.judge(
          `${chain} in ${name}`,
          chain.flatMap((key) => truth.versionsOf(key)),
        );
    }
  }

  private judge(where: string, versions: readonly Version[]): void {
    let last: { readonly version: Version; readonly position: number } | undefined;
    for (const version of versions.toSorted((one, other) => one.revision - other.revision)) {
      const position = this.positions.get(version.value);
      if (position === undefined || version.isRestored) continue;
      if (last !== undefined && position <= last.position)
        throw new Violation('write-order', `${where}: ${describe(version)} was sent before ${describe(last.version)}`);
      last = { version, position };
    }
  }
}
