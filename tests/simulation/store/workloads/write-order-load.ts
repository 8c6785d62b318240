/**
 * A JetStream client that does not wait for its writes. `write-load.ts` checks each put alone. This file checks that none
 * takes effect after a later one: in the whole of an ordered bucket, and in each key of a sharded bucket.
 */
import { allowsOneReceiver } from '../../../../src/protocol/wire/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { SharedNetwork } from '../../world/servers/shared-network.js';
import type { ServerClient } from '../../world/servers/sim-server.js';
import { CheckedCall } from '../checkers/reads.js';
import { describeVersion, type OracleVersion } from '../oracle/oracle.js';
import { type ClientProgram, ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import { JetStreamClient } from './jetstream-client.js';
import type { WriteLoad } from './write-load.js';

/** Other workloads write these keys too. */
const sharedKeys = ['hot-1', 'kept-1', 'kept-2'];
/** No order is promised for this long after the cluster has reached the level, as a new one has just done. */
const transitionMs = 2000;
/** A write that NATS delays for longer may be overtaken if the receiver changes or reconnects meanwhile (docs/internals/protocol.md). */
const maxNatsDelayMs = 50;

export class WriteOrderLoad {
  pendingCount = 0;
  private readonly client: JetStreamClient;
  /** The position in the order of sending of each value whose order is promised. */
  private readonly positions = new Map<string | undefined, number>();
  /** When each value that NATS has delayed was sent. */
  private readonly delayedSinceMs = new Map<string | undefined, number>();
  /** The periods in which the servers did not know one and the same connection as the receiver's. */
  private readonly receiverChanges: { readonly fromMs: number; readonly untilMs: number }[] = [];
  private lastSeen: { readonly receiver: ServerClient | undefined; readonly atMs: number } = {
    receiver: undefined,
    atMs: 0,
  };
  private promisedFromMs = Number.POSITIVE_INFINITY;

  constructor(
    private readonly run: StoreRun,
    private readonly program: ClientProgram,
    private readonly writes: WriteLoad,
  ) {
    this.client = new JetStreamClient(program);
    const { network } = program.site;
    if (!(network instanceof SharedNetwork)) return;
    network.onServerRead = ({ from, sentAtMs, subject, message }) => {
      const value = from === program.name ? message.payload.toString() : undefined;
      if (!this.positions.has(value)) return;
      this.observeReceiver(network, subject);
      if (run.world.nowMs - sentAtMs > maxNatsDelayMs) this.delayedSinceMs.set(value, sentAtMs);
    };
  }

  /** A change or a reconnect lasts from the new subscription until every server has forgotten the old one. */
  private observeReceiver({ servers, world }: SharedNetwork, subject: string): void {
    const interests = servers.flatMap((server) => server['interestsIn'](subject));
    const connections = new Set(interests.filter(({ listener }) => !listener.isStandby).map(({ client }) => client));
    const [receiver] = connections.size === 1 ? connections : [];
    if (receiver === undefined || receiver !== this.lastSeen.receiver)
      this.receiverChanges.push({ fromMs: this.lastSeen.atMs, untilMs: world.nowMs });
    this.lastSeen = { receiver, atMs: world.nowMs };
  }

  private mayBeOvertaken({ value, appliedMs }: OracleVersion): boolean {
    const sentAtMs = this.delayedSinceMs.get(value);
    return (
      sentAtMs !== undefined &&
      this.receiverChanges.some(({ fromMs, untilMs }) => fromMs <= appliedMs && untilMs >= sentAtMs)
    );
  }

  sendBurst(bucket: string): void {
    const { run, program, positions } = this;
    const { site } = program;
    const maps = site.cluster.nodes.flatMap(({ host }) => host?.localMap.current ?? []);
    if (![site.cluster.map, ...maps].every(allowsOneReceiver)) this.promisedFromMs = Number.POSITIVE_INFINITY;
    else this.promisedFromMs = Math.min(this.promisedFromMs, run.world.nowMs + transitionMs);
    for (let remaining = program.between(1, 6); remaining > 0; remaining--) {
      const isUnique = run.has('unique') && program.between(0, 5) === 0;
      const value = run.newValue(isUnique ? { email: `order-${run.issuedAtMs.size}` } : {});
      if (run.world.nowMs >= this.promisedFromMs) positions.set(value, positions.size);
      this.put(bucket, value).catch((error: unknown) => run.world.fail(error));
    }
  }

  private async put(bucket: string, value: string): Promise<void> {
    const { program } = this;
    const options = program.pick([{}, {}, { requestId: `order-${this.run.issuedAtMs.size}` }]);
    const call = new CheckedCall(program.site, bucket, program.name);
    this.pendingCount++;
    await this.writes
      .put(program, call, program.pick(sharedKeys), value, options, this.client)
      .catch(ignoreClientError);
    this.pendingCount--;
  }

  checkFinalState(): void {
    for (const oracle of this.program.site.timelines.flatMap(({ buckets }) => [...buckets.values()])) {
      const { name, ordered } = oracle.settingsHistory.at(-1) ?? {};
      // `restoreKeys` copies old values into this bucket as new writes, in the order of their keys.
      if (name?.endsWith('-keys')) continue;
      for (const keyGroup of ordered === true ? [sharedKeys] : sharedKeys.map((key) => [key]))
        this.checkOrder(
          `${keyGroup} in ${name}`,
          keyGroup.flatMap((key) => oracle.versionsOf(key)),
        );
    }
  }

  private checkOrder(location: string, versions: readonly OracleVersion[]): void {
    let previous: { readonly version: OracleVersion; readonly position: number } | undefined;
    for (const version of versions.toSorted((a, b) => a.revision - b.revision)) {
      const position = this.positions.get(version.value);
      if (position === undefined || version.isRestored || this.mayBeOvertaken(version)) continue;
      if (previous !== undefined && position <= previous.position)
        throw new Violation(
          'write-order',
          `${location}: ${describeVersion(version)} was sent before ${describeVersion(previous.version)}`,
        );
      previous = { version, position };
    }
  }
}
