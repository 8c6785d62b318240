/** What scenarios and episodes act on. */
import { ringHash } from '../../../src/protocol/ring/index.js';
import type { MapShard } from '../../../src/protocol/wire/index.js';
import type { Fault } from '../faults.js';
import type { Undo } from '../patching.js';
import type { ClientBus } from './client-process.js';
import type { Context } from './context.js';
import type { ScriptedCall } from './intents.js';
import type { Target } from './ledger.js';
import { numbered, type StoreProgram } from './store-program.js';

export const recoveryMs = 40_000;
/** Without faults, what a call has held must be free within this time. */
export const releaseMs = 1000;

export type Stage = {
  readonly context: Context;
  readonly bus: ClientBus;
  /** Makes one call for each target, in one turn. */
  readonly call: (targets: readonly Target[]) => void;
  /** Resolves when the call has ended and is recorded. */
  readonly run: (call: ScriptedCall) => Promise<void>;
  /** Undefined for `ringraft/kv`. */
  readonly sdk: StoreProgram | undefined;
  readonly faults: readonly Fault[];
};

export const isIn = ({ arcStart, arcEnd }: MapShard, key: string): boolean => {
  const position = ringHash(Buffer.from(key));
  return position >= arcStart && position < arcEnd;
};

/** Makes the replicas of one shard deaf to each other, while their nodes serve the other shards. */
export function silence({ site }: Context, { id }: MapShard): Undo {
  site.trace('fault', `shard ${id} is down`);
  const groups = site.cluster.nodes.flatMap(({ host }) => [...(host?.replicas() ?? [])]);
  const rafts = groups.filter(({ shardId }) => shardId === id).map(({ raft }) => raft);
  for (const raft of rafts) raft.step = () => {};
  return () => {
    for (const raft of rafts) Reflect.deleteProperty(raft, 'step');
  };
}

/** The leader of a quiescent shard steps down only once a request has woken it. */
export async function untilNoLeader(context: Context, shard: MapShard): Promise<void> {
  const { site } = context;
  const key = numbered('waking.', 2000).find((one) => isIn(shard, one)) as string;
  site.asAdministrator((client) => client.put('sharded', key, '1')).catch(() => {});
  await context.until('liveness', recoveryMs, () => site.cluster.leaderOf(shard.id) && 'the shard has a leader');
}
