/** What scenarios and episodes act on. */

import { ringHash } from '../../../src/protocol/ring/index.js';
import type { MapShard } from '../../../src/protocol/wire/index.js';
import { removePatch, type Undo } from '../../support/patching.js';
import type { SimFault } from '../world/faults/faults.js';
import type { ClientBus } from './client-process.js';
import type { CallsContext } from './context.js';
import type { ScriptedCall } from './intents.js';
import type { CallTarget } from './ledger.js';
import { numberedKeys, type StoreProgram } from './store-program.js';

export const maxRecoveryMs = 40_000;
/** Without faults, what a call has held must be free within this time. */
export const maxReleaseMs = 1000;

export type CallsStage = {
  readonly context: CallsContext;
  readonly bus: ClientBus;
  /** Makes one call for each target, in one turn. */
  readonly startCalls: (targets: readonly CallTarget[]) => void;
  /** Resolves when the call has ended and is recorded. */
  readonly run: (startCalls: ScriptedCall) => Promise<void>;
  /** Undefined for `ringraft/kv`. */
  readonly sdk: StoreProgram | undefined;
  readonly faults: readonly SimFault[];
};

export const isKeyInShard = ({ arcStart, arcEnd }: MapShard, key: string): boolean => {
  const position = ringHash(Buffer.from(key));
  return position >= arcStart && position < arcEnd;
};

/** Makes the replicas of one shard deaf to each other, while their nodes serve the other shards. */
export function silenceShard({ site }: CallsContext, { id }: MapShard): Undo {
  site.trace('fault', `shard ${id} is down`);
  const groups = site.cluster.nodes.flatMap(({ host }) => [...(host?.replicas() ?? [])]);
  const rafts = groups.filter(({ shardId }) => shardId === id).map(({ raft }) => raft);
  for (const raft of rafts) raft.step = () => {};
  return () => {
    for (const raft of rafts) removePatch(raft, 'step');
  };
}

/** The leader of a quiescent shard steps down only once a request has woken it. */
export async function untilNoLeader(context: CallsContext, shard: MapShard): Promise<void> {
  const { site } = context;
  const key = numberedKeys('waking.', 2000).find((candidate) => isKeyInShard(shard, candidate)) as string;
  site.asAdministrator((client) => client.put('sharded', key, '1')).catch(() => {});
  await context.until('liveness', maxRecoveryMs, () => site.cluster.leaderOf(shard.id) && 'the shard has a leader');
}
