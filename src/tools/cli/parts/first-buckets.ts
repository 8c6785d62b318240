/** The buckets that `kvctl init --secure` adds to a configuration for the applications' grants, and their kinds. */
import { highest, RingraftError, unknownName } from '../../../base/index.js';
import { mergeKinds, type RequestedBucketSettings } from '../../../protocol/wire/index.js';
import type { Application } from '../../security/index.js';
import { type Arguments, texts } from '../frame/command.js';

export type FirstBucket = RequestedBucketSettings & { readonly name: string; readonly id: number };

/** The settings that cannot be changed once a bucket exists. A leaderless bucket is named by how it merges. */
const kinds = new Map<string, RequestedBucketSettings>([
  ['sharded', {}],
  ['ordered', { ordered: true }],
  ...mergeKinds.map((merge) => [merge, { mode: 'leaderless', merge }] as const),
]);

export const bucketKindWords = `sharded, ordered, or for a leaderless bucket ${mergeKinds.join(', ')}`;

const wrong = (message: string): RingraftError => new RingraftError('BAD_REQUEST', `--bucket-kind: ${message}`);

function chosenKinds(args: Arguments, known: readonly string[], added: readonly string[]) {
  const chosen = new Map<string, RequestedBucketSettings>();
  for (const item of texts(args, 'bucketKind')) {
    const [name = '', kind] = item.split(/=(.*)/s);
    if (kind === undefined) throw wrong(`expected BUCKET=KIND, not ${JSON.stringify(item)}`);
    const settings = kinds.get(kind);
    if (settings === undefined) throw wrong(unknownName('kind', kind, [...kinds.keys()]));
    if (known.includes(name))
      throw wrong(`the bucket ${name} is already in the configuration file. Set its kind there`);
    if (!added.includes(name)) throw wrong(`the bucket ${JSON.stringify(name)} must also be granted with --app`);
    if (chosen.has(name)) throw wrong(`the bucket ${name} is named twice`);
    chosen.set(name, settings);
  }
  return chosen;
}

/** With `--no-buckets`, only the buckets with a `--bucket-kind` are added. `open` are the others, added or not. */
export function firstBuckets(
  args: Arguments,
  known: readonly FirstBucket[],
  applications: readonly Application[],
): { readonly buckets: readonly FirstBucket[]; readonly open: readonly string[] } {
  const names = known.map(({ name }) => name);
  const granted = new Set(applications.flatMap(({ grants }) => grants.map(({ bucket }) => bucket)));
  const missing = [...granted].filter((name) => !names.includes(name));
  const chosen = chosenKinds(args, names, missing);
  const firstId = highest(known.map(({ id }) => id)) + 1;
  const added = missing
    .filter((name) => args.buckets !== false || chosen.has(name))
    .map((name, at) => ({ name, id: firstId + at, ...chosen.get(name) }));
  return { buckets: [...known, ...added], open: missing.filter((name) => !chosen.has(name)) };
}

/** What happens to the buckets whose kind was not chosen. */
export const openBucketsWords = (args: Arguments, open: readonly string[]): string =>
  args.buckets === false
    ? `once the cluster runs, create these with \`kvctl bucket create\` or \`store.admin.createBucket\`: ${open.join(', ')}`
    : `a new cluster starts with these as sharded buckets: ${open.join(', ')}. To choose another kind, use --bucket-kind, or use --no-buckets and create them yourself`;
