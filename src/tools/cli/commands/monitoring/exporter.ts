/** kvctl exporter: a Prometheus exporter that serves the metrics of all nodes and of the cluster at one endpoint. */

import { hasCode, noResponseCodes } from '../../../../base/index.js';
import type { DirectClient } from '../../../../client/direct/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import type { ClusterHealth } from '../../../../protocol/health/index.js';
import {
  type ClusterMetrics,
  metricsContentType,
  metricsText,
  openHttpEndpoint,
  type TextPage,
} from '../../../../protocol/metrics/index.js';
import type { ClusterView } from '../../../../protocol/wire/index.js';
import { tryFetchView } from '../../../../router/admin-tasks/index.js';
import { countClusterProblems, fetchHealth, shardsWithoutLeader } from '../../../health/index.js';
import { exitCodes, write } from '../../../terminal/index.js';
import { option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';

const defaultAddress = '127.0.0.1:9717';

export function clusterGauges(health: ClusterHealth, view: ClusterView | undefined): ClusterMetrics['gauges'] {
  const { map, margin, underReplicatedShards } = health;
  const shardsWithNoLeader = shardsWithoutLeader(health);
  const problemCount = view === undefined ? 0 : countClusterProblems(view, health);
  return [
    { name: 'nodes', help: 'Nodes in the cluster', value: map.nodes.length },
    { name: 'shards', help: 'Shards in the cluster', value: map.shards.length },
    { name: 'shards_without_leader', help: 'Shards without a reachable leader', value: shardsWithNoLeader.length },
    {
      name: 'margin',
      help: 'Node failures that the cluster can survive; -1 if a shard is already unavailable',
      value: margin,
    },
    {
      name: 'shards_under_replicated',
      help: 'Shards with fewer caught-up replicas than configured',
      value: underReplicatedShards.length,
    },
    { name: 'managed', help: '1 if the cluster has a manager, otherwise 0', value: view === undefined ? 0 : 1 },
    ...(view === undefined
      ? []
      : [
          { name: 'moves', help: 'Replicas that are being moved', value: view.moves.length },
          { name: 'problems', help: 'Problems that `kvctl cluster status` reports', value: problemCount },
        ]),
  ];
}

/** A scrape waits for the map and then for the nodes, and stays below Prometheus' default timeout of ten seconds. */
const maxRequestTimeoutMs = 2000;

/** Returns the handler of scrapes. An outage is a result too, with gauges that tell NATS and the nodes apart as its cause. */
export function clusterScraper(
  client: ClusterClient & Pick<DirectClient, 'isConnected'>,
  cluster: string,
  timeoutMs: number,
): () => Promise<TextPage> {
  const requestTimeoutMs = Math.min(timeoutMs, maxRequestTimeoutMs);
  let knownNodes: readonly string[] = [];
  return async () => {
    const [surveyedHealth, view] = await Promise.all([
      fetchHealth(client, requestTimeoutMs).catch((error: unknown) => {
        if (!hasCode(error, noResponseCodes)) throw error;
      }),
      // The node metrics are exported even if no manager responds.
      tryFetchView(client, requestTimeoutMs),
    ]);
    const isConnected = client.isConnected();
    // Without NATS every node is silent, which says nothing about the nodes.
    const health = isConnected && surveyedHealth ? surveyedHealth : undefined;
    knownNodes = health?.nodes.map(({ id }) => id) ?? knownNodes;
    const statuses = health?.nodes.flatMap(({ status }) => status ?? []) ?? [];
    const silentNodes = isConnected ? knownNodes.filter((id) => statuses.every(({ nodeId }) => nodeId !== id)) : [];
    const gauges = [
      { name: 'nats_connected', help: '1 if the exporter is connected to NATS', value: Number(isConnected) },
      { name: 'reachable', help: '1 if any node responds to the exporter', value: Number(health !== undefined) },
      ...(health === undefined ? [] : clusterGauges(health, view)),
    ];
    return {
      status: 200,
      text: await metricsText(statuses, { cluster, silentNodes, gauges }),
      type: metricsContentType,
    };
  };
}

export const exporter = defineCommand({
  name: 'exporter',
  describe: 'Run a Prometheus exporter for the whole cluster; runs until Ctrl-C',
  args: { http: option('Listen address: PORT or HOST:PORT', { default: defaultAddress }) },
  examples: [
    ['kvctl exporter', `serve http://${defaultAddress}/metrics`],
    ['kvctl exporter --http 0.0.0.0:9717', 'allow scraping from other machines'],
  ],
  async run(context, args) {
    context.runAsService();
    const client = await context.connect();
    const endpoint = await openHttpEndpoint(args.http, {
      '/metrics': clusterScraper(client, context.cluster, context.timeoutMs),
    });
    await write(context.io.out, `${endpoint.url}/metrics\n`);
    await context.waitForInterrupt();
    await endpoint.close();
    return exitCodes.interrupted;
  },
});
