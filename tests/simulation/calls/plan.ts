/** The client and the scenario of a seed. The lengths of the lists are coprime, so 56 seeds in a row have every pair. */
const clientKinds = ['kv', 'direct', 'application', 'limited', 'direct', 'application', 'limited'] as const;
const scenarioKinds = [
  'faults',
  'healthy',
  'faults',
  'shard-down',
  'episodes',
  'slow-link',
  'faults',
  'outage',
] as const;

/** `limited` is an application whose login allows only the keys `web.>`. */
export type ClientKind = (typeof clientKinds)[number];
export type ScenarioKind = (typeof scenarioKinds)[number];

export const clientKindOf = (seed: number): ClientKind => clientKinds[seed % clientKinds.length] as ClientKind;
export const scenarioKindOf = (seed: number): ScenarioKind =>
  scenarioKinds[seed % scenarioKinds.length] as ScenarioKind;

/** Whether the store has the option `failFast`. Only the scenario `faults` cuts its connection at random moments. */
export const failsFast = (seed: number): boolean => scenarioKindOf(seed) === 'faults' && (seed % 11) % 2 === 1;

/** Whether the nodes admit so few requests that those for a shard that is down fill their windows. */
export const hasSmallWindows = (seed: number): boolean => scenarioKindOf(seed) === 'shard-down' && seed % 16 >= 8;
export const smallWindowRequests = 32;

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
