/** Merges the history of the cluster map and the events of nodes into one list in plain words. Pure. */
import { formatDuration } from '../../base/index.js';
import { formatExactSize } from '../../base/text/index.js';
import type { Leadership, MapChange } from '../../protocol/wire/index.js';
import type { RecentChange } from './messages/cluster.js';

/** The summaries of these changes lack a verb, because `kvctl cluster history` prints the kind beside them. */
const changeLabels: Partial<Record<MapChange['kind'], string>> = {
  founded: 'created the cluster with ',
  bucketCreated: 'created ',
  bucketChanged: 'changed ',
  bucketRemoved: 'removed ',
  moveBegan: 'began to move ',
  splitBegan: 'began to split ',
  splitDone: 'finished a split: ',
  levelRaised: 'switched to ',
};

const spreadReasons = {
  setting: '',
  load: ', because one node could not keep up',
  replicas: ', because no healthy node holds every shard',
  zones: ', because no node in the preferred zones holds every shard',
} as const;

function leadershipText(leadership: Leadership): string {
  if (leadership.mode === 'spread') return `spread the leaders over the nodes${spreadReasons[leadership.reason] ?? ''}`;
  const { node, successor } = leadership;
  return `chose ${node} to lead all shards${successor === undefined ? '' : `, and ${successor} to take over if it fails`}`;
}

/** The history of the map records a setting as its field name and its value in JSON. */
const settingPattern = /(?<=^|[:,] )(\w+)=(.*?)(?=, |$)/g;

function settingText(_match: string, name: string, json: string): string {
  if (name.endsWith('Ms')) return `${name.slice(0, -2)} ${Number(json) > 0 ? formatDuration(Number(json)) : 'none'}`;
  if (/bytes/i.test(name) && Number(json) > 0) return `${name} ${formatExactSize(Number(json))}`;
  if (json === 'true' || json === 'false') return `${name} ${json === 'true' ? 'on' : 'off'}`;
  const words = json.replaceAll('":', ' ').replaceAll(',"', ', ');
  return `${name} ${words.replaceAll(/^[[{]|[\]}]$|"/g, '') || 'none'}`;
}

function entriesOf(change: MapChange): readonly RecentChange[] {
  const { atMs, kind, leadership, settings, nodes = [], buckets = [] } = change;
  const summary = change.summary.replaceAll(settingPattern, settingText);
  if (kind === 'settingsChanged' && settings !== undefined)
    return [{ atMs, text: `changed the cluster's settings: ${summary}` }];
  if (leadership !== undefined && (kind === 'leadersPacked' || kind === 'leadersSpread'))
    return [{ atMs, text: leadershipText(leadership) }];
  const clauses = summary.split('; ');
  if (kind === 'nodeChanged' && clauses.length === nodes.length) {
    return nodes.map(({ id, condition }, index) => ({
      atMs,
      node: id,
      text: clauses[index] as string,
      ...(condition === 'down' && { isFailure: true }),
    }));
  }
  // The summary of a replacement has its own verb.
  const label = kind === 'bucketCreated' && buckets.length > 1 ? '' : (changeLabels[kind] ?? '');
  const text = buckets.reduce((withIds, { name, id }) => withIds.replace(`${name} (${id})`, name), summary);
  return [{ atMs, text: label + text.replaceAll(' -> ', ' → ') }];
}

/**
 * Takes and returns the newest first. An entry is omitted if it repeats the one before it about the same node: the
 * manager and the console both see the end of a long absence, and many leaders move in several equal steps.
 */
export function recentChangesOf(
  changes: readonly MapChange[],
  nodeEvents: readonly RecentChange[],
): readonly RecentChange[] {
  const entries = [...changes.flatMap(entriesOf), ...nodeEvents].sort((a, b) => b.atMs - a.atMs);
  return entries.filter(({ node, text }, index) => {
    const previous = entries.slice(index + 1).find((entry) => entry.node === node);
    // Each of the console's own events stands for something that happened, such as a second restart.
    const areBothObserved = [entries[index], previous].every((entry) => entry && nodeEvents.includes(entry));
    return previous?.text !== text || areBothObserved;
  });
}
