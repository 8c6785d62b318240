/**
 * Takes a backup of a whole cluster: of all there is, or of what has changed since an earlier one.
 *
 * Invariants:
 * 1. All buckets with leaders are as they were at one moment, also what transactions over several shards have changed there.
 * 2. The manifest is written last: without it nobody takes the files for a backup.
 * 3. Only what a shard itself says it knows is left to the base: it remembers the very moment of that one, and everything that has changed
 *    since (`Checkpoint`). Of the others, and of buckets that the base did not have, all is copied, and the manifest says so.
 * 4. The manifest is written only if every file of the backup, and of all that it builds on, is there with its size.
 */
import { isRingraftError, pause, RingraftError, TokenBucket } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import { Catalog } from './catalog.js';
import { chooseBase, noBase } from './choose-base.js';
import { type ContentsParts, copyContents } from './contents.js';
import { DamagedCopy, LostCopy } from './copying.js';
import type { Cut } from './cut.js';
import { encodeJson, idsIn, type Manifest, manifestOf, unfinishedIn } from './manifest.js';
import { letGo, type MomentParts, takeMoment } from './moment.js';
import { type PlaintextParts, refusePlaintext } from './plaintext.js';
import { ignoreDenied, removeBackup, Unfinished } from './unfinished.js';

/** Of moments whose copies were lost or damaged. */
const maxBeginnings = 3;
/** From looking for a name to having written it. */
const othersMs = 200;

export type BackupProgress = {
  readonly shards: number;
  readonly shardsDone: number;
  readonly records: number;
  readonly isGoneOnWith: boolean;
};

export type CreateParts = MomentParts &
  PlaintextParts & {
    readonly onProgress: (progress: BackupProgress) => void;
    /** It builds on no other one. */
    readonly isFull?: boolean;
    /** Of lines, before they are packed. */
    readonly maxBytesPerSecond?: number | undefined;
    /** Told of the moment that it is going to be of. */
    readonly onCut?: (cut: Cut) => void;
  };

export async function createBackup(parts: CreateParts): Promise<Manifest> {
  await refusePlaintext(parts);
  let isGoneOnWith = true;
  let unfinished = await findUnfinished(parts);
  for (let beginnings = 1; ; beginnings++) {
    if (unfinished === undefined) {
      isGoneOnWith = false;
      unfinished = await begin(parts);
    }
    unfinished.keep(parts.clock);
    parts.onCut?.(unfinished.cut);
    try {
      return await finish(parts, unfinished, isGoneOnWith);
    } catch (error) {
      await unfinished.leave();
      if (beginnings >= maxBeginnings || !(await isWorthBeginningAnew(parts, error))) throw error;
      letGo(parts.client, unfinished.cut);
      await removeBackup(parts.store, unfinished.id).catch(ignoreDenied);
      unfinished = undefined;
    }
  }
}

async function isWorthBeginningAnew({ client }: CreateParts, error: unknown): Promise<boolean> {
  if (error instanceof LostCopy || error instanceof LostFile) return true;
  if (!(error instanceof DamagedCopy)) return false;
  return client.map().then(
    ({ map }) => map.replication > 1,
    () => false,
  );
}

/** One whose copies the nodes still have. Others are worth nothing any more, and go. */
async function findUnfinished({
  store,
  client,
  cluster,
  clock,
  isFull = false,
}: CreateParts): Promise<Unfinished | undefined> {
  for (const id of unfinishedIn(await store.list(''))) {
    // One that another user left may not be readable.
    const unfinished = await Unfinished.find(store, id).catch((error: unknown) => void ignoreDenied(error));
    // Somebody else's, who may be at work.
    if (unfinished?.manifest.cluster !== cluster) continue;
    if (!(await unfinished.isLeft(clock))) continue;
    const isWanted = !isFull || unfinished.manifest.bases === undefined;
    if (isWanted && (await hasCopies(client, unfinished.cut))) return (await Unfinished.find(store, id)) ?? unfinished;
    await removeBackup(store, id).catch(ignoreDenied);
  }
  return undefined;
}

