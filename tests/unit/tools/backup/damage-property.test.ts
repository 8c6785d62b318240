/**
 * Goal: whatever happens to the files, `create` produces a restorable backup, `prune` keeps the last restorable one,
 * `ls` shows which are damaged, and a restore returns the right keys or names what it skipped. Method: random backups,
 * archives, key rotations, recoveries and damage. The oracle compares each file with what was written, and the restored
 * keys with those that the cluster had.
 */
import assert from 'node:assert/strict';
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { findChain, findChainAt, type Manifest, pruneBackups } from '../../../../src/tools/backup/index.js';
import { encodeJson, filePathOf, manifestPathOf, progressPathOf } from '../../../../src/tools/backup/manifest.js';
import type { Storage } from '../../../../src/tools/backup-targets/index.js';
import { listBackups } from '../../../support/backup/list-backups.js';
import { useSyncGzip } from '../../../support/backup/sync-gzip.js';
import { fc } from '../../../support/fast-check.js';
import { DamagedStore, damages } from './damaged-store.js';
import { restoredFrom, ScriptedCluster } from './scripted-cluster.js';

const some = fc.nat(1000);
const of = <Type extends string>(type: Type) => fc.constant(type);
const anyStep = fc.oneof(
  { weight: 6, arbitrary: fc.record({ type: of('create'), isFull: fc.boolean(), meetsPrune: fc.boolean() }) },
  { weight: 5, arbitrary: fc.record({ type: of('damage'), file: some, damage: fc.constantFrom(...damages) }) },
  { weight: 3, arbitrary: fc.record({ type: of('prune'), newest: fc.integer({ min: 1, max: 2 }) }) },
  { weight: 2, arbitrary: fc.record({ type: of('archive') }) },
  { weight: 1, arbitrary: fc.record({ type: of('key'), key: fc.nat(2) }) },
  { weight: 1, arbitrary: fc.record({ type: of('recover'), shard: fc.integer({ min: 1, max: 2 }) }) },
  { weight: 1, arbitrary: fc.record({ type: of('interrupt') }) },
  { weight: 1, arbitrary: fc.record({ type: of('half-remove'), backup: some }) },
);
type Step = typeof anyStep extends fc.Arbitrary<infer Value> ? Value : never;
type Taken = { readonly manifest: Manifest; readonly key: number };

const idOf = (name: string): string => name.slice(0, name.indexOf('/'));
const filesOf = ({ id, files }: Manifest): readonly string[] => [
  manifestPathOf(id),
  ...files.map(({ name }) => filePathOf(id, name)),
];

/** Only errors about the files may end a command. */
function refusal(error: unknown): undefined {
  assert(isRingraftError(error) && ['CORRUPT', 'CONFIG', 'NOT_FOUND'].includes(error.code), error as Error);
  return undefined;
}

class Run {
  private readonly cluster = new ScriptedCluster();
  private readonly files = new DamagedStore();
  private readonly taken = new Map<string, Taken>();
  /** Files whose damage a listing cannot show. */
  private readonly sameLength = new Set<string>();
  private writes = 0;

  constructor(
    private key: number,
    private readonly seen: Set<string>,
  ) {}

  private get store(): Storage {
    return this.files.withKey(this.key);
  }

  private write(): void {
    for (const stride of [1, 3, 5]) this.cluster.write(`key-${(++this.writes * stride) % 11}`, `value-${this.writes}`);
    this.cluster.write(`key-${this.writes % 7}`);
  }

  private async damagedFilesOf({ id, bases = [] }: Manifest): Promise<readonly string[]> {
    const names = [id, ...bases].flatMap((link) => filesOf((this.taken.get(link) as Taken).manifest));
    const intact = await Promise.all(names.map((name) => this.files.isIntact(name)));
    return names.filter((_, at) => !intact[at]);
  }

  private async restorable(): Promise<readonly Taken[]> {
    const all = [...this.taken.values()];
    const wrong = await Promise.all(all.map(({ manifest }) => this.damagedFilesOf(manifest)));
    return all.filter((_, at) => wrong[at]?.length === 0);
  }

  private async note(manifest: Manifest): Promise<void> {
    this.taken.set(manifest.id, { manifest, key: this.key });
    assert.deepEqual(await this.damagedFilesOf(manifest), [], 'a new backup builds on no damaged file');
    assert.deepEqual(await restoredFrom(await findChain(this.store, manifest.id)), this.cluster.pairsAt(manifest));
    if (manifest.whole?.arcs.length === 1) this.seen.add('one shard whole');
  }

  private async create({ isFull, meetsPrune }: Step & { type: 'create' }): Promise<void> {
    const names = await this.files.list('');
    const last = this.taken.get(idOf(names.at(-1) ?? ''));
    const isLastDamaged =
      last?.key === this.key &&
      names.includes(manifestPathOf(last.manifest.id)) &&
      (await this.damagedFilesOf(last.manifest)).length > 0;
    const isResumable = names.some((name) => name.endsWith('unfinished.json'));
    let pruning: Promise<void> | undefined;
    this.cluster.onRead = () => {
      pruning ??= meetsPrune ? this.prune(1) : Promise.resolve();
      return pruning;
    };
    const manifest = await this.cluster.create(this.store, { isFull, allowsPlaintext: true });
    await this.note(manifest);
    if (isFull || isResumable || !isLastDamaged || manifest.bases !== undefined) return;
    assert(manifest.fullBecause !== undefined, 'a backup that is full because of damage says why');
    this.seen.add('full after damage');
  }

