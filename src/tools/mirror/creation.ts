/**
 * Creates a mirror. It first refuses a source that cannot be followed, if a node can reach that source. `MirrorSupervisor`
 * checks again later.
 */
import {
  isRingraftError,
  parseNatsAddress,
  RingraftError,
  validateNatsAddress,
  warnOnce,
  withUnknownOutcome,
} from '../../base/index.js';
import type { DirectClient } from '../../client/direct/index.js';
import {
  type BucketAddress,
  type ClusterMap,
  linkKeyOf,
  type MapBucket,
  type MergeKind,
  type Mirroring,
  mirrorsBucket,
  type SourceDescription,
} from '../../protocol/wire/index.js';
import {
  fetchBuckets,
  fetchMap,
  type PollContext,
  runBucketCommand,
  waitUntil,
} from '../../router/admin-tasks/index.js';
import {
  catchUpCheckIntervalMs,
  describeCycle,
  describeThirdSite,
  isLeaderlessSource,
  kindMismatchMessage,
  linkTo,
} from '../../router/mirror/index.js';
import { recordJoin, refuseSecondJoin } from './join-records.js';

export type MirrorRequest = {
  readonly name: string;
  readonly mirror: Mirroring;
  /** The CRDT type, for a leaderless bucket that is new in this cluster. */
  readonly merge?: MergeKind | undefined;
  /** Whether the source is ordered, for a source that cannot be asked now. */
  readonly ordered?: boolean | undefined;
};

/** The dependencies of creation, promotion and resync. `timeoutMs` is the timeout of one request. */
export type MirrorCommandDeps = PollContext & { readonly client: DirectClient; readonly timeoutMs: number };

/** A source that takes longer to respond is treated as unreachable. */
const inspectTimeoutMs = 5000;

const conflictError = (message: string): RingraftError => new RingraftError('CONFLICT', message, { happened: 'no' });

/** Refuses credentials in `from`, because the cluster map stores it and every client can read the map. */
function checkNoCredentialsInUrl(from: string): void {
  const hasSecret = from.split(',').some((address) => {
    const { password, token, user } = parseNatsAddress(address);
    return password !== undefined || token !== undefined || user !== undefined;
  });
  if (!hasSecret) return;
  const remedy = 'Add the cluster to "remotes" in the configuration of the nodes, and pass its name instead.';
  throw new RingraftError(
    'BAD_REQUEST',
    `--from must not contain credentials, because other clients could read them. ${remedy}`,
  );
}

/** The nodes try such an address over TCP, for ever if its port is one for WebSockets. */
function warnIfWebSocket(from: string): void {
  const reason = from.split(',').map(validateNatsAddress).find(Boolean);
  if (reason !== undefined) warnOnce(`--from ${reason}`);
}

async function ensureMetadataBucket({ client, timeoutMs }: MirrorCommandDeps): Promise<void> {
  const { buckets } = await fetchBuckets(client, timeoutMs);
  if (buckets.some(({ name }) => name === mirrorsBucket)) return;
  try {
    await runBucketCommand(client, { op: 'createBucket', name: mirrorsBucket }, timeoutMs);
  } catch (error) {
    if (!isRingraftError(error, 'CONFLICT')) throw error;
  }
}

/** Returns undefined if the source is unreachable. */
async function inspectSource(
  client: DirectClient,
  { nodes }: ClusterMap,
  mirror: Mirroring,
): Promise<SourceDescription | undefined> {
  for (const { id } of nodes) {
    try {
      return (await client.admin.inspectSource(id, mirror, inspectTimeoutMs)).source ?? undefined;
    } catch (error) {
      if (isRingraftError(error, 'TIMEOUT')) return undefined;
      if (!isRingraftError(error, 'UNREACHABLE')) throw error;
    }
  }
  return undefined;
}

/**
 * Refuses to link a third site to a leaderless bucket, which can have only two. A site that replaces a lost one also
 * finds the source linked to another cluster. So this refuses only after the source has reached its other site again
 * and found the bucket there.
 */
async function checkNoThirdSite(
  deps: MirrorCommandDeps,
  map: ClusterMap,
  localBucket: BucketAddress,
  mirror: Mirroring,
  initialSource: SourceDescription,
): Promise<void> {
  const hasSourceRechecked = async (): Promise<boolean> => {
    const source = await inspectSource(deps.client, map, mirror);
    if (source?.follows === undefined) return true;
    const { link } = source.follows;
    const conflict = describeThirdSite(localBucket, mirror, source);
    if (link === undefined) return false;
    if (conflict === undefined) return true;
    if (link.seenMs <= initialSource.nowMs) return false;
    if (link.exists) throw conflictError(conflict);
    return true;
  };
  const waitOptions = {
    describeUnmet: () => '',
    timeoutMs: 2 * catchUpCheckIntervalMs,
    happened: 'no',
    onTransientError: () => {},
  } as const;
  await waitUntil(deps, { ...waitOptions, poll: hasSourceRechecked }).catch((error: unknown) => {
    if (!isRingraftError(error, 'TIMEOUT')) throw error;
  });
  if (deps.signal.aborted) throw new RingraftError('CLOSED', 'interrupted: no mirror was created', { happened: 'no' });
}

/**
 * Checks a change of source for a leaderless bucket that already has a partner site. The new source may be another
 * address of that partner, or a site that replaces a lost one. Anything else is refused.
 */