async function hasCopies(client: RingraftClient, { name: cut, copies }: Cut): Promise<boolean> {
  const nodes = [...new Set(copies.map(({ nodeId }) => nodeId))];
  const answers = await Promise.all(
    nodes.map(async (node) => {
      try {
        const answer = await client.askForBackup(node, { op: 'copies', cut });
        return 'copies' in answer ? answer.copies.map(({ shardId }) => `${node} ${shardId}`) : [];
      } catch (error) {
        if (isRingraftError(error)) return [];
        throw error;
      }
    }),
  );
  const there = new Set(answers.flat());
  return copies.every(({ nodeId, shardId }) => there.has(`${nodeId} ${shardId}`));
}

/** `2026-12-23T04-05-06Z`; a number behind it where there is such a one. */
export async function newId(
  { store, clock }: Pick<CreateParts, 'store' | 'clock'>,
  takenAtMs: number,
): Promise<string> {
  const time = `${new Date(takenAtMs).toISOString().slice(0, 19).replaceAll(':', '-')}Z`;
  const taken = new Set(idsIn(await store.list('')));
  for (let number = 1; ; number++) {
    const id = number === 1 ? time : `${time}-${number}`;
    if (!taken.has(id)) return id;
    if (number > 1000) return `${time}-${clock.wallMs()}`;
  }
}

/** A file of the backup, or of one that it builds on, was removed or damaged while the backup was taken. */
class LostFile extends RingraftError {
  constructor(id: string, reason: string) {
    super('CONFLICT', `backup ${id} was not finished, because it could not be restored: ${reason}`);
  }
}

async function begin(parts: CreateParts): Promise<Unfinished> {
  const { cluster, store, isFull = false, over = [] } = parts;
  const chosen = isFull ? noBase : await chooseBase(store, cluster);
  const { manifest, cut } = await takeMoment(parts, { ...chosen, over: [...chosen.over, ...over] });
  return beginFiles(parts, manifest, cut);
}

/** Another one that began in the same second may have taken the same name: the last who wrote has it. */
async function beginFiles(parts: CreateParts, manifest: Omit<Manifest, 'files' | 'id'>, cut: Cut): Promise<Unfinished> {
  const { store, clock } = parts;
  for (;;) {
    const id = await newId(parts, cut.takenAtMs);
    const begun = await Unfinished.begin(store, { ...manifest, id }, cut);
    await pause(clock, othersMs);
    if ((await Unfinished.find(store, id))?.cut.name === cut.name) return begun;
  }
}

async function finish(parts: CreateParts, unfinished: Unfinished, isGoneOnWith: boolean): Promise<Manifest> {
  const { client, clock, signal, store, onProgress, maxBytesPerSecond } = parts;
  const pace = maxBytesPerSecond === undefined ? undefined : new TokenBucket(clock, maxBytesPerSecond);
  if (pace !== undefined) signal.addEventListener('abort', () => pace.close(), { once: true });
  const progress = { shards: unfinished.cut.copies.length, shardsDone: 0, records: 0, isGoneOnWith };
  const contents: ContentsParts = {
    ...{ client, clock, signal, store, pace },
    onRecords(records) {
      progress.records += records;
      onProgress({ ...progress });
    },
    onShard() {
      progress.shardsDone++;
      onProgress({ ...progress });
    },
  };
  const silentNodes = await copyContents(contents, unfinished);
  letGo(client, unfinished.cut);
  const manifest = { ...unfinished.manifest, ...(silentNodes.length === 0 ? {} : { silentNodes }) };
  // The files that an interrupted run wrote have not been checked since.
  const depth = isGoneOnWith ? 'contents-if-small' : 'sizes';
  const fault = await (await Catalog.open(store)).faultInChain(manifest, depth);
  if (fault !== undefined) throw new LostFile(manifest.id, fault);
  await store.put(manifestOf(manifest.id), encodeJson(manifest));
  await unfinished.forget();
  return manifest;
}