  private async archive(): Promise<void> {
    const { backups } = await this.cluster.archive(this.store, 2, () => this.write(), { allowsPlaintext: true });
    for (const manifest of backups) await this.note(manifest);
    assert.deepEqual(await restoredFrom(await findChainAt(this.store)), this.cluster.pairs, 'the last point restores');
  }

  private async prune(newest: number): Promise<void> {
    const before = await this.restorable();
    const options = { shouldDelete: true, clock: this.cluster.clock };
    const pruned = await pruneBackups(this.store, { newest, daily: 0, weekly: 0, monthly: 0 }, options).catch(refusal);
    const ours = before.filter(({ key }) => key === this.key);
    assert(pruned !== undefined || ours.length === 0, 'damage does not stop prune');
    const after = await this.restorable();
    for (const one of [...before.filter(({ key }) => key !== this.key), ...ours.slice(-1)]) {
      assert(after.includes(one), `prune keeps ${one.manifest.id} restorable`);
    }
    const isAllVisible = this.sameLength.size === 0;
    if (isAllVisible)
      assert(
        ours.slice(-newest).every((one) => after.includes(one)),
        'damaged backups do not count',
      );
    if (after.length < before.length) this.seen.add('pruned');
    if (pruned?.unrestorable.some(({ problem }) => problem?.reason.endsWith('is changed')))
      this.seen.add('prune read through');
  }

  private async interrupt(): Promise<void> {
    const ending = new AbortController();
    const options = { signal: ending.signal, onProgress: () => ending.abort(), allowsPlaintext: true };
    await this.cluster.create(this.store, options).then(
      (manifest) => this.note(manifest),
      (error: unknown) => assert(isRingraftError(error, 'CLOSED'), error as Error),
    );
  }

  /** What an interrupted removal may have left in a storage. */
  private async halfRemove(number: number): Promise<void> {
    const { manifest, key } = [...this.taken.values()][number % Math.max(1, this.taken.size)] ?? {};
    if (manifest === undefined || key === undefined) return;
    await this.files.withKey(key).put(progressPathOf(manifest.id), encodeJson({}));
    await this.files.delete(manifestPathOf(manifest.id));
  }

  async take(step: Step): Promise<void> {
    this.cluster.skip(2 * 3_600_000);
    this.write();
    if (step.type === 'create') await this.create(step);
    else if (step.type === 'archive') await this.archive();
    else if (step.type === 'prune') await this.prune(step.newest);
    else if (step.type === 'interrupt') await this.interrupt();
    else if (step.type === 'half-remove') await this.halfRemove(step.backup);
    else if (step.type === 'key') this.key = step.key;
    else if (step.type === 'recover') this.cluster.recover(step.shard, ['key-8', 'key-9', 'key-10']);
    else await this.damage(step);
  }

  private async damage({ file, damage }: Step & { type: 'damage' }): Promise<void> {
    const names = await this.files.list('');
    const name = names[file % Math.max(1, names.length)];
    if (name === undefined) return;
    await this.files.damage(name, damage);
    if ((await this.files.get(name))?.length === this.files.written.get(name)?.length) this.sameLength.add(name);
  }

  async checkListing(): Promise<void> {
    const listed = await listBackups(this.store);
    assert.deepEqual(
      listed.map(({ id }) => id),
      [...new Set((await this.files.list('')).map(idOf))].sort(),
    );
    for (const { id, problem } of listed) {
      const { manifest, key } = this.taken.get(id) ?? {};
      const wrong = manifest === undefined ? [id] : await this.damagedFilesOf(manifest);
      const foreign = this.key === 0 ? 'encrypted' : key === 0 ? 'plaintext' : 'other-key';
      if (wrong.length === 0) assert.equal(problem?.kind, key === this.key ? undefined : foreign, id);
      if (wrong.some((name) => !this.sameLength.has(name))) assert(problem !== undefined, `${id} is listed as faulty`);
      this.seen.add(problem?.kind ?? 'ok');
    }
  }

  async checkLatest(): Promise<void> {
    const chain = await findChainAt(this.store).catch(refusal);
    const pairs = chain && (await restoredFrom(chain).catch(refusal));
    const newest = (await this.restorable()).at(-1);
    const names = await this.files.list('');
    if (
      newest?.key === this.key &&
      names.every((name) => idOf(name) <= newest.manifest.id && !name.includes('/point-'))
    ) {
      assert.equal(pairs && chain?.backupId, newest.manifest.id, 'damage of older backups does not stop a restore');
    }
    if (chain === undefined || pairs === undefined) return;
    assert.deepEqual(pairs, this.cluster.pairsAt(chain.newestLayer.manifest));
    const timeOfMoment = new Date(chain.newestLayer.manifest.takenAtMs).toISOString().replaceAll(':', '-');
    for (const id of new Set(names.map(idOf))) {
      if (id > chain.backupId && id > timeOfMoment) assert(chain.skippedIds.includes(id), `the newer ${id} is named`);
    }
    if (chain.skippedIds.length > 0) this.seen.add('passed over');
  }
}

test('random damage never breaks the rules of create, prune, ls and restore', async (t) => {
  useSyncGzip(t);
  const seen = new Set<string>();
  const property = fc.property(fc.nat(1), fc.array(anyStep, { minLength: 8, maxLength: 16 }), async (key, steps) => {
    const run = new Run(key, seen);
    for (const step of steps) {
      await run.take(step);
      await run.checkListing();
      await run.checkLatest();
    }
  });
  await fc.assert(property, { numRuns: 40, sampleRuns: 20 });
  t.log([...seen].sort().join(', '));
  for (const expected of ['ok', 'damaged', 'full after damage', 'pruned']) t.true(seen.has(expected), expected);
});
