/** What the manual of a release promises, among all that the release offers. */
import { codeOfManual } from '../../support/manual.js';
import type { SurfaceNames } from './described-names.js';

const lastWordOf = (name: string): string => /[\w-]+$/.exec(name)?.[0] ?? name;

/** By the kind of name: the text by which a manual would teach it. All names of the other kinds are promised. */
const taughtAs: Readonly<Record<string, (name: string) => string>> = {
  'exports and programs of the package': (name) => name.replace(/^.*: \w+ | at .*$/, ''),
  headers: (name) => name,
  'commands and flags of kvctl': (name) => / (-.*)/.exec(name)?.[1] ?? lastWordOf(name),
  'flags and variables of kvd': (name) => name,
  metrics: (name) => name.replace(/^ringraft_| .*/g, ''),
  'JSON fields of the map and of a status': lastWordOf,
};

/** `root` has the manual. */
export function promisedNames(root: string, kind: string, names: SurfaceNames): SurfaceNames {
  const textOf = taughtAs[kind];
  // The pages omit the prefix of metrics, and some of the shorter names mean other things on other pages.
  const mentions = codeOfManual(root, kind === 'metrics' ? ['docs/{metrics,operations}.md'] : undefined);
  return textOf === undefined ? names : names.filter((name) => mentions(textOf(name)));
}

/** The exports of release 0.6 that its manual does not name, and that no call of its manual takes or returns. */
export const unpromisedExports = `
  connectClient connectNats consistencies Client Submit RingraftClient KeyClient ClientOptions ConnectOptions
  BatchOperation BatchResult ContainsResult FindOptions FoundItem LeaderlessOptions LeaseResult LookUpResult MethodName
  OldValueResult ReadOptions ResultOf Results ScanOptions TraceSource WriteOptions
  TransactionComparison TransactionOptions TransactionReceipt TransactionRequest TransactionResult TransactionWork
  Conditions HangingOptions LeaderlessCallOptions PurgeOptions TtlOptions
  Bus BusHeaders BusMessage BusSubscription Lane MessageStatus NatsOptions PublishOptions SubscribeOptions TlsServer
  ManagerAnswer ManagerRequest UnservedApi NatsHeaders NatsMessage`
  .trim()
  .split(/\s+/);

/** By their declaration: the members that release 0.6 shows, and that its manual does not teach. */
const unpromisedMembers: Readonly<Record<string, string>> = {
  BucketIndex: 'check hasClientCheck',
  ClusterMap: 'removedBuckets lineage foundingId foundedAtMs branches lateSplitEpoch recovery supersededBy leadership',
  ClusterMapAnswer: 'hasStrays',
  KeptLease: 'require checkOnChange',
  MapBucket: 'replaces ringTag',
  MapShard: 'adding formerReplicas movedEpoch evenLeader split isSplitting forced',
  Merging: 'since sharedSince',
  NodeStatus:
    'diskSpeed parts indexes sendingSnapshots placement mirrors credentials openLeafPorts strays subjectConflicts ' +
    'leafProblem unserved seenThrough reception nats lastBackup buckets latencies',
  ScanItem: 'memberExpiries valueBytes lease',
  ShardStatus: 'silentReplicas difference voters outgoingVoters overdueEntries isInTransit detail',
  StoreAdministration: 'transferLeader rebuildReplica manage',
  Transacting: 'isEmpty request bucket',
  bucketSettings: 'ordered',
  ringraftBucketOptions: 'ordered',
};

/**
 * The manual gives a bucket its kind only with `kind`, and calls `nodeStatus` for a whole node. It gives `Kvm` only the
 * connections of the NATS packages, which the type check of the other tests covers.
 */
const unpromisedParts: readonly (readonly [from: string | RegExp, to: string])[] = [
  ['mode: OptionKind<"available" | "consistent" | "leaderless">', 'mode: OptionKind<"available" | "consistent">'],
  ["OfOrdered = 'ordered' | ", "OfOrdered = 'mode' | "],
  [/(?<=\tnodeStatus\(.*), shardId\?: number/g, ''],
  [' implements Pick<RingraftClient, Passed>', ''],
  [/(?<=type NatsConnection = )\{[\s\S]*?\n\}/g, 'never'],
];

/** A member is one line, or ends with the first closing brace of its own indentation. */
const withoutMembers = (declaration: string, names: string): string =>
  declaration.replaceAll(
    new RegExp(
      `^(\\t+)(?:readonly |get )?(?:${names.replaceAll(' ', '|')})[?:(](?:.*;|.*\\{\\n[\\s\\S]*?^\\1\\}.*)\\n`,
      'gm',
    ),
    '',
  );

/** The declarations of an entry point of release 0.6, reduced to what its manual promises. */
export const promisedDeclarations = (declarations: string): string =>
  unpromisedParts
    .reduce((text, [from, to]) => text.replace(from, to), declarations)
    .replaceAll(/\t\/\*\* @deprecated This type is internal.*\n\t\w+,\n/g, '')
    .replaceAll(/^\t(\w+),\n/gm, (listed, name) => (unpromisedExports.includes(name) ? '' : listed))
    .replaceAll(/^export (?=declare \w+ (\w+))/gm, (keyword, name) => (unpromisedExports.includes(name) ? '' : keyword))
    .replaceAll(/^(?:export )?declare \w+ (\w+)[\s\S]*?\n\n/gm, (declaration, name) =>
      unpromisedMembers[name] === undefined ? declaration : withoutMembers(declaration, unpromisedMembers[name]),
    );
