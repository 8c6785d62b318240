/**
 * Goal: measure what many shards cost under load. Method: one cluster for each number of shards, measured in turns with
 * the same number of puts in flight.
 */
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import { type MeasuredCluster, NotYet } from './measured-cluster.js';
import type { OptionValues } from './options.js';
import { type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';
import { type Contender, mediansSection, putsInTurns, turnSpecs } from './turns.js';

const specs = {
  shards: { defaults: [16, 512], least: 1, describe: 'shard counts; the others are compared with the first' },
  ...turnSpecs(8192),
};
type Options = OptionValues<typeof specs>;

const clusterWith = (shards = 1) => ({ nodes: 3, shards, environment: allocatorSettings });

async function start(measured: MeasuredCluster): Promise<Contender> {
  for (const id of measured.nodeIds) measured.start(id);
  const client = await measured.until('a node answers', () => measured.cluster.client(operationTimeoutMs), 50);
  const allAreLed = async (): Promise<void> => {
    const { leaders } = await client.map(operationTimeoutMs);
    if (!leaders.every(Boolean)) throw new NotYet('some shards have no leader');
  };
  await measured.until('every shard has a leader', allAreLed, 200);
  return { client, nodePids: measured.nodeIds.map((id) => measured.pidOf(id)) };
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const counts = stage.options.shards;
  const entrants = counts.map((shards) => ({ name: `${shards} shards`, cluster: clusterWith(shards), start }));
  const medians = await putsInTurns(stage, entrants);
  const measured = medians.map((each, at) => ({ shards: counts[at] ?? 0, ...each }));
  return { sections: [mediansSection('SHARDS', counts, medians)], facts: { measured } };
}

const program: Program<typeof specs> = {
  name: 'many-shards',
  summary: 'many shards compared with few: throughput and CPU time per put',
  specs,
  clusterOf: ({ shards }) => clusterWith(shards[0]),
  measure,
};
main(program);
