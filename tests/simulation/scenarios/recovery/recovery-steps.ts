/** The operator's steps in the scenarios of a forced recovery. */
import type { ExecutionContext } from 'ava';
import { type NodeId, nodeId } from '../../../../src/base/index.js';
import type { Host } from '../../../../src/node/multiraft/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { generationOf, type MapShard } from '../../../../src/protocol/wire/index.js';
import { ForcedRecovery, type RecoveryPlan } from '../../../../src/tools/recovery/index.js';
import { enterGeneration } from '../../checkers/forced-recovery.js';
import { SimProcess } from '../../world/sim-process.js';
import type { ClusterScenario } from '../cluster-scenario.js';

export const seeds = [1];
export const nodeIds = (...names: string[]): NodeId[] => names.map(nodeId);

export function recoveryOf(
  s: ClusterScenario,
  lost: readonly NodeId[],
  mayEmptyLostShards = false,
  signal = new AbortController().signal,
): ForcedRecovery {
  const { clock } = new SimProcess('operator', s.world, { rate: 1, wallOffsetMs: 0 });
  return new ForcedRecovery({
    client: s.client.raw,
    clock,
    signal,
    timeoutMs: 3000,
    random: s.world.fork(),
    lost,
    mayEmptyLostShards,
  });
}

export function loseNodes(s: ClusterScenario, lostNodes: readonly NodeId[]): void {
  for (const id of lostNodes) s.cluster.kill(s.node(id), true);
  s.healPartitions();
}

/** Call it while the survivors are frozen. */
export function trackRecovery(s: ClusterScenario): void {
  const hosts = new Map(s.cluster.nodes.flatMap(({ id, host }): [NodeId, Host][] => (host ? [[id, host]] : [])));
  s.cluster.onMapSaved = (map) => {
    if (generationOf(map) > generationOf(s.map)) enterGeneration(s.cluster, hosts, map);
  };
}

export async function recover(
  s: ClusterScenario,
  lost: readonly NodeId[],
  mayEmpty = false,
  onFinal = (): void => {},
): Promise<RecoveryPlan> {
  const recovery = recoveryOf(s, lost, mayEmpty);
  const plan = await s.wait(
    recovery.execute(await s.wait(recovery.plan()), () => {
      trackRecovery(s);
      onFinal();
    }),
  );
  await s.wait(recovery.waitUntilServing(generationOf(s.map), 20_000));
  return plan;
}

export function rejoinEmpty(s: ClusterScenario, lostNodes: readonly NodeId[]): Promise<number> {
  for (const id of lostNodes) {
    s.node(id).wipe();
    s.cluster.revive(s.node(id));
  }
  s.cluster.wasShardMoved = true;
  return s.untilSettled('every shard has its replicas again');
}

/** Bypasses the scenario's client, whose history must be linearizable. */
export async function fillKeys(s: ClusterScenario, prefix: string): Promise<ReadonlyMap<string, number>> {
  const keys = Array.from({ length: 24 }, (_, index) => `${prefix}-${index}`);
  const results = await s.wait(Promise.all(keys.map((key) => s.client.raw.put('default', key, key))));
  return new Map(keys.map((key, index) => [key, results[index]?.revision as number]));
}

export async function expectKeys(t: ExecutionContext, s: ClusterScenario, keys: Iterable<string>): Promise<void> {
  for (const key of keys) t.is((await s.wait(s.client.raw.get('default', key)))?.value.toString(), key);
}

export const shardHasKey = ({ arcStart, arcEnd }: MapShard, key: string): boolean =>
  ringHash(Buffer.from(key)) >= arcStart && ringHash(Buffer.from(key)) < arcEnd;
