/** The client and the scenario of a seed. The lengths of the lists are coprime, so 56 seeds in a row have every pair. */
const clients = ['kv', 'direct', 'application', 'limited', 'direct', 'application', 'limited'] as const;
const scenarios = ['faults', 'healthy', 'faults', 'shard-down', 'episodes', 'slow-link', 'faults', 'outage'] as const;

/** `limited` is an application whose login allows only the keys `web.>`. */
export type ClientKind = (typeof clients)[number];
export type ScenarioKind = (typeof scenarios)[number];

export const clientOf = (seed: number): ClientKind => clients[seed % clients.length] as ClientKind;
export const scenarioOf = (seed: number): ScenarioKind => scenarios[seed % scenarios.length] as ScenarioKind;

/** Whether the nodes admit so few requests that those for a shard that is down fill their windows. */
export const hasSmallWindows = (seed: number): boolean => scenarioOf(seed) === 'shard-down' && seed % 16 >= 8;
export const smallWindow = 32;

export const bucketSettings = {
  sharded: {},
  ordered: { ordered: true },
  unique: {},
  leaderless: { mode: 'leaderless', merge: 'newest' },
} as const;
export type BucketName = keyof typeof bucketSettings;

export function grantsOf(client: ClientKind): readonly string[] | undefined {
  if (client === 'direct') return undefined;
  return Object.keys(bucketSettings).map((name) => (client === 'limited' ? `${name}.web.>` : name));
}
