/** Parses and formats the cluster settings that can change at runtime. Pure. */
import { closestName, formatDuration, lowestServedLevel, RingraftError } from '../../../base/index.js';
import {
  formatExactSize,
  parseCount,
  parseDuration,
  parseSize,
  parseSwitch,
  parseZone,
} from '../../../base/text/index.js';
import { configJsonSchema } from '../../../protocol/config/index.js';
import { type ClusterSettings, leadersSettings, receiversSettings } from '../../../protocol/wire/index.js';
import { inCamelCase } from '../frame/arguments.js';

type ClusterSettingSpec<Value> = {
  /** The name on the command line. The field name in the cluster map is accepted too. */
  readonly name: string;
  readonly meaning: string;
  readonly parse: (text: string) => Value;
  readonly format: (value: Value) => string;
};

type ClusterSettingSpecs = {
  readonly [Key in keyof ClusterSettings]-?: ClusterSettingSpec<Required<ClusterSettings>[Key]>;
};

function parseChoice<Word extends string>(text: string, name: string, choices: readonly Word[]): Word {
  const choice = choices.find((candidate) => candidate === text);
  if (choice !== undefined) return choice;
  throw new RingraftError('BAD_REQUEST', `${name} must be one of ${choices.join(', ')}, not ${JSON.stringify(text)}`);
}

const settingSpecs: ClusterSettingSpecs = {
  downAfterMs: {
    name: 'downAfter',
    meaning: 'how long a node may be unreachable before its replicas are rebuilt elsewhere',
    parse: (text) => parseDuration(text),
    format: formatDuration,
  },
  maxMoves: {
    name: 'maxMoves',
    meaning: 'maximum number of replicas that move at the same time',
    parse: (text) => parseCount(text, 'maxMoves', 1),
    format: String,
  },
  snapshotBytesPerSecond: {
    name: 'snapshotBytesPerSecond',
    meaning: 'maximum rate at which a node sends Raft snapshots to other nodes',
    parse: parseSize,
    format: formatExactSize,
  },
  leaderZones: {
    name: 'leaderZones',
    meaning: 'preferred zones for leaders, in order of preference; empty: any zone',
    parse: (text) => (text === '' ? [] : text.split(',').map((zone) => parseZone(zone, 'leaderZones'))),
    format: (zones) => zones.join(','),
  },
  leaderRegions: {
    name: 'leaderRegions',
    meaning: 'preferred regions for leaders, in order of preference; takes precedence over leaderZones',
    parse: (text) => (text === '' ? [] : text.split(',').map((region) => parseZone(region, 'leaderRegions', 'region'))),
    format: (regions) => regions.join(','),
  },
  rebalance: {
    name: 'rebalance',
    meaning: 'on: move replicas to balance the nodes; off: move them only off drained or failed nodes',
    parse: (text) => parseSwitch(text, 'rebalance'),
    format: (value) => (value ? 'on' : 'off'),
  },
  minShards: {
    name: 'minShards',
    meaning: 'minimum number of shards; the widest shards are split to reach it',
    parse: (text) => parseCount(text, 'minShards', 0),
    format: String,
  },
  autoSplit: {
    name: 'autoSplit',
    meaning: 'on: shards that stay hot or large are split',
    parse: (text) => parseSwitch(text, 'autoSplit'),
    format: (value) => (value ? 'on' : 'off'),
  },
  replication: {
    name: 'replication',
    meaning: 'number of replicas of every shard: 1, 3 or 5',
    parse(text) {
      if (['1', '3', '5'].includes(text)) return Number(text);
      throw new RingraftError('BAD_REQUEST', `replication must be 1, 3 or 5, not ${JSON.stringify(text)}`);
    },
    format: String,
  },
  leaders: {
    name: 'leaders',
    meaning: 'packed: one node leads every shard; spread: all nodes lead; auto: packed until that node is saturated',
    parse: (text) => parseChoice(text, 'leaders', leadersSettings),
    format: String,
  },
  receivers: {
    name: 'receivers',
    meaning:
      'auto: one node receives requests where possible; all: every node does, and JetStream writes can be reordered',
    parse: (text) => parseChoice(text, 'receivers', receiversSettings),
    format: String,
  },
  leadersByLoad: {
    name: 'leadersByLoad',
    meaning: 'on: spread leaders by the load of their shards; off: only by their number',
    parse: (text) => parseSwitch(text, 'leadersByLoad'),
    format: (value) => (value ? 'on' : 'off'),
  },
  level: {
    name: 'level',
    meaning: 'highest feature level to use; newest: the highest that all nodes support',
    parse: (text) => (text === 'newest' ? 0 : parseCount(text, 'level', lowestServedLevel)),
    format: (value) => (value === 0 ? 'newest' : String(value)),
  },
};

