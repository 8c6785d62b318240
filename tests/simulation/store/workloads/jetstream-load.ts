/**
 * A program for JetStream KV in the shared buckets. `write-load.ts` checks its puts, and `jetstream-view.ts` its
 * consumers. Besides:
 *
 * 1. A direct get shows the key as it was at some time during the call, with that version's revision.
 * 2. A write with an expected revision is refused only if the key had another one.
 * 3. An acknowledged delete or purge has removed the key, and a purge of the stream the versions that it covers.
 * 4. After the faults, its watch catches up.
 */
import { isRingraftError } from '../../../../src/base/index.js';
import { Mark } from '../../../../src/protocol/wire/index.js';
import type { FinalChecks } from '../checkers/final-checks.js';
import { JetStreamView, validateEntry } from '../checkers/jetstream-view.js';
import { CheckedCall, mayHaveExpired, validateValue } from '../checkers/reads.js';
import type { ClientProgram } from '../program.js';
import type { StoreRun } from '../run.js';
import { JetStreamClient, type StreamEntry } from './jetstream-client.js';
import { ConsumerClient } from './jetstream-consumer.js';
import { coldKey, filters, hotKey, type KeyFilterCase, orderKey } from './keys.js';
import type { WriteLoad } from './write-load.js';

const allKeysFilter: KeyFilterCase = { patterns: ['>'], selectedKeys: /^/ };
const filterFor = (key: string): KeyFilterCase => ({ patterns: [key], selectedKeys: new RegExp(`^${key}$`) });

export class JetStreamLoad {
  private readonly client: JetStreamClient;
  private watchView: JetStreamView | undefined;
  private isStopped = false;

  constructor(
    private readonly run: StoreRun,
    private readonly program: ClientProgram,
    private readonly writes: WriteLoad,
  ) {
    this.client = new JetStreamClient(program);
    void program.repeat(
      () => !this.isStopped,
      400,
      () => this.watch(),
    );
  }

  async step(bucket: string): Promise<void> {
    const { program, run } = this;
    const actions: ((call: CheckedCall) => Promise<unknown>)[] = [
      this.put,
      this.update,
      this.update,
      this.remove,
      this.get,
      this.history,
      this.listMatchingKeys,
    ];
    const settings = program.site.eras.currentOf(bucket)?.bucket;
    // A mirror refuses a purge, and the request would excuse a wrong trim by its follower.
    if (run.hasTrims && settings?.ordered === true && settings.mirror === undefined) actions.push(this.purgeStream);
    await program.pick(actions).call(this, this.newCall(bucket));
  }

  listKeys(bucket: string): Promise<void> {
    return this.listMatchingKeys(this.newCall(bucket), allKeysFilter);
  }

  private newCall(bucket: string): CheckedCall {
    return new CheckedCall(this.program.site, bucket, this.program.name);
  }

  private put(call: CheckedCall): Promise<void> {
    const { program } = this;
    const key = program.pick([hotKey, coldKey, orderKey])(program);
    const options = program.pick([{}, {}, { ttlMs: program.between(1000, 3000) }]);
    return this.writes.put(program, call, key, this.run.newValue(), options, this.client);
  }

  private async get(call: CheckedCall, key = hotKey(this.program)): Promise<StreamEntry | undefined> {
    const entry = await this.client.get(call.bucket, key);
    call.check(
      'read',
      (callWindow) => validateValue(callWindow, key, entry?.value) ?? (entry && validateEntry(callWindow, entry)),
    );
    return entry;
  }

  /** The key's revision, or sometimes a wrong one, since other clients seldom write the key in between. */
  private async expectedRevision(call: CheckedCall, key: string): Promise<number> {
    const revision = (await this.get(call, key))?.revision ?? 0;
    return this.program.pick([revision, revision, Math.max(0, revision - 1)]);
  }

  private async update(call: CheckedCall): Promise<void> {
    const { program } = this;
    const key = hotKey(program);
    const ifRevision = await this.expectedRevision(call, key);
    try {
      await this.writes.put(program, call, key, this.run.newValue(), { ifRevision }, this.client);
    } catch (error) {
      if (!isRingraftError(error, 'CONFLICT')) throw error;
      call.check('write', ({ site, oracle, fromMs }) => {
        const hasCause = oracle
          .versionsSince(key, fromMs)
          .some(
            (version) =>
              version.revision !== ifRevision ||
              (ifRevision > 0 && version.value === undefined) ||
              mayHaveExpired(site, version),
          );
        return hasCause ? undefined : `${key} had revision ${ifRevision} throughout: ${error.message}`;
      });
    }
  }

