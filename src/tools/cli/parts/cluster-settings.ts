/** Parses and formats the cluster settings that can change at runtime. Pure. */
import { closest, formatDuration, RingraftError } from '../../../base/index.js';
import { formatSize, parseCount, parseDuration, parseSize, parseSwitch, parseZone } from '../../../base/text/index.js';
import { configJsonSchema } from '../../../protocol/config/index.js';
import { type ClusterSettings, leadersSettings, receiversSettings } from '../../../protocol/wire/index.js';
import { inCamelCase } from '../frame/command.js';

type Setting<Value> = {
  /** The name on the command line. The field name in the cluster map is accepted too. */
  readonly name: string;
  readonly meaning: string;
  readonly parse: (text: string) => Value;
  readonly format: (value: Value) => string;
};

type Settings = { readonly [Key in keyof ClusterSettings]-?: Setting<Required<ClusterSettings>[Key]> };

function parseWord<Word extends string>(text: string, name: string, words: readonly Word[]): Word {
  const word = words.find((each) => each === text);
  if (word !== undefined) return word;
  throw new RingraftError('BAD_REQUEST', `${name} must be one of ${words.join(', ')}, not ${JSON.stringify(text)}`);
}

const settings: Settings = {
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
    format: formatSize,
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
    parse: (text) => parseWord(text, 'leaders', leadersSettings),
    format: String,
  },
  receivers: {
    name: 'receivers',
    meaning:
      'auto: one node receives requests where possible; all: every node does, and JetStream writes can be reordered',
    parse: (text) => parseWord(text, 'receivers', receiversSettings),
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
    parse: (text) => (text === 'newest' ? 0 : parseCount(text, 'level', 1)),
    format: (value) => (value === 0 ? 'newest' : String(value)),
  },
};

const keys = Object.keys(settings) as (keyof ClusterSettings)[];

const names = keys.map((key) => settings[key].name);

export type SettingRow = { readonly name: string; readonly value: string; readonly meaning: string };

/** Settings that the responding node does not know are omitted. */
export const settingRows = (values: Partial<ClusterSettings>): readonly SettingRow[] =>
  keys.flatMap((key) => {
    const value = values[key];
    return value === undefined ? [] : [rowOf(settings[key] as Setting<ClusterSettings[typeof key]>, value)];
  });

const rowOf = <Value>({ name, meaning, format }: Setting<Value>, value: Value): SettingRow => ({
  name,
  value: format(value),
  meaning,
});

/** Formats settings in the form that `cluster set` accepts. */
export const settingsLine = (values: Partial<ClusterSettings>): string =>
  settingRows(values)
    .map(({ name, value }) => `${name}=${value}`)
    .join(' ');

function keyNamed(given: string): keyof ClusterSettings {
  const name = inCamelCase(given);
  const key = keys.find((each) => each === name || settings[each].name === name);
  if (key !== undefined) return key;
  const guess = closest(name, names);
  const hint = guess === undefined ? '' : `; did you mean ${guess}?`;
  throw new RingraftError('BAD_REQUEST', `unknown setting ${given}${hint} (valid settings: ${names.join(', ')})`);
}

type SchemaNode = {
  readonly properties?: Readonly<Record<string, SchemaNode>>;
  readonly minimum?: number;
  readonly maximum?: number;
};

/** Checks a value against the range that the configuration schema allows. */
function checkBounds(key: keyof ClusterSettings, value: unknown, text: string): void {
  if (typeof value !== 'number') return;
  const bounds = (configJsonSchema() as SchemaNode).properties?.management?.properties?.[key];
  const { minimum = 0, maximum = Number.POSITIVE_INFINITY } = bounds ?? {};
  if (value >= minimum && value <= maximum) return;
  const { name, format } = settings[key] as Setting<number>;
  const [side, bound] = value < minimum ? (['least', minimum] as const) : (['most', maximum] as const);
  throw new RingraftError('BAD_REQUEST', `${name} must be at ${side} ${format(bound)}, not ${text}`);
}

/** Parses assignments such as `maxMoves=8` or `down-after=30s`. */
export function parseSettings(given: readonly string[]): Partial<ClusterSettings> {
  const parsed: Partial<Record<keyof ClusterSettings, unknown>> = {};
  for (const assignment of given) {
    const at = assignment.indexOf('=');
    if (at < 1) throw new RingraftError('BAD_REQUEST', `a setting must have the form name=value, not ${assignment}`);
    const [name, text] = [assignment.slice(0, at), assignment.slice(at + 1)];
    const key = keyNamed(name);
    if (key in parsed) throw new RingraftError('BAD_REQUEST', `${settings[key].name} is given more than once`);
    // If the name ends in `Ms`, a plain number means milliseconds.
    const value = settings[key].parse(/Ms$/.test(inCamelCase(name)) && /^\d+$/.test(text) ? `${text}ms` : text);
    checkBounds(key, value, text);
    parsed[key] = value;
  }
  return parsed as Partial<ClusterSettings>;
}