async function checkOtherSiteIsGone(
  { client }: MirrorCommandDeps,
  map: ClusterMap,
  localBucket: BucketAddress,
  { name, mirror: formerMirror }: MapBucket,
  mirror: Mirroring,
  source: SourceDescription,
): Promise<void> {
  if (formerMirror === undefined || (formerMirror.from === mirror.from && formerMirror.bucket === mirror.bucket))
    return;
  const partner = await inspectSource(client, map, formerMirror);
  if (partner?.cluster === undefined || partner.follows === undefined || source.cluster === undefined) return;
  if (partner.cluster === source.cluster && formerMirror.bucket === mirror.bucket) return;
  // The former partner has since joined another site.
  if (describeThirdSite(localBucket, formerMirror, partner) !== undefined) return;
  const conflictMessage = `bucket ${name} already replicates with ${formerMirror.bucket} of ${formerMirror.from}`;
  throw conflictError(
    `${conflictMessage}, and a leaderless bucket can have only two sites; end that replication first: kvctl mirror promote ${name}`,
  );
}

async function checkSource(
  deps: MirrorCommandDeps,
  { name, mirror }: MirrorRequest,
  existingBucket: MapBucket | undefined,
): Promise<SourceDescription | undefined> {
  const map = await fetchMap(deps.client, deps.timeoutMs);
  const source = await inspectSource(deps.client, map, mirror);
  const cluster = map.lineage?.cluster;
  if (source === undefined || cluster === undefined) return source;
  const localBucket = { cluster, bucket: name };
  const cycle = describeCycle(localBucket, mirror, source);
  if (cycle !== undefined) throw conflictError(cycle);
  if (existingBucket?.merging !== undefined)
    await checkOtherSiteIsGone(deps, map, localBucket, existingBucket, mirror, source);
  if (isLeaderlessSource(source) && source.follows) await checkNoThirdSite(deps, map, localBucket, mirror, source);
  return source;
}

/** Whether the new mirror is ordered. Throws BAD_REQUEST if it cannot be of the same kind as its source. */
function isNewMirrorOrdered(
  { mirror, merge, ordered }: MirrorRequest,
  source: SourceDescription | undefined,
  existingBucket: MapBucket | undefined,
): boolean {
  const isOrdered = source?.rules === undefined ? ordered === true : source.rules.ordered === true;
  const badRequest = (message: string) => new RingraftError('BAD_REQUEST', message, { happened: 'no' });
  if (isOrdered !== (ordered ?? isOrdered)) throw badRequest(kindMismatchMessage(mirror, isOrdered));
  if (!isOrdered) return false;
  const mirrorLabel = `the mirror of the ordered bucket ${mirror.bucket} of ${mirror.from}`;
  if (merge !== undefined || existingBucket?.merging !== undefined)
    throw badRequest(`${mirrorLabel} cannot be leaderless`);
  return true;
}

/**
 * Rejects with CONFLICT if the source is the bucket itself, or would form a cycle or a third site. An existing
 * leaderless bucket keeps its data.
 */
export async function createMirror(
  deps: MirrorCommandDeps,
  request: MirrorRequest,
): Promise<{ readonly bucket: MapBucket; readonly epoch: number }> {
  const { client, timeoutMs } = deps;
  const { name, mirror, merge } = request;
  checkNoCredentialsInUrl(mirror.from);
  warnIfWebSocket(mirror.from);
  const { buckets } = await fetchBuckets(client, timeoutMs);
  const existingBucket = buckets.find((bucket) => bucket.name === name);
  const source = await checkSource(deps, request, existingBucket);
  if (source && isLeaderlessSource(source) && existingBucket === undefined && merge === undefined) {
    const reason = 'its mirror must be leaderless too; pass its merge type with --merge';
    throw new RingraftError('BAD_REQUEST', `bucket ${mirror.bucket} of ${mirror.from} is leaderless: ${reason}`);
  }
  const ordered = isNewMirrorOrdered(request, source, existingBucket);
  await ensureMetadataBucket(deps);
  const isJoin = existingBucket?.merging !== undefined;
  if (isJoin) await refuseSecondJoin(client, existingBucket, mirror, buckets);
  // Both sites write a leaderless bucket from the start, so its TTL cannot wait for a promotion.
  const ttlMs = source && isLeaderlessSource(source) ? source.rules?.ttlMs : undefined;
  const leaderlessSettings = merge && ({ mode: 'leaderless', merge, ...(ttlMs && { ttlMs }) } as const);
  const command = isJoin
    ? ({ op: 'configureBucket', name, mirror, ...(merge && { merge }) } as const)
    : ({ op: 'createBucket', name, mirror, ...leaderlessSettings, ...(ordered && { ordered }) } as const);
  const created = await runBucketCommand(client, command, timeoutMs);
  try {
    // Record which source the mirror follows now: a `mirror create` that would form a cycle or add a third site may run
    // before `MirrorSupervisor` has recorded it.
    const link = source && linkTo(mirror, source, 0);
    if (link) await client.put(mirrorsBucket, linkKeyOf(created.bucket), JSON.stringify(link));
    if (created.bucket.merging !== undefined) await recordJoin(client, created.bucket, mirror);
  } catch (error) {
    throw withUnknownOutcome(error, `bucket ${name} now mirrors ${mirror.from}`);
  }
  return created;
}