  private async remove(call: CheckedCall): Promise<void> {
    const { program } = this;
    const key = `hot-${program.between(1, 3)}`;
    const operation = program.pick(['DEL', 'PURGE'] as const);
    const ifRevision = program.pick([true, false]) ? await this.expectedRevision(call, key) : 0;
    call.site.deletedKeys.add(key);
    const { revision } = await this.client.remove(call.bucket, key, operation, ifRevision > 0 ? { ifRevision } : {});
    call.check('write', (callWindow) => {
      const previousRevision = callWindow.oracle.versionBefore(key, revision).revision;
      if (ifRevision > 0 && previousRevision !== ifRevision)
        return `${key} was to have revision ${ifRevision}, and had ${previousRevision}`;
      return (
        validateValue(callWindow, key, undefined) ??
        validateEntry(callWindow, { key, revision, operation, value: undefined })
      );
    });
  }

  private async purgeStream(call: CheckedCall): Promise<void> {
    const key = hotKey(this.program);
    const entry = await this.get(call, key);
    if (entry === undefined) return;
    const below = entry.revision + this.program.between(0, 1);
    call.site.trims.push({ key, below });
    await this.client.api(`STREAM.PURGE.KV_${call.bucket}`, { filter: `$KV.${call.bucket}.${key}`, seq: below });
    call.check('marker', ({ oracle }) => {
      const retainedEntry = oracle.sequence
        .retainedOf(key)
        .find(({ revision, mark }) => revision < below && mark !== Mark.Hidden);
      return retainedEntry && `${key} was purged below ${below}, and retains ${retainedEntry.revision}`;
    });
  }

  private history(call: CheckedCall): Promise<void> {
    return this.list(new JetStreamView(call, 'history', filterFor(hotKey(this.program))));
  }

  private listMatchingKeys(call: CheckedCall, filter = this.program.pick([allKeysFilter, ...filters])): Promise<void> {
    return this.list(new JetStreamView(call, 'keys', filter));
  }

  /** A listing ends when nothing is pending. Some clients stop after the announced count, and must have every key by then. */
  private async list(view: JetStreamView): Promise<void> {
    const { site, fromMs, era } = view.call;
    const mayLackPin = (): boolean => era?.bucket.ordered === true && site.pinLostAtMs >= fromMs;
    await this.consume(view, ({ pendingCount, deliveredCount, announcedCount }) => {
      if (deliveredCount === announcedCount && !mayLackPin()) view.checkKeys();
      return pendingCount > 0;
    });
    view.checkListing();
  }

  /** Watches with one consumer, until that is lost or the program drops it. The next call resumes. */
  private async watch(): Promise<void> {
    const { program, run } = this;
    if (this.watchView?.call.era === undefined)
      this.watchView = new JetStreamView(
        this.newCall('a'),
        'watch',
        program.pick([allKeysFilter, allKeysFilter, ...filters]),
      );
    const view = this.watchView;
    const untilMs = program.clock.nowMs() + program.between(100, program.pick([600, 600, 8000]));
    // At rest the consumer is kept, because a new listing would hide what it has missed.
    const keepsConsumer = (): boolean => !run.isLoadRunning || program.clock.nowMs() < untilMs;
    await this.consume(view, () => !this.isStopped && view.call.era !== undefined && keepsConsumer());
  }

  private async consume(view: JetStreamView, shouldContinue: (consumer: ConsumerClient) => boolean): Promise<void> {
    const { call } = view;
    const consumer = new ConsumerClient(this.client, call.bucket);
    try {
      await consumer.create(view.config);
      view.onCreated();
      while (shouldContinue(consumer)) {
        const entry = await consumer.next();
        if (entry === undefined) continue;
        view.onEntry(entry);
        // A version that a resume has skipped may soon leave the key's history, and then no longer counts as missed.
        if (consumer.deliveredCount === 1) view.checkGaps();
        if (call.era !== undefined) this.run.effects.record('jetstream', call.bucket);
      }
    } finally {
      consumer.close();
      view.checkGaps();
    }
  }

  async checkFinalState(finalChecks: FinalChecks, maxBehindMs: number): Promise<void> {
    const { name, site } = this.program;
    if (site.eras.currentOf('a') === undefined) return;
    await finalChecks.untilServed(`${name} gets a key`, () => this.get(this.newCall('a')));
    await finalChecks.untilServed(`${name} lists the keys`, () =>
      this.listMatchingKeys(this.newCall('a'), allKeysFilter),
    );
    const findLag = (): string | undefined => {
      const lag = this.watchView === undefined ? 'it has not begun' : this.watchView.lag;
      return lag && `the watch of ${name} has not caught up: ${lag}`;
    };
    await finalChecks.until(findLag, maxBehindMs, 'consumer');
  }

  stop(): void {
    this.isStopped = true;
  }
}