const settingKeys = Object.keys(settingSpecs) as (keyof ClusterSettings)[];

const settingNames = settingKeys.map((key) => settingSpecs[key].name);

export type SettingRow = { readonly name: string; readonly value: string; readonly meaning: string };

/** Settings without a value are omitted. */
export const settingRows = (values: Partial<ClusterSettings>): readonly SettingRow[] =>
  settingKeys.flatMap((key) => {
    const value = values[key];
    return value === undefined
      ? []
      : [rowOf(settingSpecs[key] as ClusterSettingSpec<ClusterSettings[typeof key]>, value)];
  });

const rowOf = <Value>({ name, meaning, format }: ClusterSettingSpec<Value>, value: Value): SettingRow => ({
  name,
  value: format(value),
  meaning,
});

/** Formats settings in the form that `cluster set` accepts. */
export const settingsLine = (values: Partial<ClusterSettings>): string =>
  settingRows(values)
    .map(({ name, value }) => `${name}=${value}`)
    .join(' ');

function settingKeyOf(typedName: string): keyof ClusterSettings {
  const name = inCamelCase(typedName);
  const key = settingKeys.find((candidate) => candidate === name || settingSpecs[candidate].name === name);
  if (key !== undefined) return key;
  const suggestion = closestName(name, settingNames);
  const hint = suggestion === undefined ? '' : `; did you mean ${suggestion}?`;
  throw new RingraftError(
    'BAD_REQUEST',
    `unknown setting ${typedName}${hint} (valid settings: ${settingNames.join(', ')})`,
  );
}

type SchemaNode = {
  readonly properties?: Readonly<Record<string, SchemaNode>>;
  readonly minimum?: number;
  readonly maximum?: number;
};

/** Checks a value against the range that the configuration schema allows. */
function checkRange(key: keyof ClusterSettings, value: unknown, text: string): void {
  if (typeof value !== 'number') return;
  const range = (configJsonSchema() as SchemaNode).properties?.management?.properties?.[key];
  const { minimum = 0, maximum = Number.POSITIVE_INFINITY } = range ?? {};
  if (value >= minimum && value <= maximum) return;
  const { name, format } = settingSpecs[key] as ClusterSettingSpec<number>;
  const [side, limit] = value < minimum ? (['least', minimum] as const) : (['most', maximum] as const);
  throw new RingraftError('BAD_REQUEST', `${name} must be at ${side} ${format(limit)}, not ${text}`);
}

/** Parses assignments such as `maxMoves=8` or `down-after=30s`. */
export function parseSettings(assignments: readonly string[]): Partial<ClusterSettings> {
  const parsed: Partial<Record<keyof ClusterSettings, unknown>> = {};
  for (const assignment of assignments) {
    const separatorIndex = assignment.indexOf('=');
    if (separatorIndex < 1)
      throw new RingraftError('BAD_REQUEST', `a setting must have the form name=value, not ${assignment}`);
    const [name, text] = [assignment.slice(0, separatorIndex), assignment.slice(separatorIndex + 1)];
    const key = settingKeyOf(name);
    if (key in parsed) throw new RingraftError('BAD_REQUEST', `${settingSpecs[key].name} is given more than once`);
    // If the name ends in `Ms`, a plain number means milliseconds.
    const value = settingSpecs[key].parse(/Ms$/.test(inCamelCase(name)) && /^\d+$/.test(text) ? `${text}ms` : text);
    checkRange(key, value, text);
    parsed[key] = value;
  }
  return parsed as Partial<ClusterSettings>;
}
