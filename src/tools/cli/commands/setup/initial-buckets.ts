/** The buckets that `kvctl init --secure` adds to a configuration for the applications' grants, and their kinds. */
import { highest, RingraftError, unknownNameMessage } from '../../../../base/index.js';
import { mergeKinds, type RequestedBucketSettings } from '../../../../protocol/wire/index.js';
import type { Application } from '../../../security/index.js';

export type InitialBucket = RequestedBucketSettings & { readonly name: string; readonly id: number };

/** The settings that cannot be changed once a bucket exists. A leaderless bucket may be named by how it merges. */
const settingsByKind = new Map<string, RequestedBucketSettings>([
  ['sharded', {}],
  ['ordered', { ordered: true }],
  ['leaderless', { mode: 'leaderless' }],
  ...mergeKinds.map((merge) => [merge, { mode: 'leaderless', merge }] as const),
]);

export const bucketKindHelp = `sharded, ordered, leaderless, or how a leaderless bucket merges: ${mergeKinds.join(', ')}`;

/** `--bucket-kind`, and `--no-buckets` as false. */
type BucketChoices = { readonly bucketKind: readonly string[]; readonly buckets: boolean | undefined };

const invalidKindError = (message: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `--bucket-kind: ${message}`);

function parseBucketKinds(args: BucketChoices, existingNames: readonly string[], addedNames: readonly string[]) {
  const settingsByBucket = new Map<string, RequestedBucketSettings>();
  for (const item of args.bucketKind) {
    const [name = '', kind] = item.split(/=(.*)/s);
    if (kind === undefined) throw invalidKindError(`expected BUCKET=KIND, not ${JSON.stringify(item)}`);
    const settings = settingsByKind.get(kind);
    if (settings === undefined) throw invalidKindError(unknownNameMessage('kind', kind, [...settingsByKind.keys()]));
    if (existingNames.includes(name))
      throw invalidKindError(`the bucket ${name} is already in the configuration file. Set its kind there`);
    if (!addedNames.includes(name))
      throw invalidKindError(`the bucket ${JSON.stringify(name)} must also be granted with --app`);
    if (settingsByBucket.has(name)) throw invalidKindError(`the bucket ${name} is named twice`);
    settingsByBucket.set(name, settings);
  }
  return settingsByBucket;
}

/** With `--no-buckets`, only the buckets with a `--bucket-kind` are added. `withoutKind` are the others, added or not. */
export function initialBuckets(
  args: BucketChoices,
  existingBuckets: readonly InitialBucket[],
  applications: readonly Application[],
): { readonly buckets: readonly InitialBucket[]; readonly withoutKind: readonly string[] } {
  const names = existingBuckets.map(({ name }) => name);
  const grantedNames = new Set(applications.flatMap(({ grants }) => grants.map(({ bucket }) => bucket)));
  const missingNames = [...grantedNames].filter((name) => !names.includes(name));
  const settingsByBucket = parseBucketKinds(args, names, missingNames);
  const firstId = highest(existingBuckets.map(({ id }) => id)) + 1;
  const addedBuckets = missingNames
    .filter((name) => args.buckets !== false || settingsByBucket.has(name))
    .map((name, index) => ({ name, id: firstId + index, ...settingsByBucket.get(name) }));
  return {
    buckets: [...existingBuckets, ...addedBuckets],
    withoutKind: missingNames.filter((name) => !settingsByBucket.has(name)),
  };
}

/** What happens to the buckets whose kind was not chosen. */
export const bucketsWithoutKindNote = (args: BucketChoices, withoutKind: readonly string[]): string =>
  args.buckets === false
    ? `once the cluster runs, create these with \`kvctl bucket create\` or \`store.admin.createBucket\`: ${withoutKind.join(', ')}`
    : `a new cluster starts with these as sharded buckets: ${withoutKind.join(', ')}. To choose another kind, use --bucket-kind, or use --no-buckets and create them yourself`;
